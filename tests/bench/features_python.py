"""The load of features.sh through kvd.Client, kvd.aio.Client and python-etcd3.

The first argument is python, asyncio or etcd; features.sh describes the others and the output.
The operations are written once, as coroutines. Those of a blocking client never suspend, and run in threads.
"""

import asyncio
import concurrent.futures
import os
import random
import signal
import sys
import time

import kvd
import kvd.aio

TTL_SECONDS = 3600  # No key expires while later rows run.
LOCK_TTL_SECONDS = 10
PATIENCE_SECONDS = 120  # After the time of the run.
INSERT_SHARE = 0.05
SCATTER = 4294967311  # A prime, which spreads the popular keys of YCSB.


class Kvd:
    """Reads of several keys return the keys and the sizes of their values."""

    def __init__(self, endpoints):
        self.client = kvd.Client(endpoints)

    async def result(self, returned):
        return returned

    async def get(self, key):
        return await self.result(self.client.get(key))

    async def get_many(self, keys):
        txn = await self.result(self.client.txn(then=[kvd.op.get(key) for key in keys]))
        return [(item.key, len(item.value)) for item in txn.results]

    async def scan(self, begin, end, limit=None):
        return [(item.key, len(item.value)) for item in self.client.range(begin=begin, end=end, limit=limit)]

    async def snapshot(self, begin, end):
        snapshot = await self.result(self.client.snapshot(begin=begin, end=end))
        return [(item.key, len(item.value)) for item in snapshot.items]

    async def count(self, begin, end):
        return await self.result(self.client.count(begin=begin, end=end))

    async def put(self, key, value, ttl=None):
        await self.result(self.client.put(key, value, ttl=ttl))

    async def put_many(self, keys, value):
        await self.result(self.client.txn(then=[kvd.op.put(key, value) for key in keys]))

    async def update(self, keys, change):
        await self.result(self.client.update_many(keys, lambda values: [change(value) for value in values]))

    async def delete(self, key):
        return await self.result(self.client.delete(key))

    async def cas(self, key, expected, value):
        return await self.result(self.client.cas(key, expected, value))

    async def incr(self, key):
        return await self.result(self.client.incr(key))

    async def lock(self, name):
        lock = await self.result(self.client.lock(name, ttl=LOCK_TTL_SECONDS))
        await self.result(lock.release())

    async def watch(self, key):
        return await self.result(self.client.watch(key))

    async def next_value(self, watch):
        return (await self.result(watch.next())).value


class AsyncKvd(Kvd):
    def __init__(self, endpoints):
        self.client = kvd.aio.Client(endpoints)

    def result(self, returned):
        return returned

    async def scan(self, begin, end, limit=None):
        return [(item.key, len(item.value)) async for item in self.client.range(begin=begin, end=end, limit=limit)]


class Etcd:
    """python-etcd3 ignores the options `limit` and `count_only`, so such requests use its gRPC stub."""

    def __init__(self, endpoint):
        import etcd3
        host, port = endpoint.split(":")
        self.client = etcd3.client(host, int(port), grpc_options=[("grpc.max_receive_message_length", -1)])
        self.ops, self.range_request = self.client.transactions, etcd3.etcdrpc.RangeRequest

    def range(self, begin, end, **options):
        return self.client.kvstub.Range(self.range_request(key=begin.encode(), range_end=end.encode(), **options))

    async def get(self, key):
        return self.client.get(key)[0]

    async def get_many(self, keys):
        _, responses = self.client.transaction([], [self.ops.get(key) for key in keys], [])
        return [(metadata.key.decode(), len(value)) for response in responses for value, metadata in response]

    async def scan(self, begin, end, limit=None):
        if limit:
            return [(kv.key.decode(), len(kv.value)) for kv in self.range(begin, end, limit=limit).kvs]
        return [(metadata.key.decode(), len(value)) for value, metadata in self.client.get_range(begin, end)]

    snapshot = scan

    async def count(self, begin, end):
        return self.range(begin, end, count_only=True).count

    async def put(self, key, value, ttl=None):
        self.client.put(key, value, lease=ttl and self.client.lease(ttl))

    async def put_many(self, keys, value):
        self.client.transaction([], [self.ops.put(key, value) for key in keys], [])

    async def update(self, keys, change):
        while True:
            _, responses = self.client.transaction([], [self.ops.get(key) for key in keys], [])
            items = [(key, *response[0]) for key, response in zip(keys, responses)]
            if self.client.transaction([self.ops.mod(key) == metadata.mod_revision for key, _, metadata in items],
                                       [self.ops.put(key, change(value.decode())) for key, value, _ in items], [])[0]:
                return

    async def delete(self, key):
        return self.client.delete(key)

    async def cas(self, key, expected, value):
        return self.client.replace(key, expected, value)

    async def incr(self, key):
        while True:
            value, metadata = self.client.get(key)
            total, revision = (int(value) + 1, metadata.mod_revision) if value else (1, 0)
            if self.client.transaction([self.ops.mod(key) == revision], [self.ops.put(key, str(total))], [])[0]:
                return total

    async def lock(self, name):
        lock = self.client.lock(name, ttl=LOCK_TTL_SECONDS)
        expect(lock.acquire())
        expect(lock.release())

    async def watch(self, key):
        return self.client.watch(key)[0]

    async def next_value(self, watch):
        return next(watch).value.decode()


