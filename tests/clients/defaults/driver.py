#!/usr/bin/python3
"""tests/clients/defaults/driver.py - performs the calls of interfaces.py with the Python client.

    driver.py [aio]

Unlike ../driver.py, it runs a lock's block and the call within it in one task.
"""
import asyncio
import contextlib
import inspect
import json
import logging
import sys

import kvd
import kvd.aio
from kvd import compare, op

IS_ASYNCIO = sys.argv[1:] == ["aio"]
HANG_SECONDS = 60
PERMITS = 2
LITERALS = {"nil": None, "empty": "", "False": False, "0": 0}


async def done(result):
    if hasattr(result, "__aiter__"):
        return [item async for item in result]
    return await result if inspect.isawaitable(result) else result


async def transact(kv, words, options):
    steps = list(zip(words[::3], words[1::3], words[2::3]))
    makers = {"get": lambda key, _: op.get(key), "put": op.put, "del": lambda key, _: op.delete(key),
              "incr": lambda key, _: op.incr(key), "range": lambda key, _: op.range(key, key + "~")}
    then = [makers[verb](key, value) for verb, key, value in steps if verb != "if"]
    result = await done(kv.txn([compare.value(key, "=", value) for verb, key, value in steps if verb == "if"], then, **options))
    if not result.succeeded:
        return None
    values = []
    for (verb, *_), read in zip(then, result.results or []):
        if verb == "get":
            values.append(read.value if read else "nil")
        elif verb == "incr":
            values.append(read)
        elif verb == "range":
            values += [item.value for item in read.items]
    return values


async def perform(kv, verb, words, options):
    """Returns the values that were read, or None after a false condition."""
    match verb:
        case "get":
            value = await done(kv.get(*words, **options))
            return None if value is None else [value]
        case "put":
            await done(kv.put(*words, **options))
            return []
        case "del":
            return [] if await done(kv.delete(*words, **options)) else None
        case "cas":
            return [] if await done(kv.cas(*words)) else None
        case "incr":
            return [await done(kv.incr(*words, **options))]
        case "update":
            key, *result = words
            await done(kv.update(key, lambda value: value + "1" if not result else kvd.DELETE if result == ["delete"] else None))
            return []
        case "range":
            return [item.value for item in await done(kv.range(*words, **options))]
        case "snapshot":
            return [item.value for item in (await done(kv.snapshot(*words))).items]
        case "count":
            return [await done(kv.count(*words))]
        case "del-prefix":
            return [await done(kv.delete_prefix(*words))]
        case "watch" | "next":
            watch = await kv.watch(*words) if IS_ASYNCIO else kv.watch(*words)
            if verb == "watch":
                await done(watch.close())
                return []
            print("waiting", flush=True)
            return [(await done(watch.next(HANG_SECONDS))).value]
        case "follow":
            return (await done(kv.follow(*words).next(HANG_SECONDS))).values()
        case "acquire":
            await done((await done(kv.lock(*words, wait=HANG_SECONDS))).release())
            return []
        case "register" | "register-txn":
            lease = await done(kv.lease(words[0], ttl=3600))
            try:
                await done(lease.put(*words) if verb == "register" else kv.txn(then=[op.put(*words, lease=lease)]))
            finally:
                await done(lease.release())
            return []
        case "txn":
            return await transact(kv, words, options)
    raise NotImplementedError(verb)


async def outcome(kv, option, verb, *words):
    name, _, value = option.partition("=")
    try:
        if verb == "call":
            return "reply " + json.dumps(await done(kv.call(words[0], json.loads(words[1]))))
        values = await perform(kv, verb, [LITERALS.get(word, word) for word in words],
                               {name: LITERALS.get(value, value)} if value else {})
        return "refused" if values is None else " ".join(["applied", *map(str, values)])
    except kvd.Conflict:
        return "refused"
    except kvd.Fenced:
        return "fenced"
    except kvd.Deadlock:
        return "deadlock"
    except (kvd.NotApplied, ValueError):
        return "not-applied"
    except kvd.OutcomeUnknown:
        return "unknown"


async def enter(kv, block, text):
    kind, name, ttl_ms = text.split(":")
    arguments = {"semaphore": [PERMITS], "election": ["5"]}.get(kind, [])
    held = getattr(kv, kind)(name, *arguments, **({"ttl": int(ttl_ms) / 1000} if int(ttl_ms) else {}))
    return await block.enter_async_context(held) if IS_ASYNCIO else block.enter_context(held)


async def outcome_in_block(kv, option, *words):
    match option:
        case "from=thread":
            return await asyncio.get_running_loop().run_in_executor(None, asyncio.run, outcome(kv, "-", *words))
        case "level=session":
            return await outcome(kv.session(), "-", *words)
        case "from=unfenced":
            return await outcome(kv.unfenced(), "-", *words)
    return await outcome(kv, option, *words)


async def serve(endpoints, locks, option, verb, *words):
    kv = (kvd.aio if IS_ASYNCIO else kvd).Client(endpoints, timeout=HANG_SECONDS)
    answer = "applied"
    try:
        async with contextlib.AsyncExitStack() as block:
            held = [await enter(kv, block, text) for text in locks.split(",") if text != "-"]
            if held:
                print("locked", flush=True)
                # Another thread reads, because a task renews the locks of asyncio.
                if await asyncio.to_thread(sys.stdin.readline) == "lost\n":
                    await done(held[0].lost.wait(HANG_SECONDS))
            if verb != "release" and option != "from=released":
                answer = await outcome_in_block(kv, option, verb, *words)
    except kvd.Fenced as error:  # At the end of the block, which is the outcome only of a release.
        if verb == "release":
            is_unknown = isinstance(error, kvd.OutcomeUnknown) and not isinstance(error, kvd.NotApplied)
            answer = "lost" if is_unknown and isinstance(error, kvd.LockLost) else "fenced"
    if option == "from=released":
        answer = await outcome(kv, "-", verb, *words)
    await done(kv.close())
    return answer


async def main():
    while line := sys.stdin.readline():
        print(await serve(*line.split()), flush=True)


logging.disable(logging.WARNING)  # Of lost locks.
asyncio.run(main())
