#!/usr/bin/python3
"""tests/e2e/every_request.py SECONDS NODE... - tries each kind of request through each node.

A client uses only the node 10.0.0.NODE, with keys of all groups, and tries until SECONDS have
passed. Prints through how many nodes each kind succeeded, and when the last one did. Times
count from the Unix time in $SINCE, if that is set.
"""
import itertools
import os
import ssl
import sys
import threading
import time

import kvd
from kvd import op

started = time.monotonic() - max(0, time.time() - float(os.environ.get("SINCE", "inf")))
limit, nodes = float(sys.argv[1]), sys.argv[2:]
attempts = itertools.count()
TAGS = "cajeodEb"  # One for each of eight groups.

tls = None  # Shared, because loading certificates for each client would dominate the times.
if directory := os.environ.get("KVCTL_CONTEXT"):
    tls = ssl.create_default_context(cafile=f"{directory}/ca.crt")
    tls.load_cert_chain(f"{directory}/tls.crt", f"{directory}/tls.key")


def put_get(kv, prefix, keys):
    for key in keys:
        kv.put(key, "v")
    return all(kv.get(key) == "v" for key in keys)


def fenced_put(kv, prefix, keys):
    with kv.lock(prefix, wait=1) as lock:
        for key in keys:
            lock.put(key, "v")
    return kv.get(keys[-1]) == "v"


def cache(kv, prefix, keys):
    with kv.follow(prefix) as versions:
        versions.next(timeout=2)
        kv.put(keys[0], "v")
        return versions.next(timeout=2) == {keys[0]: "v"}


KINDS = {
    "put+get": put_get,
    "quorum-get": lambda kv, prefix, keys: all(kv.get(key, level="quorum") is None for key in keys),
    "range": lambda kv, prefix, keys: list(kv.range(prefix)) == [],
    "transaction": lambda kv, prefix, keys: kv.txn([], [op.put(key, "v") for key in keys]).succeeded,
    "snapshot": lambda kv, prefix, keys: not kv.snapshot(prefix)[0],
    "fenced-put": fenced_put,
    "cache": cache,
}
served = {kind: [] for kind in KINDS}


def attempt(kind, node):
    while time.monotonic() < started + limit:
        prefix = f"{os.getpid()}/{next(attempts)}/"
        try:
            with kvd.Client(f"10.0.0.{node}:7410", tls=tls, timeout=max(3, time.monotonic() - started)) as kv:
                assert KINDS[kind](kv, prefix, [f"{prefix}{{{tag}}}" for tag in TAGS]), f"wrong result of {kind}"
                served[kind].append(time.monotonic() - started)
                return
        except (kvd.Error, TimeoutError):
            time.sleep(0.05)


threads = [threading.Thread(target=attempt, args=pair, daemon=True) for pair in itertools.product(KINDS, nodes)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join(started + limit - time.monotonic())
times = sum(served.values(), [])
print(*(f"{kind}={len(ends)}" for kind, ends in served.items()), f"last={max(times, default=0):.1f}s", flush=True)
os._exit(len(times) < len(threads))
