"""Ages the cluster of scripts/cluster.sh, and compares its costs at the middle and the end.

    ageing.py CYCLES CYCLE_SECONDS [leak]

Each cycle restarts node 1 with SIGKILL or node 2 with SIGTERM, and then sends the same
requests with names that were never used before. Node 3 runs throughout, so that a leak can
show in its memory. With `leak`, jobs are large and never deleted. Prints a table and "ok" or "not ok" lines.

CPU time per request varies by half with the machine's other work. It is therefore divided by that of
a control cluster in $CONTROL_DIR, which is new in each cycle and gets the same requests.
"""
import collections
import contextlib
import http.client
import itertools
import os
import re
import statistics
import subprocess
import sys
import time
from pathlib import Path

import rpc

ROUNDS_PER_SECOND = 6
BATCH = 10  # Keys, sessions and locks per round.
# A group remembers the tokens of 10,000 locks, and then one token for each slot of locks. These two
# numbers let both tables reach their limits before the middle of the run.
WRITES_PER_LOCK = 4
LOCK_SLOTS = 256
VALUE = b"v" * 256
TTL_MS = 2000
IDEM_TTL_MS = 20_000
CLUSTER = Path(os.environ["CLUSTER_DIR"])
CONTROL = Path(os.environ["CONTROL_DIR"])
CONTROL_PORT_BASE = int(os.environ["PORT_BASE"]) + 50
NODES = (1, 2, 3)

# By the first word of a measure: its unit, and by which factor and amount it may grow.
Limit = collections.namedtuple("Limit", "unit factor slack")
LIMITS = {"cpu": Limit("% of a new cluster's", 1.3, 0), "memory": Limit("MB", 1.1, 2),
          "files": Limit("MB", 1.2, 1), "pages": Limit("MB", 1.1, 1)}


class Client:
    """Pipelines requests through one node, and counts them."""

    def __init__(self, endpoint, counts):
        self.conn = rpc.Conn(int(endpoint.rsplit(":", 1)[1]))
        self.counts = counts

    def many(self, calls):
        """Returns each call's result, or None if it has failed, as it may while leaders move."""
        ids = [self.conn.send(method, params) for method, *params in calls]
        replies = {}
        while len(replies) < len(ids):
            message = self.conn.receive()
            if message[0] == 1:
                replies[message[1]] = message
            else:
                self.counts["events"] += 1
        for (method, *_), number in zip(calls, ids):
            error = replies[number][2]
            self.counts["requests"] += 1
            if error is not None:
                self.counts["failures"] += 1
                self.counts[f"{method}: {rpc.text(error).split()[0]}"] += 1
        return [replies[number][3] for number in ids]


def churn_keys(client, names, leaks):
    """A queue, and keys that expire."""
    job = VALUE * 80 if leaks else VALUE
    client.many([("kv.put", f"{{jobs}}{name}", job) for name in names])
    client.many([("kv.range", "{jobs}", None, {"prefix": True, "limit": 1})] * 2)
    if not leaks:
        client.many([("kv.del", f"{{jobs}}{name}") for name in names])
    client.many([("kv.put", f"cache/{name}", VALUE, {"ttl_ms": TTL_MS}) for name in names])
    client.many([("kv.get", f"cache/{name}") for name in names])


def churn_sessions(client, names):
    """Each session and idempotency key is used once."""
    hello = client.many([("hello",)])[0]
    stamp = hello[b"time"]
    client.many([("kv.incr", f"count/{int(name) % 1000}", 1, {"session": int(name), "seq": 1, "stamp": stamp})
                 for name in names])
    client.many([("kv.put", f"paid/{int(name) % 1000}", VALUE, {"idem": name, "idem_ttl_ms": IDEM_TTL_MS})
                 for name in names])


def churn_locks(client, names):
    """Each lock guards a few writes. Half of the locks are released, and the others expire."""
    options = {"owner": "ageing", "ttl_ms": TTL_MS, "attempt": time.time_ns() // 1000}
    locks = [f"order/{{{int(name) % LOCK_SLOTS}}}/{name}" for name in names]
    grants = client.many([("lock.acquire", lock, options) for lock in locks])
    held = [(lock, grant[b"token"]) for lock, grant in zip(locks, grants) if grant and grant[b"acquired"]]
    client.many([("kv.put", f"stock/{(token + offset) % 1000}", VALUE, {"fence": [lock, token]})
                 for lock, token in held for offset in range(WRITES_PER_LOCK)])
    client.many([("lock.release", lock, token) for lock, token in held[::2]])


def round_run(endpoint, client, names, leaks):
    """Its watches belong to a connection that ends without closing all of them."""
    watcher = Client(endpoint, client.counts)
    watches = watcher.many([("kv.watch", f"cache/{names[0]}"), ("kv.watch", "{jobs}", {"prefix": True})])
    churn_keys(client, names, leaks)
    churn_sessions(client, names)
    churn_locks(client, names)
    if watches[0]:
        watcher.many([("kv.unwatch", watches[0][b"watch"])])
    watcher.conn.close()


def process_file(cluster, node, name):
    return Path("/proc", (cluster / f"n{node}/pid").read_text().strip(), name).read_text()


def cpu_seconds(cluster):
    """User and system time of all nodes."""
    fields = [process_file(cluster, node, "stat").rsplit(") ", 1)[1].split() for node in NODES]
    return sum(int(f[11]) + int(f[12]) for f in fields) / os.sysconf("SC_CLK_TCK")


def directory_megabytes(directory):
    total = 0
    for path in directory.rglob("*"):
        try:
            total += path.stat().st_size
        except FileNotFoundError:
            pass  # The node has just deleted it.
    return total / 1e6


def state_megabytes(node):
    """The pages in use, which tell stored rows apart from the file's free space."""
    port = int(os.environ["PORT_BASE"]) + 10 * node + 2
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=90)) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    return int(re.search(r'^kvd_store_used_bytes{env="state"} (\d+)', metrics, re.M)[1]) / 1e6


