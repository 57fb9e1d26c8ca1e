#!/usr/bin/python3
"""tests/e2e/client_redis.py - drives kvd with redis-py.

    client_redis.py uses PORT OTHERPORT     prints "ok ..." or "not ok ..." per test
    client_redis.py writes PORT STOPFILE    see 310_redis_failover.sh
"""
import logging
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.cluster import RedisCluster
from redis.sentinel import Sentinel

HOST, PORT = "127.0.0.1", int(sys.argv[2])
OPTIONS = {"socket_timeout": 90, "decode_responses": True}
logging.disable()  # RedisCluster logs the errors that tests expect.


def same(got, want):
    assert got == want, f"{got!r:.300} is not {want!r:.300}"


def until(is_true):
    end = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.02)


def raises(error, call):
    try:
        call()
    except error:
        return
    raise AssertionError(f"no {error.__name__}")


def single(port=PORT, db=1):
    return redis.Redis(HOST, port, db, **OPTIONS)


def other(db=1):
    return single(int(sys.argv[3]), db)


def message(listener):
    return next(m for m in listener.listen() if m["type"].endswith("message"))


# ---- single and cluster ----

def cache(r):
    keys = [f"py:page:{i}" for i in range(30)]
    same(r.get(keys[0]), None)
    for key in keys:
        same(r.set(key, "ü\r\n" + key, ex=3600), True)
    same([r.get(key) for key in keys], ["ü\r\n" + key for key in keys])
    assert 3000 < r.ttl(keys[0]) <= 3600
    same(set(r.scan_iter("py:page:*", count=7)), set(keys))
    same(r.delete(*keys), 30)
    same(r.set("py:brief", 1, px=20), True)
    until(lambda: r.get("py:brief") is None)


def session_store(r):
    same(r.hset("py:session", mapping={"user": "ada", "visits": 1}), 2)
    same(r.expire("py:session", 1000), True)
    same(r.hincrby("py:session", "visits"), 2)
    assert 0 < r.ttl("py:session") <= 1000
    same(r.expire("py:session", 90 * 86400), True)
    assert r.ttl("py:session") > 89 * 86400
    same(r.hgetall("py:session"), {"user": "ada", "visits": "2"})
    raises(redis.ResponseError, lambda: r.get("py:session"))


def rate_limiter(r):
    def hit(_):
        count = r.incr("py:rate")
        r.expire("py:rate", 1000, nx=True)
        return count

    with ThreadPoolExecutor(4) as pool:
        same(sorted(pool.map(hit, range(40))), list(range(1, 41)))
    r.incr("py:rate")
    assert 0 < r.ttl("py:rate") <= 1000


def lock(r):
    first, second = (r.lock("py:lock", timeout=1000) for _ in range(2))
    same(first.acquire(blocking=False), True)
    same(second.acquire(blocking=False), False)
    first.extend(5000)
    assert r.ttl("py:lock") > 5000
    raises(redis.exceptions.LockNotOwnedError, lambda: second.do_release("another token"))
    first.release()
    same(second.acquire(blocking=False), True)
    second.release()


def pipeline_without_transaction(r):
    p = r.pipeline(transaction=False)
    for i in range(200):
        p.set(f"py:p{i}", i).incr(f"py:p{i}").get(f"py:p{i}")
    same(p.execute(), [x for i in range(200) for x in (True, i + 1, str(i + 1))])


def channels(r):
    channel = "py:news:" + type(r).__name__
    listener = r.pubsub(host=HOST, port=PORT) if isinstance(r, RedisCluster) else r.pubsub()
    listener.subscribe(channel)
    publisher = other()
    until(lambda: publisher.pubsub_numsub(channel) == [(channel, 1)])
    same([publisher.publish(channel, i) for i in range(20)], [1] * 20)
    same([message(listener)["data"] for _ in range(20)], [str(i) for i in range(20)])
    listener.close()
    until(lambda: publisher.pubsub_numsub(channel) == [(channel, 0)])


# ---- single ----

