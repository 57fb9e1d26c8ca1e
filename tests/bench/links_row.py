"""tests/bench/links_row.py - measures one row of links.py, as the first process of new namespaces.

    links_row.py ROW LOG_DIRECTORY

Prints a line of the table. Exits with status 1 if kvd misses the target, and with 2 if there is no result. The kernel then
ends all other processes of the row, and deletes its network and its data.
"""

import asyncio
import collections
import itertools
import logging
import os
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Coroutine
from typing import Any

import links_network as network
from fleet_cluster import Unmeasured, cpu_s
from links import Row
from links_load import KINDS, Load, Sample
from links_stores import Etcd, Kvd, Store

SECONDS = float(os.environ.get("SECONDS_EACH", 25))
GRACE_S = 10
WARMUP_S = 2
LATE_SHARE_MAX = 0.01
LOCKS = 24
GROUPS = 8
CLUSTER_SIZE = int(os.environ.get("CLUSTER_SIZE", 3))
MISSED_VALUE = "m" * 100000
SNAPSHOT_MB = 160  # More than the default of --log-bytes.
BUSY_LOOPS = 4
FLAP_PAUSE_S = 7  # Long enough for leaders to return.


class Trial:
    def __init__(self, row: Row, store: Store) -> None:
        self.row, self.store = row, store
        self.faulty = int(os.environ.get("FAULTY", 1))  # prepare() replaces it with the leader.
        self._background: list[asyncio.Task[None]] = []

    def paths(self) -> list[network.Path]:
        faulty = self.faulty
        every = [(source, target) for source, target in itertools.permutations(self.store.nodes, 2)]
        other = next(node for node in self.store.nodes if node != faulty)
        return {"oneway": [(faulty, other)],
                "link": [(faulty, other), (other, faulty)],
                "out": [path for path in every if path[0] == faulty],
                "in": [path for path in every if path[1] == faulty],
                "node": [path for path in every if faulty in path],
                "all": every}[self.row.place]

    def healthy_nodes(self) -> list[int]:
        """Both ends of a faulty link are healthy nodes."""
        spares_all = self.row.place in ("oneway", "link", "all") and not self.row.restarts
        return [node for node in self.store.nodes if spares_all or node != self.faulty]

    async def prepare(self) -> None:
        row, store = self.row, self.store
        if row.fault == "regions":
            network.delay(self.paths(), row.amount / 2)
        for node in store.nodes:
            store.start(node)
        await store.until(self._choose_faulty, "the leaders are placed")
        if row.restarts:
            await store.stop(self.faulty)
            # A catch-up lasts longer than the row.
            await self._write_to_one_group(SNAPSHOT_MB if row.fault == "snapshot" else row.amount * SECONDS / 4)

    async def _choose_faulty(self) -> bool:
        leader = await self.store.settled_leader()
        self.faulty = leader or self.faulty
        return leader is not None

    async def _write_to_one_group(self, megabytes: float) -> None:
        store, nodes = self.store, self.healthy_nodes()
        for i in range(int(megabytes * 1e6 / len(MISSED_VALUE))):
            await store.until(lambda: store.put(nodes[0], f"{{missed}}{i}", MISSED_VALUE), "a put succeeds")

    async def inject(self) -> None:
        row, paths = self.row, self.paths()
        match row.fault:
            case "cut":
                await asyncio.to_thread(network.drop, paths)
            case "loss":
                await asyncio.to_thread(network.drop, paths, f"numgen random mod 100 < {row.amount}")
            case "mtu":
                await asyncio.to_thread(network.drop, paths, f"meta length > {row.amount}")
            case "delay":
                await asyncio.to_thread(network.delay, paths, row.amount / 2)
            case "narrow" | "catchup" | "snapshot" | "overload" | "hotkey" if row.amount:
                await asyncio.to_thread(network.limit, paths, row.amount)
            case "flap":
                self._run_beside(self._flap())
            case "pauses":
                self._run_beside(self._pause())
            case "starved":
                self._starve()
        if row.restarts:
            self.store.start(self.faulty)
        if row.saturates:
            self._run_beside(self._overload())

    def _run_beside(self, work: Coroutine[Any, Any, None]) -> None:
        self._background.append(asyncio.create_task(work))

    def end_background(self) -> None:
        """Raises the error of a task that has failed."""
        for task in self._background:
            if task.done():
                task.result()
            task.cancel()

    async def _flap(self) -> None:
        while True:
            await asyncio.to_thread(network.drop, self.paths())
            await asyncio.sleep(self.row.amount)
            await asyncio.to_thread(network.drop, [])
            await asyncio.sleep(FLAP_PAUSE_S)

    async def _pause(self) -> None:
        """Like a container that has used up its CPU quota."""
        process = self.store.processes[self.faulty]
        while True:
            process.send_signal(signal.SIGSTOP)
            try:
                await asyncio.sleep(self.row.amount / 1000)
            finally:
                process.send_signal(signal.SIGCONT)
            await asyncio.sleep(0.1)

    def _starve(self) -> None:
        """The node shares one processor with busy loops, at the lowest priority."""
        processor = {max(os.sched_getaffinity(0))}
        for _ in range(BUSY_LOOPS):
            os.sched_setaffinity(subprocess.Popen(["sh", "-c", "while :; do :; done"]).pid, processor)
        for thread in map(int, os.listdir(f"/proc/{self.store.processes[self.faulty].pid}/task")):
            os.sched_setaffinity(thread, processor)
            os.setpriority(os.PRIO_PROCESS, thread, 19)

    async def _overload(self) -> None:
        assert isinstance(self.store, Kvd)
        shape = ["--flight", 4, "--bytes", 10000] if self.row.amount else ["--flight", 16]
        keys = 1 if self.row.fault == "hotkey" else 10000
        command = self.store.kvctl("bench", *shape, "--keys", keys, "--warmup", "0s", "--duration", f"{SECONDS:.0f}s")
        with open(f"{self.store.logs}/bench.log", "w") as log:
            bench = await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)
        if await bench.wait() != 0:
            raise Unmeasured(f"kvctl bench has failed; see {log.name}")


