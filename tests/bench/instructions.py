"""tests/bench/instructions.py KVD PORT DIRECTORY - run by tests/e2e/175_instructions.sh.

Runs one node under callgrind, and prints "operation instructions busy" for each load: the user-space
instructions of all threads per request, including the background work that follows the requests.
What an idle node executes in the same time is subtracted, so a slow machine gets the same count.
`busy` is 1 if the node often had to wait for a processor, and otherwise 0.
The node's data and the profiles, DIRECTORY/OPERATION.callgrind, stay in DIRECTORY.
"""
import contextlib
import re
import subprocess
import sys
import time
from pathlib import Path

import msgpack
from rpc import Conn, RpcError

KEYS, VALUE, SCAN_KEYS = 2000, b"v" * 256, 100
IN_FLIGHT = 128
# By default a pause of 1 s, or 30 s of load, starts a checkpoint, and each adds 3 % to the count of a put. With this
# interval a busy machine also has only the one that follows the load.
CHECKPOINT_S = 150
# An idle node starts its checkpoints after 1/30 of that interval, and flushes its journal within four seconds.
QUIET_S = CHECKPOINT_S / 30 + 2
# With QUIET_S, longer than the 10 s after its start for which a node retains previous values for watches.
IDLE_S = 4
HANG_S = 300
# A machine is busy if the event loop waits for a processor for this fraction of the time that it runs.
BUSY_WAIT = 0.25


def key(number):
    return b"key/%06d" % number


def put(number):
    return "kv.put", [key(number * 7919 % KEYS), VALUE], lambda result: result[b"rev"] > 0


def get(number):
    return "kv.get", [key(number * 7919 % KEYS)], lambda result: result[b"value"] == VALUE


def scan(number):
    first = number * 7919 % (KEYS - SCAN_KEYS)
    want = [key(first + i) for i in range(SCAN_KEYS)]
    return ("kv.range", [key(first), None, {"limit": SCAN_KEYS}],
            lambda result: [item[0] for item in result[b"items"]] == want)


def run(conn, load, count):
    """Sends whole batches, so that the work per event loop iteration is the same in every run."""
    for first in range(0, count, IN_FLIGHT):
        batch = [load(first + i) for i in range(IN_FLIGHT)]
        conn.send_raw(b"".join(msgpack.packb([0, i, *request[:2]]) for i, request in enumerate(batch)))
        for _ in batch:
            _, i, error, result = conn.receive()
            if error is not None or not batch[i][2](result):
                raise RpcError(f"{batch[i][0]}: {error or result}")


def connect(node, port):
    """Returns a connection to the node, which has all keys."""
    end = time.monotonic() + HANG_S
    while node.poll() is None and time.monotonic() < end:
        with contextlib.suppress(OSError, EOFError, RpcError):
            conn = Conn(port)
            run(conn, put, KEYS)
            return conn
        time.sleep(0.2)
    sys.exit("instructions: the node does not serve")


def wait_until_quiet(data):
    """Watches the files, because a request for metrics would be counted."""
    end = time.monotonic() + HANG_S
    while time.monotonic() < end:
        with contextlib.suppress(FileNotFoundError):
            if time.time() - max(path.stat().st_mtime for path in data.rglob("*")) >= QUIET_S:
                return
        time.sleep(0.1)
    sys.exit("instructions: the node keeps writing")


def control(node, directory, command):
    """Waits until the node polls for the command. By default vgdb would interrupt a slow node with ptrace."""
    subprocess.run(["vgdb", f"--vgdb-prefix={directory}/vgdb", f"--pid={node.pid}", "--max-invoke-ms=0", command],
                   capture_output=True, check=True, timeout=HANG_S)


def is_busy(node):
    """Without the kernel's statistics, the machine counts as idle."""
    with contextlib.suppress(FileNotFoundError):
        running, waiting, _ = map(int, Path(f"/proc/{node.pid}/schedstat").read_text().split())
        return waiting > BUSY_WAIT * running
    return False


def measure(node, directory, name, work):
    """Returns the instructions and the seconds of work(), and keeps its profile."""
    control(node, directory, "zero")
    began = time.monotonic()
    work()
    control(node, directory, "dump")
    seconds = time.monotonic() - began
    profile = next(directory.glob("dump.*")).rename(directory / f"{name}.callgrind")
    return int(re.search(r"^totals: (\d+)", profile.read_text(), re.M)[1]), seconds


def main(kvd, port, directory):
    data = directory / "data"
    node = subprocess.Popen(["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={directory}/dump",
                             f"--vgdb-prefix={directory}/vgdb", kvd,
                             "--id", "1", "--data-dir", data, "--listen", f"127.0.0.1:{port}",
                             "--scrub-bytes-per-s", "0", "--checkpoint-ms", str(CHECKPOINT_S * 1000)])
    try:
        conn = connect(node, port)
        wait_until_quiet(data)
        idle, idle_s = measure(node, directory, "idle", lambda: time.sleep(IDLE_S))
        for load, count in [(put, 25600), (get, 25600), (scan, 256)]:
            used, seconds = measure(node, directory, load.__name__,
                                    lambda: (run(conn, load, count), wait_until_quiet(data)))
            print(load.__name__, round((used - idle * seconds / idle_s) / count), int(is_busy(node)), flush=True)
    finally:
        node.kill()
        node.wait()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3]))
