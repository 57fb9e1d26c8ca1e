"""tests/bench/overload.py - measures one line of overload.sh, as the first process of new namespaces.

    overload.py LOG_DIRECTORY BOTTLENECK SYSTEM capacity         prints the writes per second of a closed loop
    overload.py LOG_DIRECTORY BOTTLENECK SYSTEM LOAD CAPACITY    prints a line of the table

Exits with status 1 if kvd misses a target, and with 2 if there is no result. The kernel then ends all other processes, and
deletes the network and the data.
"""

import asyncio
import itertools
import logging
import math
import os
import subprocess
import sys
import time
import traceback
from typing import NamedTuple

import links_network as network
import overload_limits as limits
from fleet_cluster import Unmeasured
from links_stores import Etcd, Kvd, Store, endpoints

NODES = tuple(range(1, int(os.environ.get("NODES", 3)) + 1))
SECONDS = float(os.environ.get("SECONDS_EACH", 30))
VALUE_BYTES = int(os.environ.get("VALUE_BYTES", 16384))
KEYS = 200
DEADLINE_S = 5  # The default of kvd's clients.
SETTLE_S = 10  # Queues fill at the start of a load, so its first seconds do not count.
CLOSED_WRITERS = 32
FLIGHT = 64  # Per client of an open loop.
STEADY_LOAD = 0.5
SMALL_BYTES, SMALL_PER_S = 100, 5
LOCKS = 8
RECOVERED_S = 5  # Of writes without a failure.
RECOVERY_WAIT_S = 30

SUCCESS_SHARE_MIN = 0.8
SMALL_SHARE_MIN = 0.9
RECOVERY_MAX_S = 10


class Write(NamedTuple):
    began: float
    ended: float
    is_ok: bool


class Writers:
    """One kvrival. It ends with the namespace at the latest."""

    def __init__(self, store: Store, nodes: str, name: str, value_bytes: int, seconds: float, rate: int | None) -> None:
        # An open loop has enough clients for every write to last until its deadline.
        shape = ["-c", CLOSED_WRITERS] if rate is None else [
            "-R", rate, "-f", FLIGHT, "-c", math.ceil(rate * (DEADLINE_S + 1) / FLIGHT)]
        command = [f"{os.environ['BIN']}/kvrival", type(store).__name__.lower(), "-e", nodes, "-W", "overload", "-S",
                   "-p", f"{name}/", "-k", KEYS, "-v", value_bytes, "-w", 0, "-t", seconds, *shape]
        self._path = f"{store.logs}/{name}.log"
        with open(self._path, "w") as log, open(f"{store.logs}/{name}.err", "w") as errors:
            self._process = subprocess.Popen(list(map(str, command)), stdout=log, stderr=errors)

    def writes(self) -> list[Write]:
        """Those that have completed so far."""
        has_exited = self._process.poll() is not None
        with open(self._path) as log:
            lines = [line.split() for line in log if line.endswith("\n")]
        if has_exited:
            if not lines or "." not in lines[-1][1]:  # The rate in kvrival's result line.
                raise Unmeasured(f"kvrival has failed; see {self._path.removesuffix('log')}err")
            lines.pop()
        times = [(int(line[0]) / 1e9, int(line[1]) / 1e9, line[2]) for line in lines if "." not in line[1]]
        return [Write(began, ended, outcome == "ok" and ended - began <= DEADLINE_S) for began, ended, outcome in times]


async def cluster_start(store: Store, bottleneck: str) -> str:
    """Returns the endpoints for writers: libkv finds kvd's leaders, and etcd's clients get its leader."""
    limit = limits.prepare(bottleneck, store)
    for node in NODES:
        store.start(node)
    await store.until(store.settled_leader, "the leaders are placed")
    leader = await store.settled_leader()
    if leader is None:
        raise Unmeasured("a leader has changed without any load")
    limit()
    return endpoints([leader] if isinstance(store, Etcd) else NODES)


def successes_per_s(writes: list[Write], began: float) -> float:
    return sum(write.is_ok and SETTLE_S <= write.ended - began < SECONDS for write in writes) / (SECONDS - SETTLE_S)


