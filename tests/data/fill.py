#!/usr/bin/python3
"""tests/data/fill.py - gives a cluster every kind of state, for make.sh.

    fill.py begin PORT            results that are soon forgotten, in each group
    fill.py many PORT             keys of one group, more than its log keeps
    fill.py all PORT              the rest; prints what clients must see afterwards
    fill.py soon PORT             keys that expire in ten seconds
    fill.py more PORT             what kvd 0.2.0 added; prints read-only requests that a restored backup passes, too
    fill.py options PORT          the same for the TTL options and Redis effects of kvd 0.3.0
    fill.py leases PORT           leased keys, lock attempts and snapshots of kvd 0.4.0; prints what clients must see
    fill.py forget PORT           waits five minutes, until an attempt is forgotten; prints the same
    fill.py results PORT          the stored results of transactions of kvd 0.5.0; prints the same
    fill.py replay PORT FILE      writes whose effect a later level changes; prints the same, and writes to FILE
                                  the retries whose values are stored only from level 19 on
    fill.py acks PORT             the receipts of `ack_all` of kvd 0.7.0; prints what clients must see
    fill.py fences PORT FILE      makes a group forget fencing marks; prints the same, and writes that of level 18 to FILE
    fill.py lease PORT NAME       takes or renews a lock for a week; prints what clients must see
    fill.py transact PORT PID     kills the node during cross-group transactions
    fill.py reshard PORT          adds group 4; prints what clients must see afterwards
    fill.py cancel PORT PID       cancels a job during a move, which waits while node 3 (PID) is paused
    fill.py prepare PORT PID...   opens two cross-group transactions, then kills the nodes

What is printed has a line per request: what it shows, [method, params], and what the answer
must have; tests/e2e/old_data.py asks again. An operator is asked for as ["above", N].
"""
import json
import os
import re
import select
import signal
import sys
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import old_data  # noqa: E402
import rpc  # noqa: E402

HOUR, DAY = 3600 * 1000, 24 * 3600 * 1000
TAGS = "{a}", "{b}", "{c}"  # One for each of three groups; begin() looks.
MOVED = "{i}"  # The job moves it to group 4; reshard() checks that.


def pause():
    """Waits 100 ms. time.sleep() fails with EINVAL under faketime 0.9.10."""
    select.select([], [], [], 0.1)


class Cluster:
    def __init__(self, port):
        self.port = port
        self.conn = old_data.Client(port)
        self.stamp = self.call("hello")["time"]

    def call(self, method, *params):
        """Sends it until there is a leader: nothing here has an unknown outcome."""
        for _ in range(100):
            try:
                return rpc.text(self.conn.call(method, *params))
            except rpc.RpcError as e:
                if e.code not in ("NO_LEADER", "BUSY", "TIMEOUT"):
                    raise
                pause()
        raise SystemExit(f"{method}: no leader")

    def until(self, done, method, *params):
        for _ in range(600):
            if done(self.call(method, *params)):
                return
            pause()
        raise SystemExit(f"{method} {params}: still not")

    def level(self):
        return self.call("cluster.status")["level"]

    def idem(self, name, **more):
        return {"idem": name, "stamp": self.stamp, **more}

    def session(self, seq, ack):
        return {"session": 4711, "seq": seq, "ack": ack, "stamp": self.stamp}


def begin(c):
    groups = [c.call("kv.put", t + "soon", "x", c.idem("soon", idem_ttl_ms=3000))["at"][0] for t in TAGS]
    if sorted(groups) != [1, 2, 3]:
        raise SystemExit(f"the tags {TAGS} lie in groups {groups}")


def many(c):
    for i in range(200):
        c.call("kv.put", "{a}many/%03d" % i, "value %d " % i * (i % 7))