async def measure_idle(store: Store) -> str:
    pids = [process.pid for process in store.processes.values()]
    await asyncio.sleep(GRACE_S)
    used_s, sent = cpu_s(pids), network.sent_bytes()
    await asyncio.sleep(SECONDS)
    used_s, sent = cpu_s(pids) - used_s, network.sent_bytes() - sent
    return f"{1000 * used_s / SECONDS:.2f} ms of CPU time and {sent / SECONDS:,.0f} bytes per second"


def late_share(samples: list[Sample], kind: str, since: float) -> float:
    judged = [sample.is_late for sample in samples if sample.kind == kind and sample.began >= since]
    return sum(judged) / len(judged)


def is_target_met(row: Row, shares: list[float], locks_lost: int, events: collections.Counter[str]) -> bool:
    if not row.is_harmless:
        return max(shares) <= LATE_SHARE_MAX and locks_lost == 0
    changes_max = 0
    if row.saturates and events["saturations"]:
        changes_max = min(events["transfers"], GROUPS - GROUPS // CLUSTER_SIZE)
    return (events["impairments"] == 0 and events["tunnels"] == 0
            and (row.moves_leaders or events["leader changes"] <= changes_max))


def log_late(path: str, late: list[Sample], injected: float) -> None:
    with open(path, "w") as log:
        print(f"fault at {time.strftime('%T', time.gmtime(time.time() - time.monotonic() + injected))} UTC", file=log)
        for sample in sorted(late, key=lambda sample: sample.began):
            print(f"at={sample.began - injected:.2f} kind={sample.kind} node={sample.node} took={sample.took_s:.2f}",
                  sample.error, file=log)


async def measure(trial: Trial) -> tuple[list[object], bool]:
    """Returns the cells of the row, and whether it meets the target."""
    row, store = trial.row, trial.store
    load = Load(store, trial.healthy_nodes())
    locks = await store.hold_locks(trial.healthy_nodes(), LOCKS)
    await load.start(has_bulk=row.fault == "narrow")
    await asyncio.sleep(WARMUP_S)
    before = await store.events()
    await trial.inject()
    injected = time.monotonic()
    await asyncio.sleep(SECONDS)
    await load.stop()
    locks_lost = sum(is_lost() for is_lost in locks)
    trial.end_background()
    store.check_running()
    events = await store.events()
    # Impairments and tunnels count from the start, because distant regions are distant from the start.
    for name in ("leader changes", "transfers"):
        events[name] -= before[name]
    if row.fault == "snapshot" and not events["snapshots"]:
        raise Unmeasured("no snapshot was installed; raise SECONDS_EACH")

    late = [sample for sample in load.samples if sample.is_late]
    log_late(f"{store.logs}/late.log", late, injected)
    shares = [late_share(load.samples, kind, injected + GRACE_S) for kind in KINDS]
    last_late_s = max([sample.began - injected for sample in late if sample.kind in KINDS] + [0])
    last_late_s = min(last_late_s, SECONDS)  # Locks are still released after the end.
    cells = [*(f"{100 * share:.1f}" for share in shares), locks_lost, f"{last_late_s:.1f}",
             events["leader changes"], events["tunnels"], events["impairments"]]
    return cells, is_target_met(row, shares, locks_lost, events)


async def run(row: Row, logs: str) -> int:
    nodes = range(1, CLUSTER_SIZE + 1)
    network.create(nodes, has_offload=row.fault == "snapshot" or row.name == "overload-all")
    system = Etcd if os.environ.get("SYSTEM") == "etcd" else Kvd
    trial = Trial(row, system(nodes, os.environ.get("TLS") == "1", logs))
    await trial.prepare()
    if row.fault == "idle":
        print(f"| {row.name} | {await measure_idle(trial.store)} |", flush=True)
        return 0
    cells, is_met = await measure(trial)
    print("|", " | ".join(map(str, [row.name, *cells, "met" if is_met else "MISSED"])), "|", flush=True)
    return 0 if is_met or system is Etcd else 1


def main() -> int:
    name, logs = sys.argv[1:]
    if os.getpid() != 1:
        print("links_row.py changes the network, and needs its own namespaces; run links.sh", file=sys.stderr)
        return 2
    logging.basicConfig(filename=f"{logs}/clients.log", format="%(asctime)s %(message)s")
    try:
        # Unlike asyncio.run(), this does not wait for the clients to release their locks.
        return asyncio.new_event_loop().run_until_complete(run(Row.parse(name), logs))
    except Unmeasured as error:
        print(f"links: {name}: {error}", file=sys.stderr)
    except Exception:
        traceback.print_exc()
    return 2


if __name__ == "__main__":
    os._exit(main())
