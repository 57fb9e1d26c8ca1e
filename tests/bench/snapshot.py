#!/usr/bin/python3
"""tests/bench/snapshot.py - snapshot ranges and plain ranges of eight keys, side by side.

    PYTHONPATH=client/python tests/bench/snapshot.py [READS]

Uses the cluster of $KVCTL_ENDPOINTS, and the prefix bench-snapshot/. The two kinds of read
alternate, first alone and then beside a process that rewrites all keys in one transaction
after another. Exit status 1 if a read mixed two versions.
"""
import itertools
import multiprocessing
import statistics
import sys
import time

import kvd

PREFIX = "bench-snapshot/"
kv = kvd.Client(timeout=60)
reads = int(sys.argv[1]) if len(sys.argv) > 1 else 10000


def write(version):
    kv.txn(then=[kvd.op.put(f"{PREFIX}{i}", str(version)) for i in range(8)])


def write_forever():
    for version in itertools.count(1):
        write(version)


def measure(title):
    kinds = {"plain": lambda: list(kv.range(PREFIX)), "snapshot": lambda: kv.snapshot(PREFIX).items}
    times, values = {kind: [] for kind in kinds}, {kind: [] for kind in kinds}
    for _ in range(reads):
        for kind, read in kinds.items():
            began = time.perf_counter()
            items = read()
            times[kind].append(1000 * (time.perf_counter() - began))
            assert len(items) == 8
            values[kind].append(frozenset(item.value for item in items))
    print(title)
    mixed = {kind: sum(len(version) > 1 for version in values[kind]) for kind in kinds}
    for kind in kinds:
        percentiles = statistics.quantiles(times[kind], n=100)
        print(f"  {kind}: {reads} reads, {mixed[kind]} mixed, {len(set().union(*values[kind]))} versions, "
              f"p50 {percentiles[49]:.2f} ms, p99 {percentiles[98]:.2f} ms, max {max(times[kind]):.0f} ms")
    return sum(mixed.values())


write(0)
measure("alone")
multiprocessing.get_context("fork").Process(target=write_forever, daemon=True).start()
while kv.get(PREFIX + "0") == "0":
    time.sleep(0.01)
sys.exit(measure("beside a writer") > 0)