def keys(c):
    """Each kind of write; {b} stands for the group that no snapshot was made of."""
    for t in TAGS:
        c.call("kv.put", t + "put", "a value")
        c.call("kv.put", t + "empty", "")
        rev = c.call("kv.put", t + "gone", "x")["rev"]
        c.call("kv.del", t + "gone", {"if_rev": rev})
        c.call("kv.cas", t + "cas", None, "1")
        c.call("kv.cas", t + "cas", "1", "2")
        c.call("kv.incr", t + "number", -12)
        c.call("kv.getset", t + "put", "another value")
        for i in range(5):
            c.call("kv.put", t + "range/%d" % i, "x")
        c.call("kv.txn", [["value", t + "cas", "=", "2"], ["rev", t + "cas", ">", 0], ["exists", t + "gone", "=", False],
                          ["lease", t + "cas", "=", 0], ["lock", t + "nobody's", "!=", 1]],
               [["put", t + "txn", "1"], ["incr", t + "txn", 1], ["get", t + "txn"], ["del", t + "empty"],
                ["range", t + "range/", t + "range0"], ["put", t + "txn/day", "x", 30 * DAY]],
               [["put", t + "txn", "not this one"]])
        c.call("kv.put", t + "expired", "x", {"ttl_ms": 1})
        c.until(lambda a: not a["found"], "kv.get", t + "expired")


def locks(c):
    week = {"ttl_ms": 7 * DAY}
    token = c.call("lock.acquire", "held", {"owner": "first", "value": "who", **week})["token"]
    c.call("lock.acquire", "held", {"owner": "second", "wait_ms": DAY, "deadline_ms": 50, **week})
    c.call("lock.acquire", "held", {"owner": "third", "wait_ms": 1, **week})  # It gives up.
    old = c.call("lock.acquire", "{b}passed on", {"owner": "first", **week})["token"]
    c.call("lock.release", "{b}passed on", old)
    new = c.call("lock.acquire", "{b}passed on", {"owner": "second", **week})["token"]
    c.call("lock.acquire", "run out", {"owner": "first", "ttl_ms": 100})
    c.until(lambda a: not a["holders"], "lock.info", "run out")
    s = [c.call("sem.acquire", "{b}two", 2, {"owner": o, **week}) for o in ("first", "second")]
    for t in TAGS:  # {b}: the lock's own group; the others note the token, by a write or by a read.
        c.call("kv.put", t + "fenced", "by the second", {"fence": ["{b}passed on", new]})
        c.call("kv.get", t + "fenced", {"fence": ["{b}two", s[1]["token"], s[1]["oldest"]]})
        c.call("kv.put", t + "two", "x", {"fence": ["{b}two", s[1]["token"], s[1]["oldest"]]})
    yield "a lock is held", ["lock.info", "held"], {
        "last_token": token, "waiting": 1, "holders": [{"token": token, "owner": "first", "value": "who"}]}
    yield "and refused to others", ["lock.acquire", "held", {"owner": "other"}], {"acquired": False}
    for t in TAGS:
        yield f"a write with an older fence is refused, {t}", [
            "kv.put", t + "fenced", "by the first", {"fence": ["{b}passed on", old]}], "FENCED"
        yield f"so is a read, {t}", ["kv.get", t + "fenced", {"fence": ["{b}passed on", old]}], "FENCED"
        yield f"and the newer one passes, {t}", [
            "kv.get", t + "fenced", {"fence": ["{b}passed on", new]}], {"value": "by the second"}
        yield f"so does a semaphore's older holder, {t}", [
            "kv.get", t + "two", {"fence": ["{b}two", s[0]["token"]]}], {"value": "x"}
    yield "the lock is released", ["lock.release", "held", token], {"released": True}
    yield "who waited has it, with a newer token", ["lock.acquire", "held", {"owner": "second"}], {
        "acquired": True, "token": ["above", token]}
    yield "a lock that was passed on is released", ["lock.release", "{b}passed on", new], {"released": True}
    yield "whoever takes it gets a newer token", ["lock.acquire", "{b}passed on", {"owner": "third"}], {
        "acquired": True, "token": ["above", new]}


def receipts(c):
    for t in TAGS:
        for request in (
                ["kv.incr", t + "once", 1, c.session(1, 1)],
                ["kv.incr", t + "once", 1, c.session(2, 1)],
                ["kv.incr", t + "once", 1, c.idem("order", idem_ttl_ms=DAY)],
                ["kv.cas", t + "once", "7", "8", c.idem("cas", idem_ttl_ms=DAY)],
                ["kv.del", t + "put", c.idem("del", idem_ttl_ms=DAY)]):
            answer = c.call(*request)
            want = {k: v for k, v in answer.items() if k != "at" and not (k == "value" and v is None)}
            yield f"a {request[0]} comes again, {t}", request, {**want, "repeated": True}
        yield f"each was applied once, {t}", ["kv.get", t + "once"], {"value": "3"}
    request = ["kv.delrange", "{b}range/1", "{b}range/3", c.session(3, 3)]
    deleted = c.call(*request)["deleted"]
    c.call("kv.put", "{b}range/1", "it is back")
    yield "a range delete comes again", request, {"deleted": deleted}
    yield "and deletes nothing", ["kv.get", "{b}range/1"], {"value": "it is back"}


