#!/usr/bin/python3
"""tests/clients/driver.py - executes the commands of the scenarios with the Python client.

    driver.py [aio]
"""
import asyncio
import importlib
import inspect
import itertools
import json
import os
import sys
import threading
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait

import kvd
from kvd import compare, op

REASONS = {kvd.Conflict: "conflict", kvd.TooLarge: "too-large", kvd.LockTimeout: "locked", kvd.Fenced: "fenced",
           kvd.Unavailable: "unavailable", kvd.Denied: "denied"}


def words(*values):
    return " ".join(str(v).lower() if v is None or isinstance(v, bool) else str(v) for v in values)


def background(function):
    future = Future()

    def run():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class OnLoop:
    """Gives an object of kvd.aio the blocking API, by running its methods on an event loop in another thread."""

    loop = None
    tasks = {}  # The latest task of each calling thread.

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        value = getattr(self.target, name)
        return (lambda *args, **options: self.run(lambda: value(*args, **options))) if callable(value) else value

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self.run(lambda: anext(self.target))
        except StopAsyncIteration:
            raise StopIteration from None

    def run(self, function):
        async def call(thread):
            self.tasks[thread] = asyncio.current_task()
            result = function()
            if inspect.isasyncgen(result):
                return [item async for item in result]
            result = await result if inspect.isawaitable(result) else result
            return OnLoop(result) if type(result).__name__ in kvd.aio.__all__ else result

        return asyncio.run_coroutine_threadsafe(call(threading.current_thread()), self.loop).result()


