"""tests/bench/instructions.py KVD PORT DIRECTORY - run by tests/e2e/175_instructions.sh.

Runs one node under callgrind, and prints "operation instructions busy" for each load: the user-space
instructions of all threads per request, including the background work that follows the requests.
What an idle node executes in the same time is subtracted, so a slow machine gets the same count.
`busy` is 1 if the node often had to wait for a processor, and otherwise 0.
The node's data and the profiles, DIRECTORY/OPERATION.callgrind, stay in DIRECTORY.

With three more arguments, GROUPS LIMIT VALUE_BYTES, it runs three nodes on the 30 ports from PORT on. It then
prints the instructions of all nodes per range of LIMIT keys, with 1 and with 16 ranges in flight.
"""
import contextlib
import functools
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
CLUSTER_KEYS, CLUSTER_RANGES = 2048, 48


def key(number):
    return b"key/%06d" % number


def put(number, keys=KEYS, value=VALUE):
    return "kv.put", [key(number * 7919 % keys), value], lambda result: result[b"rev"] > 0


def get(number):
    return "kv.get", [key(number * 7919 % KEYS)], lambda result: result[b"value"] == VALUE


def scan(number, keys=KEYS, limit=SCAN_KEYS):
    first = number * 7919 % (keys - limit)
    want = [key(first + i) for i in range(limit)]
    return ("kv.range", [key(first), None, {"limit": limit}],
            lambda result: [item[0] for item in result[b"items"]] == want)


def run(conn, load, count, in_flight=IN_FLIGHT):
    """Sends whole batches, so that the work per event loop iteration is the same in every run."""
    for first in range(0, count, in_flight):
        batch = [load(first + i) for i in range(in_flight)]
        conn.send_raw(b"".join(msgpack.packb([0, i, *request[:2]]) for i, request in enumerate(batch)))
        for _ in batch:
            _, i, error, result = conn.receive()
            if error is not None or not batch[i][2](result):
                raise RpcError(f"{batch[i][0]}: {error or result}")


def connect(node, port, load=put, keys=KEYS):
    """Returns a connection to the node, which has all keys."""
    end = time.monotonic() + HANG_S
    while node.poll() is None and time.monotonic() < end:
        with contextlib.suppress(OSError, EOFError, RpcError):
            conn = Conn(port)
            run(conn, load, keys)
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


def control(node, directory, *command):
    """Waits until the node polls for the command. By default vgdb would interrupt a slow node with ptrace."""
    subprocess.run(["vgdb", f"--vgdb-prefix={directory}/vgdb", f"--pid={node.pid}", "--max-invoke-ms=0", *command],
                   capture_output=True, check=True, timeout=HANG_S)


def is_busy(node):
    """Without the kernel's statistics, the machine counts as idle."""
    with contextlib.suppress(FileNotFoundError):
        running, waiting, _ = map(int, Path(f"/proc/{node.pid}/schedstat").read_text().split())
        return waiting > BUSY_WAIT * running
    return False


def measure(nodes, name, work):
    """Returns the instructions and the seconds of work(), and keeps its profiles. `nodes` maps directories to nodes."""
    used = 0
    for directory, node in nodes.items():
        control(node, directory, "zero")
    began = time.monotonic()
    work()
    for directory, node in nodes.items():
        control(node, directory, "dump")
        profile = next(directory.glob("dump.*")).rename(directory / f"{name}.callgrind")
        used += int(re.search(r"^totals: (\d+)", profile.read_text(), re.M)[1])
    return used, time.monotonic() - began


@contextlib.contextmanager
def start(kvd, directory, *flags):
    """Runs a node whose instructions are not counted yet."""
    directory.mkdir(parents=True, exist_ok=True)
    node = subprocess.Popen(["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no",
                             f"--callgrind-out-file={directory}/dump", f"--vgdb-prefix={directory}/vgdb", kvd,
                             "--data-dir", directory / "data", "--scrub-bytes-per-s", "0",
                             "--checkpoint-ms", str(CHECKPOINT_S * 1000), *flags])
    try:
        yield node
    finally:
        node.kill()
        node.wait()


def measure_idle(nodes):
    """Starts counting, and returns the instructions per second of the idle nodes."""
    for directory in nodes:
        wait_until_quiet(directory / "data")
    for directory, node in nodes.items():
        control(node, directory, "instrumentation", "on")
    used, seconds = measure(nodes, "idle", lambda: time.sleep(IDLE_S))
    return used / seconds


def count_node(kvd, port, directory):
    with start(kvd, directory, "--id", "1", "--listen", f"127.0.0.1:{port}") as node:
        conn = connect(node, port)
        idle = measure_idle({directory: node})
        for load, count in [(put, 25600), (get, 25600), (scan, 256)]:
            used, seconds = measure({directory: node}, load.__name__,
                                    lambda: (run(conn, load, count), wait_until_quiet(directory / "data")))
            print(load.__name__, round((used - idle * seconds) / count), int(is_busy(node)), flush=True)


def count_cluster(kvd, port, directory, groups, limit, value_bytes):
    """Heartbeats are rare, so that the idle work is small beside that of a few ranges."""
    members = ",".join(f"{i + 1}=127.0.0.1:{port + 10 * i}:{port + 10 * i + 1}" for i in range(3))
    flags = ["--initial-cluster", members, "--groups", str(groups), "--heartbeat-ms", "1000",
             "--election-timeout-ms", "4000", "--request-deadline-ms", "60000", "--checkpoint-ms", "500"]
    with contextlib.ExitStack() as stack:
        nodes = {directory / i: stack.enter_context(start(kvd, directory / i, "--id", i, *flags)) for i in "123"}
        conn = connect(nodes[directory / "1"], port, lambda i: put(i, CLUSTER_KEYS, b"v" * value_bytes), CLUSTER_KEYS)
        wait_until_quiet(directory / "1" / "data")  # The rows are read from LMDB, however long the load took.
        idle = measure_idle(nodes)
        load = functools.partial(scan, keys=CLUSTER_KEYS, limit=limit)
        run(conn, load, 4, 1)  # Valgrind translates the code.
        for in_flight in 1, 16:
            used, seconds = measure(nodes, f"range-{in_flight}", lambda: run(conn, load, CLUSTER_RANGES, in_flight))
            print(f"range-{in_flight}", round((used - idle * seconds) / CLUSTER_RANGES), flush=True)


if __name__ == "__main__":
    (count_cluster if sys.argv[4:] else count_node)(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3]),
                                                    *map(int, sys.argv[4:]))
