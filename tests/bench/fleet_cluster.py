"""tests/bench/fleet_cluster.py - the clusters of fleet.py, and their counters."""

import asyncio
import contextlib
import glob
import os
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable
from typing import Any

import kvd.aio
from rpc import Conn, text

PATIENCE_S = 120
PORTS_PER_NODE = 3  # For clients, peers and metrics.

children: list["subprocess.Popen[str]"] = []


class Unmeasured(Exception):
    """A row has no result, because its load did not run as defined."""


def spawn(program: str, *arguments: object, **options: Any) -> "subprocess.Popen[str]":
    command = [f"{os.environ['BIN']}/{program}", *map(str, arguments)]
    children.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, text=True, **options))
    return children[-1]


def kill(processes: list["subprocess.Popen[str]"]) -> None:
    """Safe in a signal handler, unlike Popen.wait(), which takes a lock."""
    for process in processes:
        process.kill()
    for process in processes:
        with contextlib.suppress(ChildProcessError):
            os.waitpid(process.pid, 0)


async def until(condition: Callable[[], object], what: str, pause_s: float = 0.01) -> None:
    end = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > end:
            raise Unmeasured(f"timed out waiting until {what}")
        await asyncio.sleep(pause_s)


def written_bytes(pids: Iterable[int]) -> int:
    """What the kernel has accounted to these processes as writes to storage."""
    total = 0
    for pid in pids:
        with open(f"/proc/{pid}/io") as lines:
            total += sum(int(line.split()[1]) for line in lines if line.startswith("write_bytes:"))
    return total


def cpu_s(pids: Iterable[int]) -> float:
    """The CPU time that the threads of these processes have used."""
    total_ns = 0
    for pid in pids:
        for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
            with open(path) as line:
                total_ns += int(line.read().split()[0])
    return total_ns / 1e9


class Cluster:
    """Nodes with default settings, apart from `flags`."""

    def __init__(self, directory: str, first_port: int, count: int, *flags: str) -> None:
        self.ports = [first_port + PORTS_PER_NODE * i for i in range(count)]
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.nodes = []
        members = ",".join(f"{i}=127.0.0.1:{port}:{port + 1}" for i, port in enumerate(self.ports, 1))
        os.makedirs(directory)
        self._log = f"{directory}/log"
        with open(self._log, "a") as log:
            for i in range(1, count + 1):
                self.nodes.append(spawn("kvd", "--id", i, "--initial-cluster", members, "--data-dir", f"{directory}/n{i}",
                                        *flags, *os.environ.get("KVD_ARGS", "").split(), stdout=log, stderr=log))

    async def ready(self) -> "Cluster":
        await until(self._is_ready, "the nodes are ready", 0.1)
        return self

    async def settled(self) -> "Cluster":
        """Waits until no leadership transfer is due, which takes about 15 s in a new cluster."""
        await self.ready()
        await until(lambda: are_leaders_placed(self.ports[0]), "the leaders are spread", 0.1)
        return self

    def _is_ready(self) -> bool:
        if any(node.poll() is not None for node in self.nodes):
            with open(self._log) as log:
                raise Unmeasured("a node has exited:\n" + "".join(log.readlines()[-10:]))
        try:
            return all(self._page(port, "readyz") for port in self.ports)
        except OSError:
            return False

    def _page(self, port: int, path: str) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{port + 2}/{path}", timeout=PATIENCE_S) as response:
            return str(response.read().decode())

    def client(self) -> kvd.aio.Client:
        return kvd.aio.Client(self.endpoints, timeout=PATIENCE_S / 2)

    def metric(self, series: str) -> float:
        """The sum over the nodes."""
        return sum(self.metrics(series))

    def metrics(self, series: str) -> list[float]:
        """The value at each node."""
        values = [float(line.split()[-1]) for port in self.ports for line in self._page(port, "metrics").splitlines()
                  if line.startswith(series + " ")]
        if len(values) != len(self.ports):
            raise Unmeasured(f"a node lacks the metric {series}")
        return values

    def log_entries(self) -> float:
        """Of all groups, in a cluster in which every node has every group."""
        return self.metric("kvd_log_records_total") / len(self.ports)

    def cpu_s(self) -> float:
        return cpu_s(node.pid for node in self.nodes)


def are_leaders_placed(port: int) -> bool:
    """Returns whether one node leads all data groups, or each has its first replica as leader, as at rest."""
    conn = Conn(port)
    try:
        layout = text(conn.call("cluster.map"))
    finally:
        conn.close()
    groups = [pair for pair in zip(layout["groups"], layout["leaders"], strict=True) if pair[0]["id"] != 0]
    is_one_node = bool(groups) and all(leader and leader == groups[0][1] for _, leader in groups)
    return is_one_node or all(leader == group["replicas"][0][1] for group, leader in groups)
