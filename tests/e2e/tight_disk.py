#!/usr/bin/python3
"""tests/e2e/tight_disk.py - deletes keys on a full disk; run by 056_tight_disk.sh.

Each case has a single node on a tmpfs of its own, and all cases run concurrently. The
reserve is a sixth of the data, so a checkpoint of all deletes does not fit at once.

Env: KVD, WORK, PORT_BASE. An argument selects cases by a part of their name.
"""
import concurrent.futures
import contextlib
import os
import random
import signal
import socket
import subprocess
import sys
import time
import urllib.request

import rpc

MIB = 1 << 20
KEYS = [b"k/%05d" % i for i in range(6000)]
VALUE = b"v" * 1500
NODES = []


def until(what, done):
    end = time.monotonic() + 120
    while time.monotonic() < end:
        with contextlib.suppress(OSError, EOFError, rpc.RpcError):
            if done():
                return
        time.sleep(0.1)
    raise AssertionError(f"timed out: {what}")


class Node:
    def __init__(self, number, disk_mib=40):
        self.port = int(os.environ["PORT_BASE"]) + 10 + 4 * number
        self.disk = f"{os.environ['WORK']}/disk{number}"
        self.process = None
        os.mkdir(self.disk)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_mib}m", "none", self.disk],
                       check=True)
        NODES.append(self)

    def start(self, *flags):
        with open(self.disk + ".log", "ab") as log:
            self.process = subprocess.Popen(
                [os.environ["KVD"], "--id", "1", "--data-dir", self.disk + "/data", "--listen",
                 f"127.0.0.1:{self.port}", "--groups", "2", "--reserve-bytes", "2M",
                 "--journal-bytes", "2M", "--log-bytes", "1M", "--checkpoint-ms", "6000",
                 *flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until("start", lambda: self.call("kv.get", b"a"))

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def log(self):
        with open(self.disk + ".log", errors="replace") as log:
            return log.read()

    def call(self, method, *params):
        with contextlib.closing(rpc.Conn(self.port, timeout=60)) as conn:
            return conn.call(method, *params)

    def each(self, method, calls, stop_at=None):
        """Pipelines the calls and repeats failed ones. False if one got `stop_at`."""
        calls = list(calls)
        with contextlib.closing(rpc.Conn(self.port, timeout=60)) as conn:
            stopped = []

            def round_is_last():
                while calls and not stopped:
                    sent = {conn.send(method, list(c)): c for c in calls[:100]}
                    del calls[:100]
                    errors = [r for r in [conn.receive() for _ in sent] if r[2] is not None]
                    stopped.extend(r for r in errors if stop_at and r[2].startswith(stop_at))
                    calls.extend(sent[r[1]] for r in errors)
                    if errors and not stopped:
                        return False
                return True

            until(method, round_is_last)
        return not stopped

    def metric(self, name):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{self.port + 2}/metrics", timeout=60) as reply:
            return sum(float(line.split()[-1]) for line in reply.read().decode().splitlines()
                       if line.startswith("kvd_" + name))

    def used(self):
        return self.metric('store_used_bytes{env="state"}')

    def settle(self):
        until("checkpoints", lambda: self.metric('memory_bytes{purpose="deltas"}') == 0)

    def load(self, *flags):
        self.start(*flags)
        self.each("kv.put", [(k, VALUE) for k in KEYS])
        self.settle()

    def fill_disk(self):
        """Another program takes all free space."""
        with open(self.disk + "/other", "ab", buffering=0) as other:
            with contextlib.suppress(OSError):
                while other.write(bytes(MIB)):
                    pass

    def delete_range(self, begin, end):
        until("delrange", lambda: not self.call("kv.delrange", begin, end)[b"more"])

    def redis(self, command):
        def is_done():
            with socket.create_connection(("127.0.0.1", self.port), timeout=60) as sock:
                sock.sendall(b"*1\r\n$%d\r\n%s\r\n" % (len(command), command))
                return sock.recv(200) == b"+OK\r\n"

        until(command, is_done)

    def recovers(self, kept=()):
        """The state shrinks, and more than the reserve and the journal can be put."""
        most = MIB + 2 * len(VALUE) * len(kept)
        until("the state shrinks", lambda: self.used() < most)
        self.each("kv.put", [(b"new/%d" % (i % 500), VALUE) for i in range(2000)])
        self.settle()
        self.kill()
        self.start()
        assert self.call("kv.count", None, None)[b"count"] == len(kept) + 500
        assert all(self.call("kv.get", k)[b"value"] == VALUE for k in kept[::50])


def shuffled(keys):
    return random.Random(1).sample(keys, len(keys))


def a_prefix_delete(node):
    node.load()
    node.fill_disk()
    node.delete_range(b"k/", b"k0")
    node.recovers()


def a_range_delete_without_a_journal(node):
    node.load("--journal-bytes", "0")
    node.fill_disk()
    node.delete_range(KEYS[400], b"k0")
    node.recovers(KEYS[:400])


def single_deletes_and_a_crash(node):
    node.load()
    node.fill_disk()
    node.each("kv.del", [(k,) for k in shuffled(KEYS[400:])])
    node.kill()
    node.start()
    node.recovers(KEYS[:400])


def expiry(node):
    node.load()
    node.each("kv.touch", [(k, 3000) for k in shuffled(KEYS)])
    node.process.send_signal(signal.SIGSTOP)
    node.fill_disk()
    time.sleep(3)  # All keys are due at once, so each entry deletes as many as it may.
    node.process.send_signal(signal.SIGCONT)
    node.recovers()


def flushdb_after_overwrites_that_are_not_checkpointed(node):
    node.load()
    node.kill()
    node.start("--checkpoint-ms", "30000")
    node.each("kv.put", [(k, b"small") for k in KEYS[::4]])
    node.fill_disk()
    node.redis(b"FLUSHDB")
    node.recovers()


def flushall_after_kvd_has_filled_the_disk(node):
    large = bytes(80000)  # The puts in flight are four times the reserve.
    node.start()
    assert not node.each("kv.put", [(b"k/%d" % k, large) for k in range(900)], stop_at=b"NO_SPACE")
    node.fill_disk()
    node.redis(b"FLUSHALL")
    node.recovers()


def defragmentation_returns_the_space(node):
    path = node.disk + "/data/state/data.mdb"
    node.start()
    node.each("kv.put", [(k, VALUE) for k in KEYS[:100]])
    for i in range(75):
        node.each("kv.put", [(b"big/%d" % i, bytes(250000))])
    node.settle()
    node.fill_disk()
    node.delete_range(b"big/", b"big0")
    until("defragmentation", lambda: node.metric("store_defrags_total") >= 1)
    assert os.path.getsize(path) == node.metric('store_file_bytes{env="state"}') < 4 * MIB
    assert "defrag=done file=state/data.mdb" in node.log()
    node.recovers(KEYS[:100])
    assert "data=copied" not in node.log()


CASES = [a_prefix_delete, a_range_delete_without_a_journal, single_deletes_and_a_crash, expiry,
         flushdb_after_overwrites_that_are_not_checkpointed,
         flushall_after_kvd_has_filled_the_disk, defragmentation_returns_the_space]


def run(number, case):
    node = Node(number)
    try:
        case(node)
        return f"ok {number} - on a full disk: {case.__name__}"
    except (AssertionError, OSError, EOFError, rpc.RpcError) as error:
        lines = [repr(error)] + [x for x in node.log().splitlines() if "=slow" not in x][-20:]
        return "".join(f"# {line}\n" for line in lines) + f"not ok {number} - {case.__name__}"
    finally:
        node.kill()


def main():
    def end(number, frame):
        for node in NODES:
            node.process.kill()
        os._exit(128 + number)

    signal.signal(signal.SIGTERM, end)
    cases = [c for c in CASES if "".join(sys.argv[1:]) in c.__name__]
    print(f"1..{len(cases)}")
    with concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
        results = list(pool.map(run, range(1, len(cases) + 1), cases))
    print("\n".join(results))
    return any("not ok" in r for r in results)


if __name__ == "__main__":
    sys.exit(main())
