#!/usr/bin/python3
"""tests/clients/driver.py - executes the commands of the scenarios with the Python client."""
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import kvd
from kvd import compare, op

REASONS = {kvd.Conflict: "conflict", kvd.TooLarge: "too-large", kvd.LockTimeout: "locked", kvd.Fenced: "fenced",
           kvd.Unavailable: "unavailable", kvd.Denied: "denied"}


def words(*values):
    return " ".join(str(v).lower() if v is None or isinstance(v, bool) else str(v) for v in values)


class Driver:
    """A method that returns nothing answers "ok"."""

    def __init__(self):
        self.held, self.copies = {}, {}

    def connect(self, endpoints, timeout):
        self.kv = kvd.Client(endpoints, timeout=float(timeout))

    def get(self, key, level=None):
        return words(self.kv.get(key, level=level))

    def item(self, key):
        item = self.kv.get_item(key)
        return words(item.value, "leased" if item.leased else "ttl" if item.ttl else "plain")

    def put(self, key, value):
        self.kv.put(key, value)

    def put_if(self, key, value, rev):
        self.kv.put(key, value, if_rev=int(rev))

    def put_ttl(self, key, value, ttl):
        self.kv.put(key, value, ttl=float(ttl))

    def put_big(self, key):
        self.kv.put(key, "x" * (2**20 + 1))

    def put_leased(self, lease, key, value):
        self.kv.txn(then=[op.put(key, value, lease=self.held[lease])])

    def cas(self, key, expected, new):
        return words(self.kv.cas(key, expected, new))

    def incr(self, key, delta):
        return words(self.kv.incr(key, int(delta)))

    def delete(self, key):
        return words(self.kv.delete(key))

    def bytes(self, prefix):
        key = prefix.encode() + b'\0\xff"'
        for value in (b"", "é<\0\n".encode(), bytes(range(256)) * 4096):
            self.kv.put(key, value)
            (item,) = self.kv.range(prefix)
            if item.data != value or self.kv.get_item(item.key).data != value:
                return "different"
        return "same"

    def session(self, key, value):
        session = self.kv.session()
        session.put(key, value)
        return self.kv.session(session.token).get(key) if session.token else "no token"

    def transfer(self, payer, payee, amount):
        n = int(amount)
        result = self.kv.txn([compare.number(payer, ">=", n)], [op.incr(payer, -n), op.incr(payee, n)], [op.get(payer)])
        if result.results is None:
            return words(result.succeeded, "lost")
        return words(result.succeeded, *(result.results if result else [result.results[0].value]))

    def fill(self, prefix, count):
        for first in range(0, int(count), 100):
            self.kv.txn(then=[op.put(f"{prefix}{i:05}", "1") for i in range(first, min(first + 100, int(count)))])

    def range(self, prefix):
        keys = [item.key for item in self.kv.range(prefix)]
        return words(len(keys), *keys[:1], *keys[-1:])

    def snapshot(self, prefix):
        return words(len(self.kv.snapshot(prefix).items))

    def watch(self, prefix, pos=None):
        self.prefix, self.events = prefix, self.kv.watch(prefix, prefix=True, pos=pos)

    def rewatch(self):
        self.watch(self.prefix, self.events.pos)

    def next(self):
        event = next(self.events)
        return words(event.type, event.key, event.value or "").strip()

    def follow(self, name, prefix):
        def run(versions):
            for version in versions:
                self.copies[name] = version

        threading.Thread(target=run, args=(self.kv.follow(prefix),), daemon=True).start()

    def followed(self, name):
        copy = self.copies.get(name, {})
        return words(len(copy), sum(map(int, copy.values())))

    def lock(self, holder, name, ttl):
        self.held[holder] = self.kv.lock(name, ttl=float(ttl))

    def try_lock(self, holder, name, ttl):
        self.held[holder] = self.kv.lock(name, ttl=float(ttl), wait=0)

    def semaphore(self, holder, name, permits):
        self.held[holder] = self.kv.semaphore(name, int(permits), ttl=60)

    def wait_semaphore(self, holder, name, permits, wait):
        self.held[holder] = self.kv.semaphore(name, int(permits), ttl=0.3, wait=float(wait))

    def campaign(self, holder, name, value):
        self.held[holder] = self.kv.election(name, value, ttl=60)

    def leader(self, name):
        return words(self.kv.leader(name))

    def lease(self, holder, name, ttl):
        self.held[holder] = self.kv.lease(name, ttl=float(ttl))

    def write(self, holder, key, value):
        self.held[holder].put(key, value)

    def write_if(self, holder, key, expected, value):
        return words(self.held[holder].txn([compare.value(key, "=", expected)], [op.put(key, value)]).succeeded)

    def lost(self, holder):
        return words(self.held[holder].lost.is_set())

    def release(self, holder):
        self.held[holder].release()

    def start_counting(self, key, threads):
        def count():
            sums = [self.kv.incr(key)]
            while not self.stop.wait(0.005):
                sums.append(self.kv.incr(key))
            return sums

        self.stop, pool = threading.Event(), ThreadPoolExecutor(int(threads))
        self.counters = [pool.submit(count) for _ in range(int(threads))]

    def stop_counting(self, key):
        self.stop.set()
        sums = sorted(n for counter in self.counters for n in counter.result())
        return "exact" if sums == list(range(1, int(self.kv.get(key)) + 1)) else "wrong"


driver = Driver()
for line in sys.stdin:
    command, *arguments = line.split()
    try:
        answer = getattr(driver, command.replace("-", "_"))(*arguments) or "ok"
    except kvd.NotApplied as error:
        answer = f"not-applied {REASONS.get(type(error), error.code)}"
    except kvd.OutcomeUnknown:
        answer = "unknown"
    except ValueError:
        answer = "invalid"
    print(answer, flush=True)
