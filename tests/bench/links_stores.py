"""tests/bench/links_stores.py - clusters of kvd and etcd with default settings, on the hosts of links_network.py."""

import abc
import asyncio
import base64
import collections
import contextlib
import json
import os
import ssl
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import kvd.aio
from fleet_cluster import PATIENCE_S, Unmeasured
from links_http import FAILURES, Endpoint
from links_network import address, on_host

CLIENT_PORT, PEER_PORT, METRICS_PORT = 7410, 7411, 7412
DATA = "/run/data"  # In the row's own tmpfs.
CERTIFICATES = f"{DATA}/certificates"
TTL_S = 10  # The default of kvd's clients.
RETRY_S = 0.1

Release = Callable[[], Awaitable[object]]
IsLost = Callable[[], bool]


def create_certificates(nodes: Sequence[int]) -> ssl.SSLContext:
    """Returns the context of a client."""
    subprocess.run([f"{os.environ['BIN']}/kvctl", "cert", "create", CERTIFICATES, *map(address, nodes)],
                   capture_output=True, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(f"{CERTIFICATES}/ca.crt")
    context.load_cert_chain(f"{CERTIFICATES}/root/tls.crt", f"{CERTIFICATES}/root/tls.key")
    return context


class Store(abc.ABC):
    """A cluster, and the requests of links_load.py. A request raises one of FAILURES."""

    metrics_port: int

    def __init__(self, nodes: Sequence[int], has_tls: bool, logs: str) -> None:
        os.makedirs(DATA)
        self.nodes, self.logs = nodes, logs
        self.tls = create_certificates(nodes) if has_tls else None
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.api = {node: Endpoint(address(node), CLIENT_PORT, self.tls) for node in nodes}

    def start(self, node: int) -> None:
        with open(f"{self.logs}/node{node}.log", "a") as log:
            self.processes[node] = subprocess.Popen(on_host(node) + self.command(node), stdout=log, stderr=log)

    async def stop(self, node: int) -> None:
        process = self.processes.pop(node)
        process.terminate()
        await asyncio.to_thread(process.wait)

    def check_running(self) -> None:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise Unmeasured(f"node {node} has exited; see {self.logs}/node{node}.log")

    async def until(self, condition: Callable[[], Awaitable[object]], what: str) -> None:
        end = time.monotonic() + PATIENCE_S
        while time.monotonic() < end:
            self.check_running()
            with contextlib.suppress(*FAILURES):
                if await asyncio.wait_for(condition(), 5):
                    return
            await asyncio.sleep(0.5)
        raise Unmeasured(f"timed out waiting until {what}")

    async def metrics(self, *nodes: int) -> dict[str, float]:
        """The sum of each metric over its labels, and over these nodes or all that run."""
        sums: dict[str, float] = collections.defaultdict(float)
        for node in nodes or self.processes:
            page = await Endpoint(address(node), self.metrics_port, self.tls).get("/metrics")
            for line in page.splitlines():
                if line and not line.startswith("#"):
                    sums[line.split()[0].partition("{")[0]] += float(line.split()[-1])
        return sums

    @abc.abstractmethod
    def command(self, node: int) -> list[str]: ...

    @abc.abstractmethod
    async def settled_leader(self) -> int | None:
        """The leader that gets the fault, or None while leaders are still due to change."""

    @abc.abstractmethod
    async def events(self) -> collections.Counter[str]:
        """The leader changes, tunnels, impairments and snapshots so far."""

    @abc.abstractmethod
    async def put(self, node: int, key: str, value: str) -> object: ...

    @abc.abstractmethod
    async def get(self, node: int, key: str) -> object: ...

    @abc.abstractmethod
    async def transact(self, node: int, keys: Sequence[str]) -> object: ...

    @abc.abstractmethod
    async def acquire(self, node: int, name: str) -> Release: ...

    @abc.abstractmethod
    def watch(self, node: int, prefix: str) -> AsyncIterator[str]:
        """Yields "" once the watch is established, and then the keys that change."""

    @abc.abstractmethod
    async def hold_locks(self, nodes: Sequence[int], count: int) -> list[IsLost]:
        """Acquires locks, and keeps renewing them through these nodes."""


class Kvd(Store):
    metrics_port = METRICS_PORT

    def command(self, node: int) -> list[str]:
        programs = os.environ.get("KVD", "").split() or [f"{os.environ['BIN']}/kvd"]
        members = ",".join(f"{i}={address(i)}:{CLIENT_PORT}:{PEER_PORT}" for i in self.nodes)
        security = ["--tls", f"{CERTIFICATES}/node{node}"] if self.tls else ["--insecure"]
        return [programs[min(node, len(programs)) - 1], "--id", str(node), "--data-dir", f"{DATA}/node{node}",
                "--initial-cluster", members, *security, *os.environ.get("KVD_ARGS", "").split()]

    def kvctl(self, *arguments: object) -> list[str]:
        login = ["--context", f"{CERTIFICATES}/root"] if self.tls else []
        return [f"{os.environ['BIN']}/kvctl", *login, "--endpoints", endpoints(self.nodes), *map(str, arguments)]

    async def settled_leader(self) -> int | None:
        """At rest, one node leads all groups, or each is led by its first replica."""
        command = self.kvctl("--timeout", "2s", "--output", "json", "ring")
        ring = await asyncio.to_thread(lambda: subprocess.run(command, capture_output=True))
        groups = json.loads(ring.stdout)["groups"] if ring.returncode == 0 else []
        if groups and all(group["leader"] and group["leader"] == groups[0]["leader"] for group in groups):
            return int(os.environ.get("FAULTY", groups[0]["leader"]))
        if not groups or any(group["leader"] != group["replicas"][0] for group in groups):
            return None
        return int(os.environ.get("FAULTY", 1))

    async def events(self) -> collections.Counter[str]:
        metrics = await self.metrics()
        events = collections.Counter({"leader changes": int(metrics["kvd_group_elections_won_total"]),
                                      "transfers": int(metrics["kvd_balance_transfers_total"]),
                                      "snapshots": int(metrics["kvd_group_snapshots_installed_total"]),
                                      # Both ends count a tunnel.
                                      "tunnels": (int(metrics["kvd_indirect_links_total"]) + 1) // 2})
        for node in self.nodes:
            with open(f"{self.logs}/node{node}.log") as log:
                text = log.read()
            events["impairments"] += text.count("link=impaired")
            events["saturations"] += text.count("saturated=yes")
        return events

    async def put(self, node: int, key: str, value: str) -> object:
        return await self.api[node].post("/v1/kv.put", key=key, value=value)

    async def get(self, node: int, key: str) -> object:
        return await self.api[node].post("/v1/kv.get", key=key)

    async def transact(self, node: int, keys: Sequence[str]) -> object:
        return await self.api[node].post("/v1/kv.txn", then=[("put", key, "x") for key in keys])

    async def acquire(self, node: int, name: str) -> Release:
        await self.api[node].post("/v1/lock.acquire", name=name, owner="load")
        return lambda: self.api[node].post("/v1/lock.release", name=name, owner="load")

    async def watch(self, node: int, prefix: str) -> AsyncIterator[str]:
        reply = await self.api[node].post("/v1/kv.watch", prefix=prefix, wait_ms=0)
        yield ""
        while True:
            try:
                reply = await self.api[node].post("/v1/kv.watch", prefix=prefix, pos=reply["pos"])
            except FAILURES:
                await asyncio.sleep(RETRY_S)
                continue
            for event in reply["events"]:
                yield event["key"]

    async def hold_locks(self, nodes: Sequence[int], count: int) -> list[IsLost]:
        client = kvd.aio.Client(endpoints(nodes), context=f"{CERTIFICATES}/root" if self.tls else None)
        locks = await asyncio.gather(*(client.lock(f"held/{i}") for i in range(count)))
        return [lock.lost.is_set for lock in locks]


class Etcd(Store):
    """Requests go to the JSON gateway."""

    metrics_port = CLIENT_PORT
    _lease = ""  # Of the load's short locks.

    def command(self, node: int) -> list[str]:
        def url(i: int, port: int) -> str:
            return f"{'https' if self.tls else 'http'}://{address(i)}:{port}"

        command = [os.environ["ETCD"], f"--name=node{node}", f"--data-dir={DATA}/node{node}",
                   "--initial-cluster=" + ",".join(f"node{i}={url(i, PEER_PORT)}" for i in self.nodes),
                   f"--listen-client-urls={url(node, CLIENT_PORT)}", f"--advertise-client-urls={url(node, CLIENT_PORT)}",
                   f"--listen-peer-urls={url(node, PEER_PORT)}", f"--initial-advertise-peer-urls={url(node, PEER_PORT)}"]
        if self.tls:
            for side in "--", "--peer-":
                command += [f"{side}client-cert-auth", f"{side}trusted-ca-file={CERTIFICATES}/ca.crt",
                            f"{side}cert-file={CERTIFICATES}/node{node}/tls.crt",
                            f"{side}key-file={CERTIFICATES}/node{node}/tls.key"]
        return command

    async def settled_leader(self) -> int | None:
        for node in self.nodes:
            self._lease = (await self.api[node].post("/v3/lease/grant", TTL=3600))["ID"]
        for node in self.nodes:
            if (await self.metrics(node))["etcd_server_is_leader"]:
                return node
        return None

    async def events(self) -> collections.Counter[str]:
        changes = 0
        for node in self.nodes:
            with open(f"{self.logs}/node{node}.log") as log:
                changes += log.read().count("became leader at term")
        return collections.Counter({"leader changes": changes})

    async def put(self, node: int, key: str, value: str) -> object:
        return await self.api[node].post("/v3/kv/put", key=encode(key), value=encode(value))

    async def get(self, node: int, key: str) -> object:
        return await self.api[node].post("/v3/kv/range", key=encode(key))

    async def transact(self, node: int, keys: Sequence[str]) -> object:
        puts = [{"request_put": {"key": encode(key), "value": encode("x")}} for key in keys]
        return await self.api[node].post("/v3/kv/txn", success=puts)

    async def acquire(self, node: int, name: str) -> Release:
        reply = await self.api[node].post("/v3/lock/lock", name=encode(name), lease=self._lease)
        return lambda: self.api[node].post("/v3/lock/unlock", key=reply["key"])

    async def watch(self, node: int, prefix: str) -> AsyncIterator[str]:
        request = {"create_request": {"key": encode(prefix), "range_end": encode(prefix + "~")}}
        unparsed = b""
        async for chunk in self.api[node].stream("POST", "/v3/watch", json.dumps(request).encode()):
            *lines, unparsed = (unparsed + chunk).split(b"\n")
            for result in (json.loads(line)["result"] for line in lines):
                if result.get("created"):
                    yield ""
                for event in result.get("events", []):
                    yield base64.b64decode(event["kv"]["key"]).decode()

    async def hold_locks(self, nodes: Sequence[int], count: int) -> list[IsLost]:
        leases = [(await self.api[nodes[0]].post("/v3/lease/grant", TTL=TTL_S))["ID"] for _ in range(count)]
        return [asyncio.create_task(self._renew(nodes, lease)).done for lease in leases]

    async def _renew(self, nodes: Sequence[int], lease: str) -> None:
        """Returns when the lease is lost. Like kvd's clients, it leaves a node that fails or is silent."""
        renewed, turn = time.monotonic(), int(lease)
        while (sent := time.monotonic()) < renewed + TTL_S:
            try:
                api = self.api[nodes[turn % len(nodes)]]
                reply = await asyncio.wait_for(api.post("/v3/lease/keepalive", ID=lease), TTL_S / 5)
            except FAILURES:
                reply = {}
            if "result" not in reply:
                turn += 1
                await asyncio.sleep(RETRY_S)
            elif "TTL" in reply["result"]:
                renewed = sent
                await asyncio.sleep(sent + TTL_S / 3 - time.monotonic())
            else:
                return


def endpoints(nodes: Sequence[int]) -> str:
    return ",".join(f"{address(node)}:{CLIENT_PORT}" for node in nodes)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
