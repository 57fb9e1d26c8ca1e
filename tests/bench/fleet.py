"""tests/bench/fleet.py ROW DIRECTORY FIRST_PORT - measures one row for fleet.sh.

fleet.sh documents the environment and the exit status, and README.md the rows.
"""

import asyncio
import base64
import http.client
import json
import logging
import os
import signal
import statistics
import subprocess
import sys
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NoReturn

import kvd.aio
import msgpack
from rpc import Conn, groups

from fleet_cluster import PATIENCE_S, PORTS_PER_NODE, Cluster, Unmeasured, children, kill, spawn, until, written_bytes
from fleet_watchers import Pollers, receivers_count, watches_open

ROW, DIRECTORY, FIRST_PORT = sys.argv[1], sys.argv[2], int(sys.argv[3])
VALUE = "v" * 100
verdicts: list[bool] = []
tasks: list["asyncio.Task[object]"] = []  # The event loop does not keep them alive.


def setting(name: str, default: int) -> int:
    return int(os.environ.get(name) or default)


def report(measurement: str, result: str, target: str = "", is_met: bool = True) -> None:
    verdicts.append(is_met)
    verdict = "" if not target else "met" if is_met else "MISSED"
    print(f"| {ROW} | {measurement} | {result} | {target} | {verdict} |", flush=True)


def start(count: int) -> Cluster:
    return Cluster(DIRECTORY, FIRST_PORT, count)


def start_pair(larger_count: int, *flags: str) -> tuple[Cluster, Cluster]:
    """Starts a cluster of three nodes and a larger one."""
    three = Cluster(f"{DIRECTORY}/three", FIRST_PORT, 3, *flags)
    larger = Cluster(f"{DIRECTORY}/larger", FIRST_PORT + 3 * PORTS_PER_NODE, larger_count, *flags)
    return three, larger


def fill(cluster: Cluster, prefix: str, count: int) -> None:
    conn = Conn(cluster.ports[0])
    for first in range(0, count, 1000):
        keys = [f"{prefix}{k:06}" for k in range(first, min(first + 1000, count))]
        while keys:  # A leadership transfer can fail a put.
            conn.send_raw(b"".join(msgpack.packb([0, i, "kv.put", [key, VALUE]]) for i, key in enumerate(keys)))
            keys = [keys[reply[1]] for reply in [conn.receive() for _ in keys] if reply[2] is not None]
    conn.close()


async def paced(per_s: int, seconds: int) -> AsyncIterator[int]:
    """Yields consecutive numbers at this rate."""
    begin = time.monotonic()
    for n in range(per_s * seconds):
        yield n
        await asyncio.sleep(begin + (n + 1) / per_s - time.monotonic())
    if (took_s := time.monotonic() - begin) > 1.1 * seconds + 5:
        report("Puts per second of the load", f"{per_s * seconds / took_s:.1f}", f"{per_s}", False)


# ---- caches ----


async def cache_bytes() -> None:
    changes, sent = 20, 'kvd_client_bytes_total{direction="out"}'
    cluster = await start(3).ready()
    kv = cluster.client()
    for count in map(int, os.environ.get("KEYS", "1000 9900 100000").split()):
        prefix = f"price{count}/"
        key = f"{prefix}{0:06}"
        fill(cluster, prefix, count)
        before = cluster.metric(sent)
        for _ in range(changes):
            await kv.put(key, VALUE)
        writer_bytes = cluster.metric(sent) - before
        async with cluster.client().follow(prefix) as versions:
            await versions.next(PATIENCE_S)
            before = cluster.metric(sent)
            for n in range(changes):
                await kv.put(key, value := f"{n:0100}")
                version = await versions.next(PATIENCE_S)
                if version[key] != value or len(version) != count:
                    raise Unmeasured("the cache has a wrong version")
            each = (cluster.metric(sent) - before - writer_bytes) / changes
        report(f"Bytes to a cache for one changed key among {count:,}", f"{each:,.0f}", "below 2,000", each < 2000)


