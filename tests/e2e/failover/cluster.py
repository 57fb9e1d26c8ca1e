"""tests/e2e/failover/cluster.py - a cluster with TLS in one of the table's situations.

All clusters use the same ports, each on its own loopback addresses. The test prepares and
inspects a cluster through `ask`, which bypasses the fault and does not use libkv.
"""
import binascii
import contextlib
import hashlib
import itertools
import os
import re
import shutil
import signal
import ssl
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import rpc
from slow_link import SlowLink

T = TypeVar("T")

BIN = Path(os.environ["BIN"])
PORT_BASE = int(os.environ["PORT_BASE"])
WORK = Path(os.environ["TMPDIR"])

ONE_CUT, TWO_CUT, SPLIT, SLOW, DEAD, PAUSED = SITUATIONS = "one-cut", "two-cut", "split", "slow", "dead", "paused"
HEALTHY = "healthy"  # Three nodes without a fault.
ROUND_TRIP_S = 0.8  # Between clients and nodes, when SLOW.
META = 0
GROUPS = 1, 2, 3, 4
HANG_S = 90

_numbers = itertools.count(1)
_processes: list[subprocess.Popen[Any]] = []


def spawn(*command: object, **options: Any) -> subprocess.Popen[Any]:
    process = subprocess.Popen([str(word) for word in command], **options)
    _processes.append(process)
    return process


def kill_all() -> None:
    for process in _processes:
        process.kill()


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + HANG_S
    while True:
        with contextlib.suppress(OSError, EOFError):
            if result := probe():
                return result
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.1)


def slot_of(key: str) -> int:
    tag = re.match(r"[^{]*\{([^}]+)\}", key)
    return binascii.crc_hqx((tag[1] if tag else key).encode(), 0) % 16384


def user_row(secret: str = "") -> bytes:
    """A user with one secret and the permission read:old/; see rpc/user.h."""
    salt = b"s" * 16
    digest = hashlib.sha256(salt + secret.encode()).digest()
    return struct.pack("<BQIIBBQ16s32sBHH4s", 1, 0, 0, 0, 1, 1, 0, salt, digest, 0, 1, 4, b"old/")


def port_of(node: int) -> int:
    return PORT_BASE + 10 * node


