#!/usr/bin/python3
"""tests/e2e/size_limits.py - sends the largest requests of docs/limits.md, one at a time and without retries.

    size_limits.py                        lists the checks, in the order in which they must run
    size_limits.py CHECK GROUPS PORT...   runs one check through each node
"""
import http.client
import json
import socket
import sys
import time

import rpc

MIB = 1 << 20
VALUE = bytes(MIB)  # JSON needs six bytes for a NUL.
CHECKS = {}


class Node:
    """One connection for each protocol."""

    def __init__(self, port):
        self.port = port
        self.conn = rpc.Conn(port)
        self.web = http.client.HTTPConnection("127.0.0.1", port, timeout=90)
        self.resp = socket.create_connection(("127.0.0.1", port), timeout=90).makefile("rwb")

    def call(self, method, *params):
        return {k.decode(): v for k, v in self.conn.call(method, *params).items()}

    def http(self, verb, path, body=None):
        self.web.request(verb, "/v1/" + path, body, {"Content-Type": "application/json"})
        response = self.web.getresponse()
        self.pause(response.length)
        data = response.read()
        assert response.status == 200, data[:300]
        return data

    def pause(self, length):
        """Leaves a large response unread for a while. Other clients must still be served."""
        if length > 8 * MIB:
            time.sleep(0.05)
            rpc.Conn(self.port).call("kv.get", "missing")

    def post(self, method, **fields):
        return json.loads(self.http("POST", method, json.dumps(fields)))

    def redis(self, *words):
        words = [w if isinstance(w, bytes) else str(w).encode() for w in words]
        self.resp.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))
        self.resp.flush()
        return self.redis_reply()

    def redis_reply(self):
        line = self.resp.readline().rstrip()
        kind, rest = line[:1], line[1:]
        if kind in (b"", b"-"):
            raise rpc.RpcError(rest.decode() or "closed")
        if kind == b"*":
            return [self.redis_reply() for _ in range(int(rest))]
        if kind == b"$":
            return None if rest == b"-1" else self.resp.read(int(rest) + 2)[:-2]
        return int(rest) if kind == b":" else rest

    def fill(self, keys, value):
        step = min(500, MIB // (len(value) + 1) + 1)
        for at in range(0, len(keys), step):
            for _ in [self.conn.send("kv.put", [key, value]) for key in keys[at:at + step]]:
                error = self.conn.receive()[2]
                assert error is None, error

    def events(self, count):
        events = []
        while len(events) < count:
            events += [e for e in self.conn.receive()[2][1] if e[0] != b"progress"]
            assert not events or events[-1][0] != b"end", events[-1]
        return events


def check(function):
    CHECKS[function.__name__] = function


def names(prefix, count, length=0):
    return [f"{prefix}{i:05}".ljust(length, ".") for i in range(count)]


def error_of(function, *args):
    try:
        function(*args)
    except rpc.RpcError as e:
        return str(e)
    return "no error"


@check
def keys_and_values(nodes, _):
    key = "k" * 480
    for n in nodes:
        n.call("kv.put", key, VALUE)
        assert n.call("kv.getset", key, VALUE)["value"] == VALUE
        for level in "linearizable", "quorum":
            assert n.call("kv.get", key, {"level": level})["value"] == VALUE
        n.http("PUT", "kv/" + key, VALUE)
        assert n.http("GET", "kv/" + key) == VALUE
        assert n.post("kv.get", key=key)["value"].encode() == VALUE
        assert n.redis("SET", key, VALUE, "GET") == VALUE
        n.http("POST", "kv.put", json.dumps({"key": key, "value": "\n" * MIB}).ljust(3 * MIB))
        assert error_of(n.call, "kv.put", key, VALUE + b"x").startswith("TOO_LARGE")


@check
def large_values_in_all_groups(nodes, groups):
    keys = names("big/", max(groups, 16))
    nodes[0].fill(keys, VALUE)
    for n in nodes:
        page = n.call("kv.range", "big/", "big0")
        assert [item[:2] for item in page["items"]] == [[key.encode(), VALUE] for key in keys[:2]] and page["more"]
        assert n.post("kv.range", begin=page["next"].decode())["items"][0]["key"] == keys[2]
        assert n.call("kv.count", "big/", "big0")["count"] == len(keys)
        assert n.redis("MGET", *keys[:15]) == [VALUE] * 15
        assert error_of(n.redis, "MGET", *keys[:16]).startswith("ERR")


@check
def reads_beyond_the_limit(nodes, groups):
    gets = [["get", key] for key in names("big/", min(max(groups, 16), 128))]
    for n in nodes:
        for error in (error_of(n.call, "kv.range", "big/", "big0", {"snapshot": True}),
                      error_of(n.call, "kv.txn", [], gets, []),
                      error_of(n.call, "kv.txn", [], gets[1:] + [["put", "a", "b"]], [])):
            assert error.startswith("TOO_LARGE"), error


@check
def large_values_change_and_are_deleted(nodes, groups):
    keys = names("big/", max(groups, 16))
    for key in keys:
        assert nodes[1].redis("SETRANGE", key, 7, "x") == MIB
    deleted = 0
    while deleted < len(keys):
        step = nodes[2].call("kv.delrange", "big/", "big0")
        deleted += step["deleted"]
        assert step["more"] == (deleted < len(keys))


@check
def pages_and_snapshots(nodes, _):
    nodes[0].fill(names("many/", 10000), bytes(94))
    nodes[1].fill(names("page/", 3000), bytes(2000))
    nodes[2].fill(names("two/", 2), VALUE[9:])
    for n in nodes:
        assert len(n.call("kv.range", "many/", "many0", {"limit": 10000})["items"]) == 10000
        assert len(n.post("kv.range", prefix="many/", snapshot=True)["items"]) == 10000
        assert len(n.call("kv.range", "page/", "page0")["items"]) == 2 * MIB // 2010 + 1
        assert len(n.post("kv.range", prefix="two/", snapshot=True)["items"]) == 2
        ranges = [["range", key, key + "~"] for key in names("many/", 16)]
        assert len(n.call("kv.txn", [], ranges, [])["results"]) == 16
    assert nodes[0].call("kv.delrange", "many/", "many0", {"limit": 10000})["deleted"] == 10000


@check
def transactions(nodes, _):
    for n in nodes:
        for prefix in "{txn}", "txn/":
            keys = names(prefix, 128)
            compares = [["rev", key, ">=", 0] for key in keys]
            assert n.call("kv.txn", compares, [["put", key, bytes(12150)] for key in keys], [])["succeeded"]
            assert len(n.post("kv.txn", then=[["get", key] for key in keys])["results"]) == 128
    keys = names("{replaced}", 16)
    nodes[0].fill(keys, VALUE[100:])
    pos = bytes.fromhex(nodes[0].post("kv.range", prefix="{replaced}", limit=1)["token"])  # A follower may lag.
    for n in nodes:
        n.call("kv.watch", "{replaced}", {"prefix": True, "prev": True, "pos": pos})
    assert Node(nodes[0].port).call("kv.txn", [], [["del", key] for key in keys], [])["succeeded"]
    for n in nodes:
        assert len(n.events(16)) == 16


@check
def watches(nodes, _):
    writer = Node(nodes[0].port)
    puts = [["put", key, bytes(MIB * 3 // 4 - 100)] for key in names("{watched}", 2)]
    writer.call("kv.txn", [], puts, [])
    for n in nodes:
        n.call("kv.get", puts[0][1])
    starts = [n.call("kv.watch", "{watched}", {"prefix": True, "prev": True})["pos"] for n in nodes]
    writer.call("kv.txn", [], puts, [])
    for n, pos in zip(nodes, starts):
        assert [e[4] for e in n.events(2)] == [put[2] for put in puts]
        assert len(n.post("kv.watch", prefix="{watched}", prev=True, pos=pos.hex(), wait_ms=50000)["events"]) == 2


@check
def leased_keys(nodes, _):
    name = "{lease}".ljust(256, ".")
    token = nodes[0].call("lock.acquire", name, {"owner": "o" * 128, "ttl_ms": 600000})["token"]
    for key in names("{lease}", 256, 480):
        nodes[1].call("kv.put", key, bytes(4096), {"lease": [name, token]})
    assert nodes[2].call("lock.release", name, token)["released"]


@check
def redis_commands(nodes, _):
    keys = names("{redis}", 3)
    nodes[0].fill(keys, VALUE[100:])
    for n in nodes:
        assert n.redis("MGET", *keys) == [VALUE[100:]] * 3
        n.redis("WATCH", *names("{redis}w", 1023))
        n.redis("MULTI")
        n.redis("SET", "{redis}a", VALUE)
        n.redis("HSET", "{redis}b", "field", bytes(MIB // 2 - 70000))
        assert len(n.redis("EXEC")) == 2
        script = "local t = {} for i = 1, 12 do t[i] = redis.call('GETRANGE', KEYS[1], i, -1) end return #t"
        assert n.redis("EVAL", script, 1, keys[0]) == 12
    nodes[1].redis("MSET", *(word for key in names("{mset}", 9999) for word in (key, bytes(100))))
    assert nodes[2].redis("DEL", *names("{mset}", 25000)) == 9999
    for n in nodes:
        n.redis("SUBSCRIBE", "c" * 512)
    Node(nodes[0].port).redis("PUBLISH", "c" * 512, VALUE)
    for n in nodes:
        assert n.redis_reply()[2] == VALUE


@check
def redis_memory(nodes, _):
    n = nodes[0]
    n.redis("MULTI")
    for key in names("{memory}", 40):
        n.redis("SETRANGE", key, 900000, "x")
        n.redis("SETRANGE", key, 1000000, "x")
    error = error_of(n.redis, "EXEC")
    assert error.startswith("ERR") and ("96 MiB" in error or "--memory-bytes" in error), error


@check
def redis_keys(nodes, _):
    for tag in range(17):
        nodes[0].redis("MSET", *(word for key in names(f"long/{{{tag}}}", 2000, 480) for word in (key, "")))
    for n in nodes:
        assert len(n.redis("KEYS", "long/*")) == 34000


if len(sys.argv) == 1:
    print("\n".join(CHECKS))
else:
    CHECKS[sys.argv[1]]([Node(int(port)) for port in sys.argv[3:]], int(sys.argv[2]))