def sizes_sample(samples):
    samples["pages of the state"].append(statistics.mean(map(state_megabytes, NODES)))
    for node in NODES:
        status = dict(line.split(":", 1) for line in process_file(CLUSTER, node, "status").splitlines())
        samples[f"memory of node {node}"].append(int(status["RssAnon"].split()[0]) * 1024 / 1e6)
    for part in ("log", "state", "history", "snap"):
        sizes = [directory_megabytes(CLUSTER / f"n{node}/data/{part}") for node in NODES]
        samples[f"files in {part}/"].append(statistics.mean(sizes))


def restart(cycle):
    node = str(1 + cycle % 2)
    for words in (["kill" if node == "1" else "stop", node], ["start", node], ["wait"]):
        subprocess.run(["scripts/cluster.sh", *words], check=True, stdout=subprocess.DEVNULL)


def control_renew():
    environment = dict(os.environ, CLUSTER_DIR=str(CONTROL), PORT_BASE=str(CONTROL_PORT_BASE))
    for command in ("wipe", "up"):
        subprocess.run(["scripts/cluster.sh", command], env=environment, check=True, stdout=subprocess.DEVNULL)


class Load:
    """The clients of one cluster in one cycle."""

    def __init__(self, cluster, counts):
        self.cluster, self.counts = cluster, counts
        self.endpoints = (cluster / "endpoints").read_text().strip().split(",")
        self.clients = [Client(endpoint, counts) for endpoint in self.endpoints]
        self.cpu_before, self.requests_before = cpu_seconds(cluster), counts["requests"]

    def send(self, number, names, leaks):
        at = number % len(self.clients)
        round_run(self.endpoints[at], self.clients[at], names, leaks)

    def finish(self):
        """Returns the CPU time per request, in microseconds."""
        for client in self.clients:
            client.conn.close()
        return (cpu_seconds(self.cluster) - self.cpu_before) * 1e6 / (self.counts["requests"] - self.requests_before)


def cycle_run(seconds, names, counts, leaks):
    """Returns the cycle's mean of each measure. A slow machine takes longer for the same requests."""
    aged, control = Load(CLUSTER, counts), Load(CONTROL, collections.Counter())
    samples = collections.defaultdict(list)
    began = time.monotonic()
    for number in range(seconds * ROUNDS_PER_SECOND):
        batch = list(itertools.islice(names, BATCH))
        # Neither cluster is always the one that wakes an idle processor.
        for load in (aged, control) if number % 2 else (control, aged):
            load.send(number, batch, leaks)
        if number % ROUNDS_PER_SECOND == 0:
            sizes_sample(samples)
        time.sleep(max(0, began + (number + 1) / ROUNDS_PER_SECOND - time.monotonic()))
    aged_us, control_us = aged.finish(), control.finish()
    print(f"{counts['requests']} requests so far; {aged_us:.0f} us each, and {control_us:.0f} us in a new cluster", flush=True)
    samples["cpu per request"].append(100 * aged_us / control_us)
    return {measure: statistics.mean(values) for measure, values in samples.items()}


def check(holds, sentence):
    print("ok" if holds else "not ok", sentence)


def compare(cycles):
    """Each window has an even number of cycles, so that it has both kinds of restart equally often."""
    width = max(2, len(cycles) // 10 * 2)
    first = (len(cycles) - width) // 2
    for measure in sorted(cycles[0]):
        limit = LIMITS[measure.split()[0]]
        middle = statistics.mean(cycle[measure] for cycle in cycles[first:first + width])
        end = statistics.mean(cycle[measure] for cycle in cycles[-width:])
        print(f"{measure:18}", *(f"{cycle[measure]:5.1f}" for cycle in cycles))
        check(end <= middle * limit.factor + limit.slack,
              f"{measure}: {middle:.1f} {limit.unit} at the middle, {end:.1f} {limit.unit} at the end")


def main(cycles_count, seconds, *words):
    names = (f"{number:012}" for number in itertools.count(1))
    counts = collections.Counter()
    cycles = []
    for cycle in range(int(cycles_count)):
        control_renew()
        restart(cycle)
        cycles.append(cycle_run(int(seconds), names, counts, "leak" in words))
    compare(cycles)
    print(dict(counts))
    check(counts["failures"] * 100 <= counts["requests"] and counts["events"] > 0,
          f"{counts['failures']} of {counts['requests']} requests failed, and watches got {counts['events']} events")


if __name__ == "__main__":
    main(*sys.argv[1:])