async def cache_entries() -> None:
    caches, keys, writers, puts = 20, 100, 3, 300
    cluster = await start(3).ready()
    latest: dict[int, dict[str, str]] = {}

    async def follow(cache: int) -> None:
        async for latest[cache] in cluster.client().follow("flag/"):
            pass

    async def write(writer: int) -> None:
        kv = cluster.client()
        for n in range(writer, writers * puts, writers):
            await kv.put(f"flag/{n % keys:06}", str(n))

    fill(cluster, "flag/", keys)
    tasks.extend(asyncio.create_task(follow(cache)) for cache in range(caches))
    await until(lambda: len(latest) == caches, "the caches have started")
    before = cluster.log_entries()
    await asyncio.gather(*map(write, range(writers)))
    final = {item.key: item.value async for item in cluster.client().range("flag/")}
    await until(lambda: all(version == final for version in latest.values()), "the caches are current")
    each = (cluster.log_entries() - before) / (writers * puts)
    report(f"Log entries per put beside {caches} caches", f"{each:.2f}", "at most 1.1", each <= 1.1)


async def idle_caches() -> None:
    count, seconds = setting("CLIENTS", 1000), setting("SECONDS_EACH", 12)
    cluster = await start(3).settled()
    fill(cluster, "flag/", 10)
    caches = [cluster.client().follow("flag/") for _ in range(count)]

    async def follow(i: int) -> None:
        await asyncio.sleep(6 * i / count)  # Caches that start together would share more snapshots.
        async for _ in caches[i]:
            pass

    tasks.extend(asyncio.create_task(follow(i)) for i in range(count))
    await until(lambda: all(cache.age < PATIENCE_S for cache in caches), "the caches have started")
    snapshots, cpu_s, oldest = cluster.metric("kvd_watch_snapshots_total"), cluster.cpu_s(), 0.0
    async for _ in paced(2, seconds):
        oldest = max(oldest, *(cache.age for cache in caches))
    snapshots, cpu_s = cluster.metric("kvd_watch_snapshots_total") - snapshots, cluster.cpu_s() - cpu_s
    report("Snapshots per second, and cores used, of all nodes", f"{snapshots / seconds:.1f} and {cpu_s / seconds:.3f}")
    report(f"Highest age of {count:,} idle caches", f"{oldest:.1f} s", "below 10 s", oldest < 10)


async def bank() -> None:
    caches, seconds, per_s = setting("CLIENTS", 1000), setting("SECONDS_EACH", 12), 100
    cluster = await start(6).settled()

    def result_of(process: "subprocess.Popen[str]") -> list[float]:
        output = process.communicate(timeout=seconds + PATIENCE_S)[0]
        if process.returncode != 0:
            raise Unmeasured("kvbank failed")
        return [float(word) for word in output.split()]

    def write(condition: str) -> float:
        rate, p50, p99 = result_of(spawn("kvbank", cluster.endpoints, "write", per_s, seconds, stdout=subprocess.PIPE))
        report(f"Transactions {condition}: p50 and p99", f"{p50:.1f} and {p99:.1f} ms, at {rate:.0f} per second")
        return per_s * seconds / rate

    write("without caches")
    fleet = spawn("kvbank", cluster.endpoints, "follow", caches, stdout=subprocess.PIPE)
    if fleet.stdout is None or fleet.stdout.readline() != "ready\n":
        raise Unmeasured("the caches did not start")
    snapshots, cpu_s = cluster.metric("kvd_watch_snapshots_total"), cluster.cpu_s()
    took_s = write(f"beside {caches:,} caches on six nodes")
    versions, mixed, p50, p99 = result_of(fleet)
    snapshots, cpu_s = cluster.metric("kvd_watch_snapshots_total") - snapshots, cluster.cpu_s() - cpu_s
    report("Versions per second and cache", f"{versions / caches / took_s:.1f}")
    report("Lag of a version: p50 and p99", f"{p50:,.0f} and {p99:,.0f} ms")
    report("Snapshots per second, and cores used, of all nodes", f"{snapshots / took_s:.1f} and {cpu_s / took_s:.2f}")
    serving = sum(marks > 0 for marks in cluster.metrics("kvd_watch_marks_total"))
    report("Nodes that serve the caches", f"{serving}", "more than one", serving > 1)
    report("Mixed versions", f"{mixed:,.0f} of {versions:,.0f}", "none", mixed == 0 and versions >= caches)


