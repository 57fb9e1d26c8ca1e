"""tests/bench/instructions.py KVD PORT DIRECTORY - run by tests/e2e/175_instructions.sh.

Runs one node under callgrind, and prints "operation instructions" for each load: the user-space
instructions of all threads per request, including the background work that follows the requests.
The node runs on DIRECTORY/manual_clock.so, so a slow or busy machine gets the same count.
The node's data and the profiles, DIRECTORY/OPERATION.callgrind, stay in DIRECTORY.

With three more arguments, GROUPS LIMIT VALUE_BYTES, it runs three nodes on the 30 ports from PORT on. It then
prints the instructions of all nodes per range of LIMIT keys, with 1 and with 16 ranges in flight.
"""
import contextlib
import fcntl
import functools
import os
import re
import select
import socket
import subprocess
import sys
import termios
import time
from pathlib import Path

import msgpack
from rpc import Conn, RpcError

KEYS, VALUE, SCAN_KEYS = 2000, b"v" * 256, 100
IN_FLIGHT = 128
REREAD_S = 0.5
# An idle node starts its checkpoints after one second, and flushes its journal within four.
QUIET_S = 7
# With QUIET_S, longer than the 10 s after its start for which a node retains previous values for watches.
IDLE_S = 4
HANG_S = 300
TICK_MS = 100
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


def connect(node, port, load, keys):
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


def take_profile(directory, name):
    """Renames the dump, and returns its instructions."""
    profile = next(directory.glob("dump.*")).rename(directory / f"{name}.callgrind")
    return int(re.search(r"^totals: (\d+)", profile.read_text(), re.M)[1])


def measure(nodes, name, work):
    """Returns the instructions and the seconds of work(), and keeps its profiles. `nodes` maps directories to nodes."""
    used = 0
    for directory, node in nodes.items():
        control(node, directory, "zero")
    began = time.monotonic()
    work()
    for directory, node in nodes.items():
        control(node, directory, "dump")
        used += take_profile(directory, name)
    return used, time.monotonic() - began


@contextlib.contextmanager
def start(kvd, directory, *flags, **options):
    """Runs a node whose instructions are not counted yet."""
    directory.mkdir(parents=True, exist_ok=True)
    node = subprocess.Popen(["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no",
                             f"--callgrind-out-file={directory}/dump", f"--vgdb-prefix={directory}/vgdb", kvd,
                             "--data-dir", directory / "data", "--scrub-bytes-per-s", "0", *flags], **options)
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


class ManualNode:
    """A node on the manual clock, and a connection to it. Time passes only while all its threads sleep."""

    def __init__(self, node, port, directory):
        self.node, self.directory, self.read_at = node, directory, 0
        self.advance(1)
        self.sock = socket.create_connection(("127.0.0.1", port), HANG_S)
        self.unpacker = msgpack.Unpacker(raw=True)

    def settle(self):
        before, end = None, time.monotonic() + HANG_S
        while self.node.poll() is None and time.monotonic() < end:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                threads = [re.findall(r"(?:State|ctxt_switches):\s+(\w+)", status.read_text())
                           for status in Path(f"/proc/{self.node.pid}/task").glob("*/status")]
                unread = fcntl.ioctl(self.node.stdin, termios.FIONREAD, bytes(4))
                if any(thread[0] != "S" for thread in threads) or any(unread):
                    time.sleep(0.002)
                elif threads == before:
                    return
                before = threads
        sys.exit("instructions: the node has exited, or does not become idle")

    def keep_cached(self):
        """Some kernels evict idle pages, and the node would spend instructions on fetching them."""
        if time.monotonic() > self.read_at + REREAD_S:
            for path in self.directory.glob("data/*/data.mdb"):
                path.read_bytes()
            self.read_at = time.monotonic()

    def command(self, byte):
        self.settle()
        self.keep_cached()
        os.write(self.node.stdin.fileno(), bytes([byte]))
        self.settle()

    def advance(self, seconds):
        for _ in range(seconds * 1000 // TICK_MS):
            self.command(TICK_MS)

    def dump(self, name):
        self.command(0)
        return take_profile(self.directory, name)

    def send_raw(self, data):
        self.command(1)
        self.sock.sendall(data)

    def receive(self):
        while (message := next(self.unpacker, None)) is None:
            self.settle()
            if select.select([self.sock], [], [], 0)[0]:
                self.unpacker.feed(self.sock.recv(1 << 22) or sys.exit("instructions: the connection was closed"))
            else:
                self.command(1)
        return message


def count_node(kvd, port, directory):
    with start(kvd, directory, "--id", "1", "--listen", f"127.0.0.1:{port}", stdin=subprocess.PIPE,
               env={**os.environ, "LD_PRELOAD": str(directory.resolve() / "manual_clock.so")}) as process:
        node = ManualNode(process, port, directory)
        run(node, put, KEYS)
        node.advance(QUIET_S + IDLE_S)
        node.dump("idle")
        node.advance(QUIET_S)
        idle = node.dump("idle")
        for load, count in [(put, 25600), (get, 6400), (scan, 128)]:
            run(node, load, count)
            node.advance(QUIET_S)
            print(load.__name__, round((node.dump(load.__name__) - idle) / count), flush=True)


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
