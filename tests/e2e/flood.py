#!/usr/bin/python3
"""tests/e2e/flood.py - a flood of requests, with lockers beside it.

    flood.py PORT,PORT,... SECONDS CONNECTIONS LOCKS TTL_MS

Each connection of the flood keeps 1,024 puts, gets and counts open, and does not wait
after BUSY. Each lock has a connection of its own, and a keepalive five times in TTL_MS,
or every 200 ms. Hello and status use new connections. The flood stops after SECONDS, but
not before each lock was renewed three times after both a count and another request got
BUSY, and at most a minute later. The locks are released during the flood.
Prints lines "name value".
"""
import collections
import multiprocessing
import re
import selectors
import sys
import threading
import time

import msgpack

import rpc

WAVE = 1024
BULK_EVERY = 64
GRACE_S = 60


def wave():
    def one(i):
        key = f"flood/{i}"
        if i % BULK_EVERY == 0:
            return "kv.count", ["flood/", "flood0"]
        return ("kv.get", [key]) if i % 4 == 1 else ("kv.put", [key, bytes(100)])

    return b"".join(msgpack.packb([0, i, *one(i)]) for i in range(WAVE))


def flood(ports, connections, until, refused, stop, result):
    data, counts, selector = wave(), collections.Counter(), selectors.DefaultSelector()
    refused_classes = set()
    for i in range(connections):
        conn = rpc.Conn(ports[i % len(ports)], timeout=GRACE_S)
        conn.open = 0
        selector.register(conn.sock, selectors.EVENT_READ, conn)
    while not stop.is_set() and time.monotonic() < until:
        for key in selector.get_map().values():
            if key.data.open == 0:
                key.data.send_raw(data)
                key.data.open = WAVE
        for key, _ in selector.select(0.1):
            key.data.unpacker.feed(key.fileobj.recv(1 << 18) or sys.exit("flood.py: closed"))
            for _, i, error, _ in key.data.unpacker:
                key.data.open -= 1
                counts["requests_done" if error is None else "requests_failed"
                       if not error.startswith(b"BUSY") else "requests_refused"
                       if re.match(rb"BUSY [1-9]\d* ms: \w", error) else "refused_without_time"] += 1
                if error is not None and error.startswith(b"BUSY"):
                    refused_classes.add("bulk" if i % BULK_EVERY == 0 else "ordinary")
        if len(refused_classes) == 2:
            refused.set()
    result.put(counts)


class Locker(threading.Thread):
    def __init__(self, port, name, ttl_ms, is_over, refused):
        super().__init__()
        self.conn, self.lock, self.ttl_ms = rpc.Conn(port, timeout=GRACE_S), name, ttl_ms
        self.is_over, self.refused = is_over, refused
        self.counts, self.times = collections.Counter(), []
        options = {"owner": name, "ttl_ms": ttl_ms, "deadline_ms": 30000}
        self.token = rpc.text(self.conn.call("lock.acquire", name, options))["token"]

    def ask(self, method):
        """The result; None after an error, which is counted."""
        try:
            return rpc.text(self.conn.call(method, self.lock, self.token, {"deadline_ms": 30000}))
        except rpc.RpcError as e:
            self.counts[{"BUSY": "urgent_refused", "FENCED": "fenced"}.get(e.code, "urgent_failed")] += 1
            return None

    def run(self):
        while not self.counts["fenced"] and not self.is_over(len(self.times) >= 3):
            begin, counts = time.monotonic(), self.refused.is_set()
            if self.ask("lock.keepalive") is not None and counts:
                self.times.append(time.monotonic() - begin)
            time.sleep(min(self.ttl_ms / 5000, 0.2))
        result = self.ask("lock.release")
        is_ended = self.counts["fenced"] or (result is not None and not result["released"])
        self.counts["leases_ended" if is_ended else "leases_held"] += 1


def look(port, counts):
    conn = rpc.Conn(port, timeout=GRACE_S)
    for method in ("hello", "cluster.status"):
        try:
            conn.call(method)
        except rpc.RpcError as e:
            counts["urgent_refused" if e.code == "BUSY" else "urgent_failed"] += 1
    conn.close()


def main(ports, seconds, connections, locks, ttl_ms):
    refused, stop, result = multiprocessing.Event(), multiprocessing.Event(), multiprocessing.Queue()
    end = time.monotonic() + seconds

    def is_over(has_enough):
        return time.monotonic() > end + (0 if has_enough else GRACE_S)

    flooder = multiprocessing.Process(
        target=flood, args=(ports, connections, end + GRACE_S, refused, stop, result), daemon=True)
    lockers = [Locker(ports[i % len(ports)], f"flood-{i}", ttl_ms, is_over, refused) for i in range(locks)]
    flooder.start()
    for locker in lockers:
        locker.start()
    counts, looks = collections.Counter(), 0
    while any(locker.is_alive() for locker in lockers):
        look(ports[looks % len(ports)], counts)
        looks += 1
        time.sleep(0.1)
    stop.set()
    counts += sum((locker.counts for locker in lockers), result.get(timeout=GRACE_S))
    times = sorted(t for locker in lockers for t in locker.times) or [0]
    for name in ("requests_done", "requests_refused", "refused_without_time", "requests_failed",
                 "leases_held", "leases_ended", "urgent_refused", "urgent_failed"):
        print(name, counts[name])
    print("keepalives", sum(len(locker.times) for locker in lockers))
    for name, share in (("p50", 0.5), ("p99", 0.99)):
        print(f"keepalive_{name}_ms {1000 * times[int(share * len(times))]:.1f}")


if __name__ == "__main__":
    if len(sys.argv) != 6:
        raise SystemExit(__doc__)
    main([int(port) for port in sys.argv[1].split(",")], *map(int, sys.argv[2:]))