def transaction(r):
    p = r.pipeline().zadd("py:window", {"a": 1, "b": 2.5}).zremrangebyscore("py:window", 0, 1)
    p.zrange("py:window", 0, -1, withscores=True).mset({"py:x": 1, "py:y": 2}).incr("py:y")
    r.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")(["py:x"], [9], p)
    same(p.execute(), [2, 1, [("b", 2.5)], True, 3, 10])
    raises(redis.ResponseError, r.pipeline().incr("py:x").incr("py:window").execute)
    same(r.get("py:x"), "10")


def watch(r):
    with r.pipeline() as p:
        p.watch("py:stock")
        other().set("py:stock", 0)
        p.multi()
        raises(redis.WatchError, p.set("py:stock", 99).execute)

    def add(p):
        count = int(p.get("py:stock"))
        p.multi()
        p.set("py:stock", count + 1)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda c: c.transaction(add, "py:stock"), [r, other()] * 15))
    same(r.get("py:stock"), "30")


def all_written_before_one_answer_is_read(r):
    """100,000 commands, whose answers are more than the sockets hold."""
    value = "v" * 300
    r.set("py:value", value)
    p = r.pipeline(transaction=False)
    for _ in range(50000):
        p.incr("py:many").get("py:value")
    same(p.execute(), [x for i in range(50000) for x in (i + 1, value)])


def notification_of_an_expired_key(r):
    r = single(db=3)
    same(r.config_set("notify-keyspace-events", "Ex"), True)
    listener = r.pubsub()
    listener.subscribe("__keyevent@3__:expired")
    same(next(listener.listen())["type"], "subscribe")
    other(3).set("py:deleted", 1, ex=1000)
    other(3).delete("py:deleted")
    other(3).set("py:ends", 1, px=20)
    same(message(listener)["data"], "py:ends")


def sentinel(r):
    sentinels = Sentinel([(HOST, int(sys.argv[3])), (HOST, PORT)], **OPTIONS)
    same(sentinels.discover_master("mymaster"), (HOST, int(sys.argv[3])))
    same(sentinels.master_for("mymaster", db=1).set("py:sentinel", "found"), True)
    same(sentinels.slave_for("mymaster", db=1).get("py:sentinel"), "found")
    same(r.get("py:sentinel"), "found")


# ---- cluster ----

def topology(r):
    same(len(r.get_primaries()), 3)
    same(r.cluster_keyslot("a{py}b"), r.keyslot("py"))
    same(r.cluster_info()["cluster_state"], "ok")


def keys_of_many_slots(r):
    pairs = {f"py:m{i}": str(i) for i in range(50)}
    r.mset_nonatomic(pairs)
    same(r.mget_nonatomic(list(pairs)), list(pairs.values()))
    same(set(r.keys("py:m*")), set(pairs))
    same(r.unlink(*pairs), 50)


def uses():
    both = (cache, session_store, rate_limiter, lock, pipeline_without_transaction, channels)
    for name, connect, tests in (
            ("single", single, (transaction, watch, all_written_before_one_answer_is_read,
                                notification_of_an_expired_key, sentinel)),
            ("cluster", lambda: RedisCluster(HOST, PORT, **OPTIONS),
             (topology, keys_of_many_slots))):
        for test in both + tests:
            title = f"redis-py, {name}: {test.__name__.replace('_', ' ')}"
            try:
                test(connect())
                print("ok", title, flush=True)
            except Exception:  # noqa: BLE001
                traceback.print_exc(file=sys.stdout)
                print("not ok", title, flush=True)


def writes(stop):
    r = single(db=0)
    for first in range(0, 1000000, 5):
        if os.path.exists(stop) or not os.path.isdir(os.path.dirname(stop)):
            break
        p = r.pipeline(transaction=False)
        for i in range(first, first + 5):
            p.set(f"python:{i}", i).incr("{count}python")
        for k, answer in enumerate(p.execute(raise_on_error=False)):
            print(f"error {answer}" if isinstance(answer, Exception) or not answer else
                  f"incr {answer}" if k % 2 else f"set {first + k // 2}", flush=True)


if sys.argv[1] == "uses":
    uses()
else:
    writes(sys.argv[3])