# ---- watchers ----


async def event_cpu() -> None:
    count, changes, idle_s = setting("CLIENTS", 1000), 10, 0.5
    clusters = [await cluster.settled() for cluster in start_pair(6)]
    clients = [cluster.client() for cluster in clusters]
    pollers = [Pollers(cluster.ports, count, "cfg/", (await kv.call("kv.range", {"prefix": "cfg/"}))["token"])
               for cluster, kv in zip(clusters, clients)]

    async def measure(i: int, name: str) -> float:
        """Returns microseconds per event. The pause lets the nodes open the last polls."""
        before, begin = clusters[i].cpu_s(), time.monotonic()
        for n in range(changes):
            await clients[i].put(key := f"cfg/{name}/{n}", VALUE)
            pollers[i].receive(key)
        await asyncio.sleep(idle_s / 2)
        after, end = clusters[i].cpu_s(), time.monotonic()
        await asyncio.sleep(idle_s)
        idle_share = (clusters[i].cpu_s() - after) / (time.monotonic() - end)
        return (after - before - idle_share * (end - begin)) * 1e6 / changes / count

    for i in 0, 1:
        await measure(i, "warm-up")
    rounds = [(await measure(0, str(n)), await measure(1, str(n))) for n in range(setting("ROUNDS", 5))]
    ratios = [six / three for three, six in rounds]
    ratio, (three_us, six_us) = statistics.median(ratios), map(statistics.median, zip(*rounds))
    report(f"CPU time per event to {count:,} pollers, six nodes ÷ three",
           f"{ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f}); {six_us:.0f} and {three_us:.0f} µs",
           "at most 1.5", ratio <= 1.5)