def everything(c):
    keys(c)
    lines = [*locks(c), *receipts(c)]
    for group in (1, 3):
        c.call("cluster.set_w", group, 3)
    for t in TAGS:
        c.call("kv.put", t + "hour", "x", {"ttl_ms": HOUR})
        lines.append((f"a key for an hour has its time, {t}", ["kv.get", t + "hour"],
                      {"value": "x", "ttl_ms": ["above", HOUR // 2]}))
    quorums = [{"w": 3 if group["id"] in (1, 3) else 2} for group in c.call("cluster.status")["groups"]]
    lines.append(("W is what was set", ["cluster.status"], {"groups": quorums}))
    for t in TAGS:
        found = c.call("kv.range", t, t + "~", {"limit": 10000})
        lines.insert(0, (f"every key has its value and revision, {t}", ["kv.range", t, t + "~", {"limit": 10000}],
                         {"items": found["items"], "more": False}))
    for line in lines:
        print(json.dumps(line))


def soon(c):
    for t in TAGS:
        c.call("kv.getset", t + "~ends soon", "x", {"ttl_ms": 10 * 1000})


def pending_keys(c, name):
    """Returns the keys of transaction `name` by group."""
    return {c.call("kv.get", t)["at"][0]: f"pending/{name}/{t}" for t in TAGS}


def redis_types(c):
    """Writes every Redis type into databases 0 and 1, and yields the expected replies."""
    for db in (0, 1):
        for command in (
                "SET r:string text", "INCRBY r:number 42", "SET r:gone x", "DEL r:gone",
                f"SET r:ttl x PX {DAY}", "HSET r:hash name ann age 7", "SADD r:set x y z", "SREM r:set y",
                "ZADD r:zset 1.5 one 2 two", "HSET r:hash-ttl f v", f"PEXPIRE r:hash-ttl {DAY}",
                "BF.RESERVE r:bloom 0.001 4", "BF.MADD r:bloom a b c d e f"):
            c.call("redis", db, *command.split())
        for command, want in (
                ("GET r:string", "text"), ("TTL r:string", -1), ("GET r:number", "42"), ("EXISTS r:gone", 0),
                ("PTTL r:ttl", ["above", DAY - HOUR]), ("PTTL r:hash-ttl", ["above", DAY - HOUR]),
                ("TYPE r:hash", "hash"), ("HLEN r:hash", 2), ("HMGET r:hash name age", ["ann", "7"]),
                ("TYPE r:set", "set"), ("SCARD r:set", 2), ("SMISMEMBER r:set x y z", [1, 0, 1]),
                ("TYPE r:zset", "zset"), ("ZRANGE r:zset 0 -1 WITHSCORES", ["one", "1.5", "two", "2"]),
                ("BF.MEXISTS r:bloom a b c d e f other", [1, 1, 1, 1, 1, 1, 0])):
            yield f"Redis database {db}", ["redis", db, *command.split()], want
    sha = c.call("redis", 0, "SCRIPT", "LOAD", "return redis.call('HGET', KEYS[1], 'name')")
    yield "a loaded script runs", ["redis", 1, "EVALSHA", sha, 1, "r:hash"], "ann"


def more(c):
    # More than a journal of 1 MiB holds, so older log entries move into LMDB.
    for _ in range(20):
        c.call("kv.put", "{b}filler", "x" * 65536)
    c.call("kv.del", "{b}filler")
    lines = list(redis_types(c))
    # Keys of all groups commit in two phases; two slots of one group need one entry.
    c.call("kv.txn", [], [["put", "committed/" + t, "x"] for t in TAGS], [])
    first, *others = [f"wide/{i}" for i in range(20)]
    second = next(k for k in others if c.call("kv.get", k)["at"][0] == c.call("kv.get", first)["at"][0])
    c.call("kv.txn", [], [["put", first, "x"], ["put", second, "x"]], [])
    c.call("kv.put", "touched", "x")
    c.call("kv.touch", "touched", DAY)
    lines.append(("a touched key has its TTL", ["kv.get", "touched"], {"ttl_ms": ["above", DAY - HOUR]}))
    for name in ("decided", "undecided"):
        for key in pending_keys(c, name).values():
            c.call("kv.put", key, "old")
    for line in lines:
        print(json.dumps(line))


def ttl_options(c):
    """Writes the entries of feature levels 11 and 14, and yields the expected replies."""
    t, year = MOVED, 365 * DAY
    c.call("kv.put", t + "year", "x", {"long_ttl_ms": year})
    c.call("kv.incr", t + "incr", 1, {"ttl_ms": DAY})
    c.call("kv.cas", t + "incr", "1", "2", {"keep_ttl": True})
    c.call("kv.txn", [["number", t + "incr", "<", 10]],
           [["incr", t + "incr", 1, None, True], ["incr", t + "txn", 5, DAY], ["put", t + "txn", "kept", None, True]], [])
    yield "a TTL of a year", ["kv.get", t + "year", {"long_ttl": True}], {"ttl_ms": ["above", year - DAY]}
    for key, value in (("incr", "3"), ("txn", "kept")):
        yield "a TTL was kept", ["kv.get", t + key], {"value": value, "ttl_ms": ["above", DAY - HOUR]}
    # The second HSET changes the length of the first field, so its entry moves the others.
    for command in (f"HSET {t}hash a x b {'y' * 200} c {'z' * 200}", f"HSET {t}hash a longer",
                    f"PEXPIREAT {t}hash {c.stamp + year}", f"BF.MADD {t}r:bloom a b"):
        c.call("redis", 0, *command.split())
    for command, want in ((f"HMGET {t}hash a b c", ["longer", "y" * 200, "z" * 200]),
                          (f"BF.MEXISTS {t}r:bloom a b other", [1, 1, 0])):
        yield "a Redis key has moved", ["redis", 0, *command.split()], want


def options(c):
    for line in ttl_options(c):
        print(json.dumps(line))


def leased_keys(c, tag):
    """Binds keys to a lease that ends and to one that lasts, with each kind of put."""
    lock, first = "leased/" + tag, c.stamp * 1000

    def attempt(number, owner="first", **more):
        return {"owner": owner, "attempt": first + number, **more}

    former = c.call("lock.acquire", lock, attempt(1, ttl_ms=DAY))["token"]
    c.call("kv.put", lock + "/former", "x", {"lease": [lock, former]})
    c.call("lock.release", lock, former, attempt(2))
    token = c.call("lock.acquire", lock, attempt(3, ttl_ms=DAY))["token"]
    c.call("lock.acquire", lock, attempt(1, "second", ttl_ms=DAY, wait_ms=50))  # It gives up.
    c.call("lock.release", lock, 0, attempt(2, "second"))
    lease = [lock, token]
    for name in ("/put", "/unbound"):
        c.call("kv.put", lock + name, "x", {"lease": lease})
    c.call("kv.put", lock + "/unbound", "stays")
    c.call("kv.txn", [], [["put", lock + "/txn", "x", lease]], [])
    c.call("kv.txn", [], [["put", lock + "/cross", "x", lease], *(["incr", "leases/" + t, 1] for t in TAGS)], [])
    bound = [lock + name for name in ("/put", "/txn", "/cross")]

    yield "a late release is refused", ["lock.release", lock, 0, attempt(2)], "SESSION_EXPIRED"
    yield "so is a late acquire", ["lock.acquire", lock, attempt(1, "second")], "SESSION_EXPIRED"
    yield "a repeated attempt reports its token", ["lock.acquire", lock, attempt(3, ttl_ms=DAY)], {"token": token}
    yield "the key of a former lease is gone", ["kv.get", lock + "/former"], {"found": False}
    yield "that lease binds no key", ["kv.put", lock + "/former", "x", {"lease": [lock, former]}], "FENCED"
    for key in bound:
        yield "a key is leased", ["kv.get", key], {"value": "x", "leased": True}
    yield "a higher attempt releases the lock", ["lock.release", lock, token, attempt(4)], {"released": True}
    for key in bound:
        yield "which deletes its keys", ["kv.get", key], {"found": False}
    yield "but not one that was unbound", ["kv.get", lock + "/unbound"], {"value": "stays"}


def contended_snapshots(c):
    """Reads snapshots between writes, so that some of them take locks through the log at level 15."""
    request = ["kv.range", "busy/", "busy0", {"snapshot": True}]
    writes = [["kv.incr", "busy/" + t, 1] for t in TAGS]
    writes.append(["kv.txn", [], [["incr", "busy/txn" + t, 1] for t in TAGS], []])
    in_flight = 24
    for i, (method, *params) in enumerate([request, *writes * 3] * 12):
        c.conn.conn.send(method, params)
        if i >= in_flight:
            c.conn.conn.receive()
    for _ in range(in_flight):
        c.conn.conn.receive()
    yield "a snapshot has the same keys", request, {"items": c.call(*request)["items"]}
    for t in TAGS:
        yield "no snapshot has left a lock", ["kv.del", "busy/absent" + t], {"deleted": False}


def leases(c):
    for line in (*(line for t in (*TAGS, MOVED) for line in leased_keys(c, t)), *contended_snapshots(c)):
        print(json.dumps(line))


def forget(c):
    def release(owner):
        return ["lock.release", MOVED + "forgotten", 0, {"owner": owner, "attempt": c.stamp * 1000}]

    for i in range(20):
        if old_data.ask(c.conn, release(f"owner {i}")) == "SESSION_EXPIRED":
            print(json.dumps(["an attempt at a slot's floor is refused", release("another"), "SESSION_EXPIRED"]))
            return
        for t in TAGS:  # An idle group would checkpoint.
            c.call("kv.incr", "awake/" + t, 1)
        select.select([], [], [], 32)
    raise SystemExit("no attempt was forgotten")


def results(c):
    for i, tags in enumerate(([TAGS[1]], [MOVED], [*TAGS, MOVED])):
        for once in ({**c.session(1, 1), "session": 5000 + i}, c.idem(f"results{i}", idem_ttl_ms=DAY)):
            request = ["kv.txn", [], [["incr", "results/" + t, 1] for t in tags], [], once]
            print(json.dumps(["a retried transaction has its results", request,
                              {"repeated": True, "results": c.call(*request)["results"]}]))


def lines_write(path, lines):
    with open(path, "w", encoding="utf-8") as file:
        file.writelines(json.dumps(line) + "\n" for line in lines)


def lifetimes(c):
    """Changes keys that have a TTL or a lease, and yields what is left of their lifetimes."""
    lock = "{b}replay"
    lease = [lock, c.call("lock.acquire", lock, {"owner": "o", "ttl_ms": 7 * DAY})["token"]]
    writes = {
        "incr": lambda key: ["kv.incr", key, 1],
        "cas": lambda key: ["kv.cas", key, "1", "2"],
        "getset": lambda key: ["kv.getset", key, "2"],
        "txn": lambda key: ["kv.txn", [], [["incr", key, 1]], []],
        "cross": lambda key: ["kv.txn", [], [["incr", "replay/" + t, 1] for t in TAGS] + [["incr", key, 1]], []],
    }
    if c.level() >= 19:
        writes["dropping incr"] = lambda key: ["kv.incr", key, 1, {"keep_ttl": False}]
        writes["dropping cas"] = lambda key: ["kv.cas", key, "1", "2", {"keep_ttl": False}]
        writes["dropping txn"] = lambda key: ["kv.txn", [], [["incr", key, 1, None, False]], []]
    for name, write in writes.items():
        for kind, lifetime in (("ttl", {"ttl_ms": DAY}), ("lease", {"lease": lease})):
            key = f"{lock}/{name}/{kind}"
            c.call("kv.put", key, "1", lifetime)
            c.call(*write(key))
            got = c.call("kv.get", key)
            yield f"{name} has had its effect on a {kind}", ["kv.get", key, {"level": "stale"}], {
                "value": "2", "rev": got["rev"], "leased": got.get("leased"),
                "ttl_ms": got.get("ttl_ms") and ["above", DAY - HOUR]}


def replay(c, path):
    lines, retries = list(lifetimes(c)), []
    large = "x" * 5000  # Below level 19, a record of results holds 4,096 bytes.
    are_stored = c.level() >= 19
    for i, name in enumerate(("idem", "session")):
        key, counter = f"{{b}}replay/{name}", f"{{b}}replay/{name}/count"
        c.call("kv.put", key, large)
        for j, request in enumerate((
                ["kv.txn", [], [["get", key], ["incr", counter, 1]], []],
                ["kv.txn", [], [["get", key], ["incr", counter, 1], ["incr", "replay/{a}", 1]], []],
                ["kv.cas", key, "another value", "never written"],
                ["kv.getset", key, "small"],
                ["kv.getset", key, "last"])):
            request.append({**c.session(j + 1, 1), "session": 6000} if i else c.idem(f"replay{j}", idem_ttl_ms=DAY))
            first = c.call(*request)
            want = {k: first[k] for k in ("rev", "value", "results") if k in first}
            retries.append((f"a {request[0]} comes again", request, want if are_stored else ["either", want, "UNKNOWN"]))
        lines += [("each transaction was applied once", ["kv.get", counter, {"level": "stale"}], {"value": "2"}),
                  ("so was each getset", ["kv.get", key, {"level": "stale"}], {"value": "last", "rev": first["rev"]})]
    lines_write(path, retries)
    for line in lines:
        print(json.dumps(line))


def acks(c):
    """The keys are in two slots of one group, so the second write acknowledges the first."""
    keys = [f"acks/{i}" for i in range(20)]
    first, second = [k for k in keys if c.call("kv.get", k)["at"][0] == 2][:2]
    requests = [["kv.incr", key, 1, {**c.session(seq, seq), "session": 7000, "ack_all": True}]
                for seq, key in ((1, first), (2, second))]
    answers = [c.call(*request) for request in requests]
    print(json.dumps(["a write that was acknowledged in another slot is refused", requests[0], "SESSION_EXPIRED"]))
    print(json.dumps(["the last write comes again", requests[1], {"rev": answers[1]["rev"], "repeated": True}]))


def lease(c, name):
    token = c.call("lock.acquire", name, {"owner": "o", "ttl_ms": 7 * DAY, "attempt": c.stamp * 1000})["token"]
    print(json.dumps(["a long lease is held", ["lock.info", name], {"holders": [{"token": token}]}]))


def transact(c, pid):
    for i in range(400):
        c.conn.conn.send("kv.txn", [[], [["incr", f"pairs/{i % 20}/{t}", 1] for t in TAGS], []])
        if i >= 20:
            c.conn.conn.receive()
    os.kill(int(pid), signal.SIGKILL)


def fences(c, path):
    """All locks share a slot, so the floor that the forgotten marks leave is above the first tokens."""
    key, week = "{b}fenced", {"ttl_ms": 7 * DAY}

    def use(lock, owner):
        fence = [lock, c.call("lock.acquire", lock, {"owner": owner, **week})["token"]]
        c.call("kv.put", key, "x", {"fence": fence})
        return fence

    def pass_on(lock):
        former = use(lock, "first")
        c.call("lock.release", *former)
        return former, use(lock, "second")

    def pipelined(method, all_params):
        ids = [c.conn.conn.send(method, params) for params in all_params]
        replies = {reply[1]: reply for reply in (c.conn.conn.receive() for _ in ids)}
        assert all(reply[2] is None for reply in replies.values()), replies
        return [rpc.text(replies[i][3]) for i in ids]

    def put(fence):
        return ["kv.put", key, "x", {"fence": fence}]

    is_exact = c.level() >= 18
    held = use("{a}held", "first")
    former, successor = pass_on("{a}forgotten")
    for first in range(0, 10000, 200):  # A group keeps 10,000 marks.
        names = ["{a}%d" % i for i in range(first, first + 200)]
        grants = pipelined("lock.acquire", [[name, {"owner": "o", **week}] for name in names])
        tokens = [[name, grant["token"]] for name, grant in zip(names, grants)]
        pipelined("kv.get", [[key, {"fence": fence}] for fence in tokens])
        pipelined("lock.release", tokens)
    assert is_exact or old_data.ask(c.conn, put(held)) == "FENCED", "no floor was written"
    recent_former, recent = pass_on("{a}recent")

    always = [("a floor refuses a former holder", put(former), "FENCED"),
              ("a mark refuses a former holder", put(recent_former), "FENCED"),
              ("and accepts the current one", put(recent), {})]
    upgraded = [("a holder below the floor is accepted", put(held), {}),
                ("a former holder below the floor is refused", put(former), "FENCED"),
                ("its successor is accepted", put(successor), {}),
                *always]
    for line in always:
        print(json.dumps(line))
    lines_write(path, upgraded)


def hot_key(c):
    """Transactions contend for their second key, so that its group decides most of them."""
    requests = [["kv.txn", [], [["incr", f"{{a}}cold/{i}", 1], ["incr", "{b}hot", 1]], [],
                 c.idem(f"hot{i}", idem_ttl_ms=DAY)] for i in range(16)]
    for method, *params in requests:
        c.conn.conn.send(method, params)
    for _ in requests:
        assert c.conn.conn.receive()[2] is None
    for request in requests:
        yield "a transaction on a hot key comes again", request, {"repeated": True}
    yield "each was applied once", ["kv.get", "{b}hot"], {"value": "16"}


def nested_locks(c):
    """Takes an outer and an inner lock twice. Returns the options for writes below each pair."""
    pairs = []
    for owner in ("first", "second"):
        outer, inner = ([name, c.call("lock.acquire", name, {"owner": owner, "ttl_ms": 7 * DAY})["token"]]
                        for name in (MOVED + "outer", "{b}inner"))
        pairs.append({"fence": inner, "under": [outer]})
        c.call("kv.put", MOVED + "fenced", owner, pairs[-1])
        if owner == "first":
            c.call("lock.release", *inner)
            c.call("lock.release", *outer)
    return pairs


def replaced_holder(c):
    """Sends a write of a semaphore's former holder, whose token is above the oldest one held."""
    tokens = [c.call("sem.acquire", "{b}replaced", 2, {"owner": o, "ttl_ms": 7 * DAY})["token"] for o in "xy"]
    c.call("sem.release", "{b}replaced", tokens[1])
    request = ["kv.put", MOVED + "fenced", "late", {"fence": ["{b}replaced", tokens[1]]}]
    assert old_data.ask(c.conn, request) == "FENCED"
    yield "a semaphore's former holder is refused", request, "FENCED"


def job_ends(c):
    c.until(lambda a: not a.get("jobs"), "cluster.moves")


def reshard(c):
    t, tags = MOVED, (*TAGS, MOVED)
    start = c.conn.call("kv.range", "watched/", "watched0", {"token": b""})[b"token"].hex()
    for tag in tags:
        c.call("kv.put", "watched/" + tag, "before the job")
    lines = list(hot_key(c))
    former, current = nested_locks(c)
    for once in (c.session(1, 1), c.idem("moved", idem_ttl_ms=DAY)):
        request = ["kv.incr", t + "once", 1, once]
        answer = c.call(*request)
        lines.append(("a write from before the job comes again", request,
                      {"value": answer["value"], "rev": answer["rev"], "repeated": True}))

    waiter = old_data.connect(c.port)
    if c.level() >= 15:  # The handoff makes the leader repeat the waiter's attempt.
        c.call("lock.acquire", t + "awaited", {"owner": "holder", "ttl_ms": DAY})
        waiter.send("lock.acquire", [t + "awaited", {
            "owner": "waiter", "attempt": c.stamp * 1000, "wait_ms": 50000, "deadline_ms": 60000}])
        c.until(lambda a: a["waiting"], "lock.info", t + "awaited")
    c.call("cluster.set_groups", "1-4", 3)
    job_ends(c)
    groups = [c.call("kv.get", tag)["at"][0] for tag in tags]
    if sorted(groups) != [1, 2, 3, 4] or groups[-1] != 4:
        raise SystemExit(f"the tags {tags} lie in groups {groups}")

    c.call("kv.txn", [], [["put", "watched/" + tag, "after the job"] for tag in tags], [], c.idem("after"))
    c.call("kv.del", "watched/" + t)
    watch = ["watch", "watched/", start, 2 * len(tags) + 1]
    expiry = ["redis", 0, "PEXPIRETIME", t + "hash"]
    outer, token = current["under"][0]
    lines += [
        ("a watch resumes from before the job", watch, c.call(*watch)),
        ("a key has its Unix expiry time", expiry, c.call(*expiry)),
        ("each write was applied once", ["kv.get", t + "once"], {"value": "2"}),
        *replaced_holder(c),
        ("a former outer lock is refused", ["kv.put", t + "fenced", "late", {**current, "under": former["under"]}], "FENCED"),
        ("the current one passes", ["kv.get", t + "fenced", {"fence": [outer, token]}], {"value": "second"}),
        ("a lock that moved is held", ["lock.info", outer], {"holders": [{"token": token, "owner": "second"}]}),
        ("it is released", ["lock.release", outer, token], {"released": True}),
        ("its next token is higher", ["lock.acquire", outer, {"owner": "third"}], {"token": ["above", token]})]
    for line in lines:
        print(json.dumps(line))


def cancel(c, pid):
    """Group 5 is retired without having owned a slot."""
    os.kill(int(pid), signal.SIGSTOP)
    try:
        c.call("cluster.set_groups", "1-5", 4)
        c.until(lambda a: a["jobs"][0]["from"] != 0, "cluster.moves")
        c.call("cluster.cancel_groups")
    finally:
        os.kill(int(pid), signal.SIGCONT)
    job_ends(c)
    print(json.dumps(["the map is resharded", ["cluster.map"], {"sharding": c.call("cluster.map")["sharding"]}]))


def prepare(c, *pids):
    """Needs node 3 down and node 1 leading: groups 1 and 3 have W=3 and cannot commit.

    Both transactions have group 1 as coordinator and a prepared part in group 2. The DECIDE
    of "decided" is appended but not committed. "undecided" waits for the vote of group 3, and
    the nodes are killed within the 100 ms after which it would release its locks.
    """
    def metrics():
        with urllib.request.urlopen(f"http://127.0.0.1:{c.port + 2}/metrics") as page:
            found = dict(re.findall(r'^kvd_(\w+){group="2"} (\d+)$', page.read().decode(), re.M))
        return [int(found[name]) for name in ("txn_open", "group_delta_bytes", "group_checkpoints_total")]

    def send_and_wait(keys, parts, deadline_ms):
        """Returns whether a checkpoint of node 1 holds the transaction's part, as one of so many."""
        checkpoints = metrics()[2]
        c.conn.conn.send("kv.txn", [[], [["put", key, "new"] for key in keys], [], {"deadline_ms": deadline_ms}])
        deadline = time.monotonic() + min(3, deadline_ms / 1000 + 0.1)
        while time.monotonic() < deadline:
            now = metrics()
            if now[:2] == [parts, 0] and now[2] > checkpoints:
                return True
        return False

    decided, undecided = pending_keys(c, "decided"), pending_keys(c, "undecided")
    if not (send_and_wait([decided[g] for g in (1, 2)], 1, 60000) and
            any(send_and_wait([undecided[g] for g in (1, 2, 3)], 2, 300) for _ in range(10))):
        raise SystemExit("a prepared part was not checkpointed in time; run make.sh again")
    for pid in pids:
        os.kill(int(pid), signal.SIGKILL)
    for name, keys, want in (("decided", [decided[g] for g in (1, 2)], "new"), ("undecided", undecided.values(), "old")):
        print(json.dumps([f"all keys of the {name} transaction are {want}",
                          ["kv.txn", [], [["get", key] for key in keys], []], {"results": [{"value": want} for _ in keys]}]))
        for key in keys:
            print(json.dumps([f"{key} is unlocked", ["kv.cas", key, want, "later"], {"swapped": True}]))


if __name__ == "__main__":
    steps = {"begin": begin, "many": many, "all": everything, "more": more, "options": options, "results": results,
             "fences": fences, "leases": leases, "forget": forget, "reshard": reshard, "cancel": cancel,
             "prepare": prepare, "replay": replay, "acks": acks, "lease": lease, "transact": transact, "soon": soon}
    steps[sys.argv[1]](Cluster(int(sys.argv[2])), *sys.argv[3:])