async def capacity_measure(store: Store, nodes: str) -> float:
    began = time.monotonic()
    writers = Writers(store, nodes, "closed", VALUE_BYTES, SECONDS, None)
    await asyncio.sleep(SECONDS)
    capacity = successes_per_s(writers.writes(), began)
    if capacity * STEADY_LOAD < 1:
        raise Unmeasured("the capacity is below 2 writes per second; widen the bottleneck")
    return capacity


async def recovery_measure(writers: list[Writers], ended: float) -> float:
    """Returns the time from `ended` to the start of the last failed write, or infinity if they keep failing."""
    for waited_s in itertools.count(RECOVERED_S):
        await asyncio.sleep(ended + waited_s + DEADLINE_S + 1 - time.monotonic())
        writes = [write for each in writers for write in each.writes() if 0 <= write.began - ended <= waited_s]
        failed_s = max([write.began - ended for write in writes if not write.is_ok], default=0)
        if waited_s - failed_s >= RECOVERED_S and any(write.began - ended > waited_s - 1 for write in writes):
            return failed_s
        if waited_s >= RECOVERY_WAIT_S + RECOVERED_S:
            break
    return math.inf


async def load_measure(store: Store, nodes: str, load: float, capacity: float) -> tuple[list[object], bool]:
    """Returns the cells of the line from the successful writes on, and whether they meet the targets."""
    locks = await store.hold_locks(NODES, LOCKS)
    whole_s = SECONDS + RECOVERY_WAIT_S + RECOVERED_S
    steady_rate = round(capacity * STEADY_LOAD)
    began = time.monotonic()
    small = Writers(store, nodes, "small", SMALL_BYTES, whole_s, SMALL_PER_S)
    large = [Writers(store, nodes, "steady", VALUE_BYTES, whole_s, steady_rate)]
    if load > STEADY_LOAD:
        large.append(Writers(store, nodes, "excess", VALUE_BYTES, SECONDS, round(capacity * load) - steady_rate))
    recovery_s = await recovery_measure([small, large[0]], began + SECONDS)
    store.check_running()

    per_s = successes_per_s([write for writers in large for write in writers.writes()], began)
    small_ok = sum(write.is_ok and SETTLE_S <= write.began - began < SECONDS for write in small.writes())
    small_share = min(small_ok / (SMALL_PER_S * (SECONDS - SETTLE_S)), 1)
    locks_lost = sum(is_lost() for is_lost in locks)
    cells = [f"{per_s:.0f}", f"{100 * per_s / capacity:.0f}", f"{100 * small_share:.0f}", locks_lost,
             f"{recovery_s:.1f}" if recovery_s < math.inf else f"over {RECOVERY_WAIT_S}"]
    return cells, (per_s >= SUCCESS_SHARE_MIN * min(load, 1) * capacity and small_share >= SMALL_SHARE_MIN
                   and locks_lost == 0 and recovery_s <= RECOVERY_MAX_S)


async def run(logs: str, bottleneck: str, system: str, load: str, capacity: str = "") -> int:
    network.create(NODES, has_offload=bottleneck in ("disk", "cpu"))
    store = (Etcd if system == "etcd" else Kvd)(NODES, False, logs)
    nodes = await cluster_start(store, bottleneck)
    if load == "capacity":
        print(f"{await capacity_measure(store, nodes):.0f}", flush=True)
        return 0
    cells, is_met = await load_measure(store, nodes, float(load), float(capacity))
    line = [bottleneck, system, capacity, load, *cells, "met" if is_met else "MISSED"]
    print("|", " | ".join(map(str, line)), "|", flush=True)
    return 0 if is_met or system == "etcd" else 1


def main() -> int:
    if os.getpid() != 1:
        print("overload.py changes the network, and needs its own namespaces; run overload.sh", file=sys.stderr)
        return 2
    logging.basicConfig(filename=f"{sys.argv[1]}/clients.log", format="%(asctime)s %(message)s")
    try:
        # Unlike asyncio.run(), this does not wait for the clients to release their locks.
        return asyncio.new_event_loop().run_until_complete(run(*sys.argv[1:]))
    except Unmeasured as error:
        print(f"overload: {' '.join(sys.argv[2:5])}: {error}", file=sys.stderr)
    except Exception:
        traceback.print_exc()
    return 2


if __name__ == "__main__":
    os._exit(main())
