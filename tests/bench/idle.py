"""tests/bench/idle.py - one measurement of idle.sh, on its cluster."""
import argparse
import glob
import os
import sys
import time
import urllib.request

from rpc import Conn

STEP_S = 10
SETTLE_S = 130  # Until the puts are checkpointed, and the groups log their time together.
GB_PER_DAY_MAX = 0.2
TTL_MS = 30 * 24 * 3600 * 1000
COUNTERS = ("kvd_log_records_total", "kvd_log_commit_duration_seconds_count", "kvd_group_checkpoints_total")


def read(path):
    with open(path) as file:
        return file.read()


def io_count(path, name):
    return int(dict(line.split(": ") for line in read(path).splitlines())[name])


class Node:
    def __init__(self, number):
        self.pid = int(read("%s/n%d/pid" % (os.environ["CLUSTER_DIR"], number)))
        self.port = int(os.environ["PORT_BASE"]) + 10 * number
        self.conn = Conn(self.port)

    def threads(self):
        return glob.glob("/proc/%d/task/*" % self.pid)

    def is_asleep(self):
        return all(read(t + "/stat").rsplit(") ", 1)[1][0] == "S" for t in self.threads())

    def counts(self):
        """Returns the bytes that the kernel accounts, those of the disk threads' calls, and COUNTERS."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        lines = opener.open("http://127.0.0.1:%d/metrics" % (self.port + 2)).read().decode().splitlines()
        disk_threads = [t for t in self.threads() if not t.endswith("/%d" % self.pid)]
        return [
            io_count("/proc/%d/io" % self.pid, "write_bytes"),
            sum(io_count(t + "/io", "wchar") for t in disk_threads),
            *(sum(float(x.split()[-1]) for x in lines if x.startswith(name)) for name in COUNTERS),
        ]


def advance(nodes, shift_file, seconds):
    """Lets the time pass. A step begins when no thread has work, or it would look like a stall."""
    if shift_file is None:
        time.sleep(seconds)
        return
    for _ in range(seconds // STEP_S):
        os.truncate(shift_file, os.path.getsize(shift_file) + STEP_S)
        for node in nodes:
            node.conn.call("hello")  # Wakes the event loop.
        calm = 0
        while calm < 3:
            time.sleep(0.001)
            calm = calm + 1 if all(node.is_asleep() for node in nodes) else 0


def fill(conn, groups):
    # Each group's log gets pages of its own, as on an old node.
    for batch in range(2 * groups):
        for n in range(100):
            conn.send("kv.put", ["session/%d/%d" % (batch, n), "v", {"ttl_ms": TTL_MS}])
        for _ in range(100):
            error = conn.receive()[2]
            if error is not None:
                sys.exit("a put failed: %s" % error)
    # The groups become idle at different times.
    for n in range(2 * groups):
        time.sleep(0.02)
        conn.call("kv.put", "last/%d" % n, "v", {"ttl_ms": TTL_MS})


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("groups", type=int)
    parser.add_argument("seconds", type=int)
    parser.add_argument("--shift-file", help="of shift_clocks.c; without it, the time is real")
    parser.add_argument("--add-gb", type=float, default=0, help="per day, for costs that the run is too short for")
    args = parser.parse_args()
    count = len(glob.glob(os.environ["CLUSTER_DIR"] + "/n*/pid"))
    nodes = [Node(number) for number in range(1, count + 1)]
    fill(nodes[0].conn, args.groups)
    advance(nodes, args.shift_file, SETTLE_S)
    before = [node.counts() for node in nodes]
    advance(nodes, args.shift_file, args.seconds)
    after = [node.counts() for node in nodes]
    is_met = True
    for number, (old, new) in enumerate(zip(before, after), 1):
        accounted, passed, entries, commits, checkpoints = ((b - a) * 86400 / args.seconds for a, b in zip(old, new))
        gb = max(accounted, passed) / 1e9 + args.add_gb
        print(
            "%d groups, node %d of %d: %.3f GB per day (write_bytes %.3f, wchar %.3f, added %.3f); "
            "%d entries, %d commits, %d checkpoints"
            % (args.groups, number, count, gb, accounted / 1e9, passed / 1e9, args.add_gb, entries, commits, checkpoints)
        )
        if entries < 0.9 * args.groups * 24 * 60:
            sys.exit("the groups did not log their time once a minute")
        is_met = is_met and gb < GB_PER_DAY_MAX
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
