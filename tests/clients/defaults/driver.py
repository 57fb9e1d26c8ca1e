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
            value = await done(kv.get(*words))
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
            await done(kv.update(*words, lambda value: value + "1"))
            return []
        case "range":
            return [item.value for item in await done(kv.range(*words))]
        case "snapshot":
            return [item.value for item in (await done(kv.snapshot(*words))).items]
        case "count":
            return [await done(kv.count(*words))]
        case "del-prefix":
            return [await done(kv.delete_prefix(*words))]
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
    except (kvd.NotApplied, ValueError):
        return "not-applied"
    except kvd.OutcomeUnknown:
        return "unknown"


async def serve(endpoints, lock, *words):
    kv = (kvd.aio if IS_ASYNCIO else kvd).Client(endpoints, timeout=60)
    answer = "the block did not run"
    with contextlib.suppress(kvd.Fenced):  # At the end of the block. Only the call's own outcome counts.
        async with contextlib.AsyncExitStack() as block:
            if lock != "-":
                held = kv.lock(lock, ttl=3600)
                await done(block.enter_async_context(held) if IS_ASYNCIO else block.enter_context(held))
                print("locked", flush=True)
                sys.stdin.readline()
            answer = await outcome(kv, *words)
    await done(kv.close())
    return answer


async def main():
    while line := sys.stdin.readline():
        print(await serve(*line.split()), flush=True)


logging.disable(logging.WARNING)  # Of lost locks.
asyncio.run(main())
