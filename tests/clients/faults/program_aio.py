"""The program for the asyncio client; see README.md. It also cancels calls, which must not disturb other ones."""

import asyncio
import contextlib
import random
import time

import kvd.aio
from kvd import op

from python_common import COPY, LOCKS, PACE, POSITION, TTL, Call, is_stopped, record, record_version

kv = kvd.aio.Client()


async def count():
    session, number = kv.session(), 0
    while not is_stopped():
        number += 1
        with Call("incr") as call:
            call.result = await kv.incr(f"count/{COPY}")
        with Call("txn", number):
            await kv.txn(then=[op.incr(f"pair/{COPY}/a"), op.incr(f"pair/{COPY}/b"), op.incr(f"txn/{COPY}/{number}"),
                               op.incr("total")])
        with Call("create") as call:
            call.result = int(await kv.cas(f"new/{COPY}/{number}", None, "1"))
        with Call("session") as call:
            call.result = await session.get("total") or 0
        await asyncio.sleep(PACE)


async def cancel():
    """Another call must not get a cancelled call's response, and a cancelled wait must not leave a lock held."""
    async def acquire():
        async with kv.lock("cancelled", ttl=TTL):
            pass

    chance = random.Random(COPY)
    while not is_stopped():
        for call in (lambda: kv.incr("cancelled", -1)), acquire:
            with contextlib.suppress(asyncio.TimeoutError, kvd.Unavailable, kvd.OutcomeUnknown, kvd.Fenced):
                await asyncio.wait_for(call(), chance.uniform(0, 0.01))
        await asyncio.sleep(PACE)


async def update(lock):
    """Returns whether the lock's holder may continue."""
    with Call("get") as read:
        value = int(await lock.get(f"guarded/{lock.name}") or 0) + 1
    if not read.is_ok:
        return False
    await asyncio.sleep(PACE)
    now = time.time()
    if not lock.lost.is_set():
        record("holds", lock.name, lock.token, now)
    record("writing", lock.name)
    with Call("put", lock.name, lock.token, value) as write:
        await lock.put(f"guarded/{lock.name}", str(value))
    return write.is_ok


async def contend(name, wait, seconds):
    while not is_stopped():
        with Call("lock", name) as call:
            lock = await kv.lock(name, ttl=TTL, wait=wait)
            call.result = lock.token
        if call.is_ok:
            end = time.time() + seconds
            while await update(lock) and time.time() < end and not is_stopped():
                pass
            if lock.lost.is_set():
                record("lost", name)
            with Call("release"):
                await lock.release()
        await asyncio.sleep(PACE)


async def write():
    await asyncio.gather(count(), cancel(), *(contend(*lock) for lock in LOCKS))
    record("done")


async def watch():
    while True:
        try:
            async for event in kv.watch("pair/", prefix=True, pos=POSITION):
                record("event", event.key, event.value)
        except kvd.Unavailable:  # Only the start of a stream raises this.
            await asyncio.sleep(PACE)
        except kvd.Compacted:
            record("compacted")
            return


async def follow(cache):
    while True:
        with contextlib.suppress(kvd.Unavailable):
            async for version in cache:
                record_version(version)


async def report_age(cache):
    while True:
        record("fresh", time.time() - cache.age)
        await asyncio.sleep(PACE)


async def main():
    cache = kv.follow("pair/", min_interval=PACE)
    await asyncio.gather(write(), watch(), follow(cache), report_age(cache))


asyncio.run(main())