async def watchers() -> None:
    served = []
    for cluster in start_pair(4, "--groups", "64", "--memory-bytes", "32M"):
        await cluster.ready()
        writer = Conn(cluster.ports[0])  # The watchers may take all other connections.
        writer.call("kv.put", "other", VALUE)
        watches, nodes, most = [], len(cluster.ports), setting("WATCHERS", 16384)
        for i, port in enumerate(cluster.ports):
            opened, refusal = watches_open(port, "cfg/", (most + i) // nodes)
            watches += opened
        writer.call("kv.put", "cfg/changed", VALUE)
        served.append(receivers_count(watches, "cfg/changed"))
        report(f"Prefix watchers on {nodes} nodes that get an event",
               f"{served[-1]:,} of {len(watches):,}; refusal: {refusal or 'none'}", "all", served[-1] == len(watches) > 0)
        kill(cluster.nodes)
        for sock in watches:
            sock.close()
    ratio = served[1] / max(served[0], 1)
    report("Prefix watchers with 64 groups in 32M, four nodes ÷ three", f"{ratio:.2f}", "at least 1", ratio >= 1)


# ---- the log, the disk and the network ----


async def waiters() -> None:
    count, seconds = setting("CLIENTS", 1000), setting("SECONDS_EACH", 12)
    cluster = await start(3).settled()
    observer = Conn(cluster.ports[0])

    def waiting_count() -> int:
        return int(observer.call("lock.info", "job")[b"waiting"])

    async def wait() -> None:
        await kvd.aio.Client(cluster.endpoints).lock("job")

    held = await cluster.client().lock("job", ttl=60)
    logging.disable(logging.WARNING)  # Each client would report each retry.
    while len(tasks) < count:
        tasks.extend([asyncio.create_task(wait()) for _ in range(min(25, count - len(tasks)))])
        await until(lambda: waiting_count() == len(tasks), "the clients wait", 0.075)
    await asyncio.sleep(1)  # For the slowest follower.
    before = cluster.log_entries()
    await asyncio.sleep(seconds)
    entries = cluster.log_entries() - before
    if waiting_count() != count or held.lost.is_set() or any(task.done() for task in tasks):
        raise Unmeasured("a client has left the queue, or the lock was lost")
    report(f"Log entries per second of {count:,} idle lock waiters", f"{entries / seconds:.1f}", "none", entries == 0)


async def receipts() -> None:
    per_s, age_s, seconds = 50, setting("AGE_S", 600), setting("SLOW_S", 150)
    cluster = await start(3).settled()
    kv = cluster.client()  # It sends an idempotency key with every write.
    before = 0.0
    async for n in paced(per_s, age_s + seconds):
        if n == per_s * age_s:
            before = cluster.log_entries()
        await kv.put(f"key/{n % 1000}", VALUE)
    each = (cluster.log_entries() - before) / (per_s * seconds)
    report(f"Log entries per put at {per_s} puts/s with idempotency keys, after {age_s} s", f"{each:.3f}",
           "at most 1.05", each <= 1.05)


async def disk() -> None:
    seconds, value = setting("SLOW_S", 150), "v" * 256
    warmup_s = seconds // 5  # The nodes allocate their files, and each group begins its checkpoints.
    cluster = await start(3).settled()
    kv, etcd = cluster.client(), http.client.HTTPConnection(os.environ["ETCD_ENDPOINT"], timeout=PATIENCE_S)
    systems = [[node.pid for node in cluster.nodes], [int(pid) for pid in os.environ["ETCD_PIDS"].split()]]
    before: list[int] = []
    async for n in paced(1, warmup_s + seconds):
        if n == warmup_s:
            before = [written_bytes(pids) for pids in systems]
        await kv.put(key := f"key/{n * 7919 % 100000}", value)
        fields = {"key": key, "value": value}
        etcd.request("POST", "/v3/kv/put", json.dumps({k: base64.b64encode(v.encode()).decode() for k, v in fields.items()}))
        if b'"revision"' not in (reply := etcd.getresponse().read()):
            raise Unmeasured(f"a put to etcd failed: {reply!r}")
    ours, theirs = ((written_bytes(pids) - old) / len(pids) / seconds for pids, old in zip(systems, before))
    if min(ours, theirs) < len(value):
        raise Unmeasured("the kernel counted no writes; set TMPDIR to a directory on a disk")
    report("Disk bytes per put and node at 1 put/s", f"{ours:,.0f}", f"below etcd's {theirs:,.0f}", ours < theirs)


async def frames() -> None:
    gets, idle_s = 2000, 2
    cluster = await start(3).settled()
    group = (await cluster.client().call("kv.put", {"key": "key", "value": VALUE}))["at"]["group"]
    endpoints = cluster.endpoints.split(",")
    leader = next(g["leader"] for g in groups(endpoints[0]) if g["id"] == group)
    follower = kvd.aio.Client(endpoints[leader % len(endpoints)])

    def sample() -> tuple[float, float]:
        return cluster.metric('kvd_peer_frames_total{direction="out"}'), time.monotonic()

    await follower.get("key")
    before, begin = sample()
    for _ in range(gets):
        if await follower.get("key", level="linearizable") != VALUE:
            raise Unmeasured("a get returned a wrong value")
    after, end = sample()
    await asyncio.sleep(idle_s)
    later, idle_end = sample()
    each = round((after - before - (later - after) / (idle_end - end) * (end - begin)) / gets, 1)
    report("Frames per linearizable get through a follower", f"{each:.1f}", "at most 2", each <= 2)


ROWS: dict[str, Callable[[], Awaitable[None]]] = {
    "cache-bytes": cache_bytes, "cache-entries": cache_entries, "event-cpu": event_cpu, "watchers": watchers,
    "waiters": waiters, "receipts": receipts, "disk": disk, "frames": frames, "bank": bank, "idle-caches": idle_caches,
}


def finish(status: int) -> NoReturn:
    """Exits at once. Clients would otherwise try to release their locks."""
    kill(children)
    os._exit(status)


async def main() -> None:
    try:
        await ROWS[ROW]()
    except Exception as error:
        if not isinstance(error, Unmeasured):
            traceback.print_exc()
        print(f"fleet: {ROW}: {error}", file=sys.stderr, flush=True)
        finish(2)
    finish(0 if all(verdicts) else 1)


for ending in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
    signal.signal(ending, lambda *_: finish(2))
asyncio.run(main())