def expect(is_right):
    if not is_right:
        raise AssertionError("an operation returned a wrong result")


class Load:
    """Each method that is named after an operation performs it once for a Caller, and checks the result."""

    def __init__(self, store, count, prefix, keys, value_bytes):
        self.store, self.keys_each, self.prefix, self.value = store, count, prefix, "v" * value_bytes
        self.keys = [self.key(number) for number in range(keys + 1)]  # The last one only ends ranges.
        self.rows = [(key, value_bytes) for key in self.keys]
        self.inserts = []  # Their latencies.

    def key(self, number):
        return f"{self.prefix}{number:010}"

    def span(self):
        first = random.randrange(len(self.keys) - self.keys_each)
        return first, first + self.keys_each

    async def get(self, _):
        expect(len(await self.store.get(self.keys[self.span()[0]])) == len(self.value))

    async def multi_get(self, _):
        first, end = self.span()
        expect(await self.store.get_many(self.keys[first:end]) == self.rows[first:end])

    async def range(self, _):
        first, end = self.span()
        expect(await self.store.scan(self.keys[first], self.keys[end]) == self.rows[first:end])

    async def snapshot(self, _):
        first, end = self.span()
        expect(await self.store.snapshot(self.keys[first], self.keys[end]) == self.rows[first:end])

    async def count(self, _):
        first, end = self.span()
        expect(await self.store.count(self.keys[first], self.keys[end]) == self.keys_each)

    async def ycsb_e(self, _):
        keys = len(self.keys) - 1
        if random.random() < INSERT_SHARE:
            began = time.monotonic()
            await self.store.put(self.key(keys + random.randrange(10 ** 9)), self.value)
            self.inserts.append(time.monotonic() - began)
            return
        first, count = int(keys ** random.random()) * SCATTER % (keys - self.keys_each), random.randint(1, self.keys_each)
        expect(await self.store.scan(self.keys[first], self.prefix + ":", count) == self.rows[first:first + count])

    async def put(self, _):
        await self.store.put(self.keys[self.span()[0]], self.value)

    async def put_ttl(self, caller):
        await self.store.put(caller.key, self.value, TTL_SECONDS)

    async def put_delete(self, caller):
        await self.store.put(caller.key, self.value)
        expect(await self.store.delete(caller.key))

    async def cas(self, caller):
        if caller.total == 0:
            await self.store.put(caller.key, caller.values[0])
        expect(await self.store.cas(caller.key, *caller.values))
        caller.values.reverse()

    async def incr(self, caller):
        expect(await self.store.incr(caller.key) == caller.total + 1)

    async def txn(self, caller):
        first = caller.number * self.keys_each
        await self.store.put_many(self.keys[first:first + self.keys_each], self.value)

    async def txn_same(self, _):
        await self.store.put_many(self.keys[:self.keys_each], self.value)

    async def update(self, caller):
        def change(value):
            expect(len(value) == len(self.value))
            return caller.values[value == caller.values[0]]
        first = caller.number * self.keys_each
        await self.store.update(self.keys[first:first + self.keys_each], change)

    async def lock(self, caller):
        await self.store.lock(caller.key)

    async def watch(self, caller):
        if caller.total == 0:
            caller.watch = await self.store.watch(caller.key)
        await self.store.put(caller.key, caller.values[0])
        expect(await self.store.next_value(caller.watch) == caller.values[0])
        caller.values.reverse()


class Caller:
    def __init__(self, number, value):
        self.number, self.key, self.values = number, f"own/{os.getpid()}/{number}", [value, "w" + value[1:]]
        self.total, self.watch = 0, None

    async def run(self, step, until):
        """Returns the number of operations, which is at least one."""
        before = self.total
        while self.total == before or time.monotonic() < until:
            await step(self)
            self.total += 1
        return self.total - before


def run_in_threads(coroutines):
    def result(coroutine):
        try:
            coroutine.send(None)
        except StopIteration as end:
            return end.value

    with concurrent.futures.ThreadPoolExecutor(len(coroutines)) as pool:
        return list(pool.map(result, coroutines))


def run_in_tasks(coroutines):
    async def gather():
        return await asyncio.gather(*coroutines)

    return asyncio.run(gather())


def main(client, endpoints, operation, count, callers, prefix, keys, value_bytes, seconds):
    signal.alarm(2 * int(float(seconds)) + PATIENCE_SECONDS)
    store = {"python": Kvd, "asyncio": AsyncKvd, "etcd": Etcd}[client](endpoints)
    run_all = run_in_tasks if client == "asyncio" else run_in_threads
    load = Load(store, int(count), prefix, int(keys), int(value_bytes))
    step = getattr(load, operation.replace("-", "_"))
    callers = [Caller(number, load.value) for number in range(int(callers))]
    for duration in float(seconds) / 4, float(seconds):
        load.inserts.clear()
        began, cpu = time.monotonic(), time.process_time()
        done = sum(run_all([caller.run(step, began + duration) for caller in callers]))
    elapsed, cpu = time.monotonic() - began, time.process_time() - cpu
    inserts = sorted(load.inserts) or [0]
    print(f"{done / elapsed:.2f} {1e6 * cpu / done:.2f} {sum(caller.total for caller in callers)}",
          *(f"{1000 * inserts[int(quantile * (len(inserts) - 1))]:.3f}" for quantile in (0.5, 0.99)))


if __name__ == "__main__":
    main(*sys.argv[1:])