class Driver:
    """A method that returns nothing answers "ok"."""

    def __init__(self):
        self.held, self.copies, self.followers, self.clients = {}, {}, {}, []
        self.ever_held = set()
        self.bound = self.observed_leader = None

    def connect(self, endpoints, timeout, *more):
        options = {name: value or True for name, _, value in (word.partition("=") for word in more)}
        package = importlib.import_module("kvd.aio") if OnLoop.loop else kvd
        client = package.Client(None if endpoints == "-" else endpoints, timeout=float(timeout), **options)
        self.kv = OnLoop(client) if OnLoop.loop else client
        self.clients.append(client)

    def setenv(self, name, value=""):
        os.environ[name] = value

    def close(self):
        self.kv.close()

    def within(self, seconds, *command):
        kv, self.bound = self.kv, float(seconds)
        if command[0] not in ("next", "lock"):
            self.kv = kv.with_timeout(self.bound)
        try:
            return self.answer(*command)
        finally:
            self.kv, self.bound = kv, None

    def start(self, *command):
        def run():
            self.thread = threading.current_thread()
            return self.answer(*command)

        self.thread = None
        self.started = background(run)

    def finish(self):
        return self.started.result()

    def cancel(self):
        while not self.started.done():  # The command may not have begun to wait.
            if not OnLoop.loop:
                self.kv.close()
            elif task := OnLoop.tasks.pop(self.thread, None):
                OnLoop.loop.call_soon_threadsafe(task.cancel)
            wait([self.started], 0.1)
        return self.finish()

    def call(self, method, params, field):
        return words(self.kv.call(method, json.loads(params))[field])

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

    def put_size(self, key, size):
        self.kv.put(key, "x" * int(size))

    def size(self, key):
        return words(len(self.kv.get(key)))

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
        return words(result.succeeded, *(result.results if result else [result.results[0].value]))

    def pop(self, key):
        results = self.kv.txn(then=[op.get(key), op.delete(key)]).results
        return words(len(results[0].value))

    def fill(self, prefix, count):
        for first in range(0, int(count), 100):
            self.kv.txn(then=[op.put(f"{prefix}{i:05}", "1") for i in range(first, min(first + 100, int(count)))])

    def range(self, prefix):
        keys = [item.key for item in self.kv.range(prefix)]
        return words(len(keys), *keys[:1], *keys[-1:])

    def keys(self, prefix, limit):
        items = self.kv.range(prefix, limit=int(limit), keys_only=True)
        return words(*(f"{item.key}={item.value}" if item.value else item.key for item in items))

    def count(self, prefix):
        return words(self.kv.count(prefix))

    def delete_prefix(self, prefix=""):
        return words(self.kv.delete_prefix(prefix))

    def update(self, count, *keys):
        def add():
            self.kv.update_many(keys, lambda values: [str(int(value or 0) + 1) for value in values])

        for future in [background(add) for _ in range(int(count))]:
            future.result()

    def burst(self, key, count):
        if OnLoop.loop:
            self.kv.run(lambda: asyncio.gather(*(self.kv.target.incr(key) for _ in range(int(count)))))
        else:
            for future in [background(lambda: self.kv.incr(key)) for _ in range(int(count))]:
                future.result()

    def flood(self, key, count):
        """Starts gets, and ignores their results."""
        kv = self.kv
        for _ in range(int(count)):
            background(lambda: kv.get(key))

    def snapshot(self, prefix):
        return words(len(self.kv.snapshot(prefix).items))

    def watch(self, prefix, pos=None):
        self.prefix, self.events = prefix, self.kv.watch(prefix, prefix=True, pos=pos)

    def watch_prev(self, prefix):
        self.events = self.kv.watch(prefix, prefix=True, prev=True)

    def watch_consistent(self, prefix):
        self.events = self.kv.watch(prefix, prefix=True, pos=self.kv.snapshot(prefix).pos, consistent=True)

    def rewatch(self):
        self.watch(self.prefix, self.events.pos)

    def next(self):
        event = next(self.events) if self.bound is None else self.events.next(self.bound)
        prev = getattr(event, "prev", None)
        return words(event.type, event.key, event.value or "").strip() + ("" if prev is None else f" was {prev}")

    def follow(self, name, prefix):
        def run():
            for version in versions:
                summaries.append(words(len(version), sum(map(int, version.values()))))
                version.clear()

        versions, summaries = self.kv.follow(prefix), []
        self.copies[name], self.followers[name] = summaries, (versions, background(run))

    def follow_changes(self, name, prefix):
        def run():
            values, total = {}, 0
            for changes in versions:
                for key, value in changes.items():
                    total -= int(values.pop(key) if value is None else values.get(key, 0))
                    if value is not None:
                        values[key], total = value, total + int(value)
                summaries.append(words(len(values), total))

        versions, summaries = self.kv.follow_changes(prefix), []
        self.copies[name], self.followers[name] = summaries, (versions, background(run))

    def has_versions(self, name, count):
        return words(len(self.copies[name]) >= int(count))

    def summaries(self, name):
        return ", ".join(summary for summary, _ in itertools.groupby(self.copies[name]))

    def start_bank(self, prefix):
        """Each transaction renames a key from one end of the prefix to the other, and moves money between the ends."""
        def coin(n):
            return f"{prefix}{'!~'[n % 2]}{n}"

        def run():
            for n in itertools.count():
                self.kv.txn(then=[op.delete(coin(n)), op.put(coin(n + 1), "1"),
                                  op.incr(prefix + "!", n), op.incr(prefix + "~", -n)])
                if self.bank_stop.wait(0.02):
                    return

        self.kv.txn(then=[op.put(coin(0), "1"), op.put(prefix + "!", "0"), op.put(prefix + "~", "0")])
        self.bank_stop = threading.Event()
        self.bank = background(run)

    def stop_bank(self):
        self.bank_stop.set()
        self.bank.result()

    def unfollow(self, name):
        versions, future = self.followers[name]
        versions.close()
        future.result()

    def observe(self, name):
        def run():
            for leader in leaders:
                self.observed_leader = leader

        leaders = self.kv.observe(name)
        background(run)

    def observed(self):
        return words(self.observed_leader)

    def followed(self, name):
        return (self.copies[name] or ["none"])[-1]

    def lock(self, holder, name, ttl):
        self.held[holder] = self.kv.lock(name, ttl=float(ttl), wait=self.bound)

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

    def read(self, holder, key):
        return words(self.held[holder].get(key))

    def read_range(self, holder, begin, end):
        return words(len(self.held[holder].txn(then=[op.range(begin, end)]).results[0].items))

    def write_if(self, holder, key, expected, value):
        return words(self.held[holder].txn([compare.value(key, "=", expected)], [op.put(key, value)]).succeeded)

    def lost(self, holder):
        return words(self.held[holder].lost.is_set())

    def reason(self, holder):
        return words(self.held[holder].lost_reason)

    def fence(self, fence, holder):
        self.held[fence] = self.kv.fence(self.held[holder].name, self.held[holder].token)

    def fence_env(self, fence):
        self.held[fence] = self.kv.fence()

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

    def answer(self, command, *arguments):
        try:
            return getattr(self, command.replace("-", "_"))(*arguments) or "ok"
        except kvd.NotApplied as error:
            reason = next((word for kind, word in REASONS.items() if isinstance(error, kind)), error.code)
            return "cancelled" if error.code == "CANCELLED" else f"not-applied {reason}"
        except kvd.OutcomeUnknown:
            return "unknown"
        except (CancelledError, StopIteration):
            return "cancelled"
        except TimeoutError:
            return "timeout"
        except ValueError:
            return "invalid"
        except Exception as error:
            return f"error {error!r}"
        finally:
            self.ever_held.update(self.held.values())  # kvd.aio releases a lock without references.


if sys.argv[1:] == ["aio"]:
    OnLoop.loop = asyncio.new_event_loop()
    background(OnLoop.loop.run_forever)
driver = Driver()
for line in sys.stdin:
    print(driver.answer(*line.split()), flush=True)