class Cluster:
    def __init__(self, situation: str) -> None:
        number = next(_numbers)
        self.situation = situation
        self.dir = WORK / f"cluster{number}"
        self.pki = self.dir / "tls"
        self.nodes = list(range(1, {SPLIT: 6, HEALTHY: 3}.get(situation, 5) + 1))
        # The map has `host`. On a slow link that is the proxy, so that no client gets around it.
        network = f"127.{1 + number // 256}.{number % 256}"
        self.host = f"{network}.1"
        self.direct_host = f"{network}.2" if situation == SLOW else self.host
        self.down: set[int] = set()  # Dead or paused.
        self.sides = {group: self.nodes for group in (META, *GROUPS)}  # The nodes that can serve each group.
        self._members = ",".join(f"{node}={self.direct_host}:{port_of(node)}:{port_of(node) + 1}" for node in self.nodes)
        self._processes: dict[int, subprocess.Popen[Any]] = {}
        self._idle: dict[int, list[rpc.Conn]] = {node: [] for node in self.nodes}
        self._groups: dict[int, int] = {}  # By slot.
        self._links: list[SlowLink] = []

    def address(self, node: int) -> str:
        return f"{self.host}:{port_of(node)}"

    # ---- processes ----

    def start(self, prepare: Callable[["Cluster"], None] | None = None) -> None:
        self.dir.mkdir()
        hosts = "+".join({self.host, self.direct_host})
        subprocess.run([BIN / "kvctl", "cert", "create", self.pki, *[f"{hosts}:{port_of(node)}" for node in self.nodes],
                        "--context", "none"], check=True, stdout=subprocess.DEVNULL)
        self._tls = ssl.create_default_context(cafile=self.pki / "ca.crt")
        self._tls.load_cert_chain(self.pki / "root/tls.crt", self.pki / "root/tls.key")
        for node in self.nodes:
            self.start_node(node)
        if self.situation == SLOW:
            self._links = [SlowLink(self.host, self.direct_host, port_of(node) + offset, round_trip_s)
                           for node in self.nodes for offset, round_trip_s in [(0, ROUND_TRIP_S), (1, 0)]]
        self._await_leaders()
        for node in self.nodes:
            until(f"the map of node {node} has only advertised hosts",
                  lambda: {each["host"] for each in self.ask_node(node, "cluster.map")["nodes"]} == {self.host})
        self.tags: dict[int, str] = {}  # A hash tag of each group.
        for tag in (f"{{{number}}}" for number in itertools.count()):
            self.tags.setdefault(self.group_of(tag), tag)
            if len(self.tags) == len(GROUPS):
                break
        self.ask(META, "user.set", "before-fault", user_row())
        for node in self.nodes:
            until(f"node {node} knows the user", lambda: self.ask_node(node, "user.list", "before-fault")["value"])
        if prepare:
            prepare(self)
        self._apply_fault()

    def start_node(self, node: int) -> None:
        # High revisions let a cluster restore the backup of a younger, healthy one.
        first_rev = [] if self.situation == HEALTHY else ["--first-rev", 2**50]
        with open(self.dir / f"n{node}.log", "a") as log:
            self._processes[node] = spawn(
                BIN / "kvd", "--id", node, "--initial-cluster", self._members, *first_rev,
                "--data-dir", self.dir / f"n{node}", "--tls", self.pki / f"node{node}", "--groups", len(GROUPS),
                "--advertise", self.host,
                "--partition-file", self.dir / "partition", "--journal-bytes", "1M", "--reserve-bytes", "1M",
                "--election-timeout-ms", 500, "--heartbeat-ms", 100,  # A busy machine causes no election.
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, node: int) -> None:
        self._processes[node].kill()
        self._processes[node].wait()
        self._exclude([node])
        self.down.add(node)

    def stop_node(self, node: int) -> None:
        self._processes[node].terminate()
        self._processes[node].wait()
        self._idle[node].clear()

    def empty_disk(self, node: int) -> None:
        self.stop_node(node)
        shutil.rmtree(self.dir / f"n{node}")
        self.start_node(node)

    def reload_certificates(self) -> None:
        for node in set(self.nodes) - self.down:
            self._processes[node].send_signal(signal.SIGHUP)
            until(f"node {node} trusts two CAs", lambda: len(self.ask_node(node, "cluster.door")["authorities"]) == 2)

    def seal_audit_log(self) -> None:
        """Node 3 stores a seal when it stops."""
        self.ask_node(3, "user.list", "")
        self.stop_node(3)
        self.start_node(3)
        self._await_leaders()

    def save(self) -> None:
        """Writes the file `backup`, with the key saved/TAG in each group."""
        for group, tag in self.tags.items():
            self.ask(group, "kv.put", f"saved/{tag}", "old")
        url = f"kvds://{self.direct_host}:{port_of(1)}"
        (self.pki / "root/url").write_text(url)
        with open(self.dir / "backup", "w") as file:
            subprocess.run([BIN / "kvctl", "--context", self.pki / "root", "--timeout", "60s", "backup", "-"],
                           check=True, stdout=file, stderr=subprocess.DEVNULL)

    def close(self) -> None:
        self._idle.clear()
        for link in self._links:
            link.close()
        for process in self._processes.values():
            process.kill()
            process.wait()
        shutil.rmtree(self.dir, ignore_errors=True)

    # ---- faults ----

    def _apply_fault(self) -> None:
        if self.situation == DEAD:
            self.kill(1)
        elif self.situation == PAUSED:
            self._processes[1].send_signal(signal.SIGSTOP)
            self._exclude([1])
            self.down.add(1)
        elif self.situation == SPLIT:
            self._split()
        elif self.situation in (ONE_CUT, TWO_CUT):
            minority = [1] if self.situation == ONE_CUT else [1, 2]
            self._cut(minority)
            self._exclude(minority)
        self.settle()

    def _exclude(self, nodes: list[int]) -> None:
        self.sides = {group: [node for node in side if node not in nodes] for group, side in self.sides.items()}

    def _cut(self, left: list[int]) -> None:
        right = [node for node in self.nodes if node not in left]
        (self.dir / "partition").write_text(" ".join(map(str, [*left, "|", *right])) + "\n")

    def _split(self) -> None:
        """Each group has five voters, and thus a majority on one side. Both sides get data groups."""
        voters = {group["id"]: set(group["voters"]) for group in self.status()["groups"] if group["id"] in GROUPS}
        for left in map(list, itertools.combinations(self.nodes, 3)):
            right = [node for node in self.nodes if node not in left]
            self.sides = {group: left if len(voters[group] & set(left)) == 3 else right for group in voters}
            if {self.sides[group] == left for group in GROUPS} == {True, False}:
                break
        else:
            raise AssertionError(f"no split separates the groups {voters}")
        self._cut(left)

        def side_of_meta() -> list[int] | None:
            served = [side for side in (left, right) if self.meta_leader(side[0])]
            return served[0] if len(served) == 1 else None

        self.sides[META] = until("only one side reaches the leader of meta", side_of_meta)

    def _await_leaders(self) -> None:
        def is_agreed(node: int) -> bool:
            groups = [group for group in self.ask_node(node, "cluster.status")["groups"] if group["id"] in GROUPS]
            # A node without a replica remembers the last leader that it has heard of.
            return len(groups) == len(GROUPS) and all(
                group["leader"] in self.sides[group["id"]] if node in self.sides[group["id"]]
                else not group["leader"] or node not in group["voters"] for group in groups)

        for node in set(self.nodes) - self.down:
            until(f"node {node} knows the leaders of its side, and no others", lambda: is_agreed(node))
        until("meta has a leader", lambda: self.meta_leader(self.sides[META][0]))

    def settle(self) -> None:
        """Waits until the nodes have noticed the fault."""
        self._await_leaders()
        lost = set(self.nodes) - set(self.sides[META])
        for node in self.sides[META]:
            until(f"node {node} misses {lost}", lambda: lost <= set(self.ask_node(node, "cluster.status")["silent"]))

    # ---- the test's own access ----

    def connect(self, node: int, host: str = "") -> rpc.Conn:
        host = host or self.direct_host
        conn = rpc.Conn(port_of(node), host)
        conn.sock = self._tls.wrap_socket(conn.sock, server_hostname=host)
        return conn

    def ask_node(self, node: int, method: str, *params: object) -> Any:
        """Raises an OSError, which `until` tolerates, if another attempt may succeed."""
        try:
            conn = self._idle[node].pop()
        except IndexError:
            conn = self.connect(node)
        try:
            result = conn.call(method, *params)
        except rpc.RpcError as error:
            self._idle[node].append(conn)
            if error.code in ("NO_LEADER", "BUSY", "TIMEOUT", "UNKNOWN"):
                raise ConnectionError(str(error)) from error
            raise
        self._idle[node].append(conn)
        return decoded(result)

    def ask(self, group: int, method: str, *params: object) -> Any:
        """Calls a method at a node that can serve the group."""
        return until(f"{method} is served", lambda: [self.ask_node(self.sides[group][0], method, *params)])[0]

    def status(self, group: int = META) -> Any:
        return self.ask(group, "cluster.status")

    def leaders(self, node: int) -> dict[int, int]:
        return {group["id"]: group["leader"] for group in self.ask_node(node, "cluster.status")["groups"]}

    def meta_leader(self, node: int) -> int:
        """Returns 0 if the node reaches none."""
        with contextlib.suppress(ConnectionError):
            return int(self.ask_node(node, "audit.seals", 1, {"deadline_ms": 500})["at"][3])
        return 0

    def group_of(self, key: str) -> int:
        def ask_replicas() -> int | None:
            for node in set(self.nodes) - self.down:
                with contextlib.suppress(rpc.RpcError, ConnectionError):
                    options = {"level": "stale", "forward": False, "deadline_ms": 200}
                    return int(self.ask_node(node, "kv.get", key, options)["at"][0])
            return None

        if slot_of(key) not in self._groups:
            self._groups[slot_of(key)] = until(f"a replica of {key} responds", ask_replicas)
        return self._groups[slot_of(key)]


def decoded(value: Any) -> Any:
    """Turns bytes into Latin-1 text, which loses nothing."""
    if isinstance(value, bytes):
        return value.decode("latin-1")
    if isinstance(value, list):
        return [decoded(item) for item in value]
    if isinstance(value, dict):
        return {decoded(name): decoded(item) for name, item in value.items()}
    return value
