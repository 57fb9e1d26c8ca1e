"""tests/bench/work.py PORT CLIENTS ROUNDS PATTERN - run by work.sh.

Each client sends all but the last byte of its request, and then all send the last byte, so
that the requests complete in one iteration of the node's event loop. Another process pings
the node meanwhile, with session.open, which needs no disk. The figure is the median over the rounds of the longest ping.
"""
import json
import multiprocessing
import selectors
import socket
import statistics
import sys
import time

import msgpack
from rpc import Conn

PORT, CLIENTS, ROUNDS = map(int, sys.argv[1:4])
MIB = 1024 * 1024
KEYS = 10000
WATCHES = 60000
admin = Conn(PORT)


# ---- requests ----

def rpc(method, *params):
    return msgpack.packb([0, 1, method, list(params)])


def resp(*commands):
    out = []
    for command in commands:
        words = [w if isinstance(w, bytes) else str(w).encode() for w in command]
        out += [b"*%d\r\n" % len(words)] + [b"$%d\r\n%s\r\n" % (len(w), w) for w in words]
    return b"".join(out)


def http(method, **fields):
    body = json.dumps(fields).encode()
    return (f"POST /v1/{method} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n").encode() + body


def redis(*commands):
    return resp(*commands, ["quit"])


def is_complete(request, reply):
    """MessagePack-RPC leaves the connection open; the other protocols close it."""
    if request[0] != 0x94:
        return False
    try:
        msgpack.unpackb(reply, raw=True, strict_map_key=False)
    except ValueError:
        return False
    return True


def error_of(request, reply):
    if request[0] == 0x94:
        return msgpack.unpackb(reply, raw=True, strict_map_key=False)[2]
    if request.startswith(b"POST"):
        return None if reply.startswith(b"HTTP/1.1 200") else reply[-200:]
    at = (b"\n" + reply).find(b"\n-")
    return None if at < 0 else reply[at:at + 200]


def together(requests):
    """Returns the requests' errors, with None for a success."""
    selector, replies = selectors.DefaultSelector(), [bytearray() for _ in requests]
    socks = [socket.create_connection(("127.0.0.1", PORT), timeout=90) for _ in requests]
    for i, (sock, request) in enumerate(zip(socks, requests)):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.sendall(request[:cut(request)])
        selector.register(sock, selectors.EVENT_READ, i)
    time.sleep(0.05)
    for sock, request in zip(socks, requests):
        sock.sendall(request[cut(request):])
    while selector.get_map():
        events = selector.select(90)
        if not events:
            raise SystemExit("work: no reply for 90 s")
        for key, _ in events:
            data = socks[key.data].recv(4 * MIB)
            replies[key.data] += data
            if not data or is_complete(requests[key.data], replies[key.data]):
                selector.unregister(key.fileobj)
                socks[key.data].close()
    return [error_of(request, bytes(reply)) for request, reply in zip(requests, replies)]


def cut(request):
    return -1 - (len(redis()) if request.startswith(b"*") else 0)


# ---- the operations: a name, and a function of the client's number ----

def keys_put(prefix):
    for first in range(0, KEYS, 500):
        for i in range(first, first + 500):
            admin.send("kv.put", [f"{prefix}{i:05}", b"v" * 90])
        for _ in range(500):
            admin.receive()


def delrange(i):
    keys_put(f"d{i}/")
    return rpc("kv.delrange", f"d{i}/", f"d{i}0")


def keys_deleted(i):
    names = [f"{{m{i}}}{k}" for k in range(25000)]
    for first in range(0, len(names), 5000):
        together([redis(["mset"] + [w for name in names[first:first + 5000] for w in (name, 1)])])
    return redis(["del"] + names)


def flushdb(i):
    together([redis(["select", 1], ["mset"] + [w for k in range(9999) for w in (f"{{f{i}}}{k}", 1)])])
    return redis(["select", 1], ["flushdb"])


MEMBERS = [w for k in range(40000) for w in (k, f"m{k:06}")]
OPERATIONS = [
    ("`kv.put` of 1 MiB", lambda i: rpc("kv.put", f"big{i}", b"v" * MIB)),
    ("`kv.get` of 1 MiB", lambda i: rpc("kv.get", "big")),
    ("`kv.range` of 10,000 keys", lambda i: rpc("kv.range", "k/", "k0", {"limit": KEYS})),
    ("`kv.count` of 10,000 keys", lambda i: rpc("kv.count", "k/", "k0")),
    ("`kv.delrange` of 10,000 keys", delrange),
    ("`kv.txn` of 128 puts and 1.4 MiB, across groups",
     lambda i: rpc("kv.txn", [], [["put", f"t{i}/{k}", b"v" * 11500] for k in range(128)], [])),
    ("`kv.txn` of 128 gets, across groups",
     lambda i: rpc("kv.txn", [], [["get", f"k/{k:05}"] for k in range(128)], [])),
    ("`bf.madd` of 1,000 items", lambda i: rpc("bf.madd", f"bf{i}", [f"{time.time()}{k}" for k in range(1000)])),
    ("`sem.info` with 512 holders", lambda i: rpc("sem.info", "sem")),
    ("HTTP `kv.put` of 1 MiB", lambda i: http("kv.put", key=f"big{i}", value="v" * MIB)),
    ("HTTP `kv.put` of 3 MiB of JSON escapes", lambda i: http("kv.put", key=f"big{i}", value="\1" * (MIB // 2 - 99))),
    ("HTTP `kv.get` of 1 MiB of control characters", lambda i: http("kv.get", key="controls")),
    ("HTTP `kv.range` of 10,000 keys", lambda i: http("kv.range", prefix="k/", limit=KEYS)),
    ("Redis MSET of 9,999 keys", lambda i: redis(["mset"] + [w for k in range(9999) for w in (f"{{s{i}}}{k}", 1)])),
    ("Redis MGET of 10,000 keys, across slots", lambda i: redis(["mget"] + [f"k/{k:05}" for k in range(KEYS)])),
    ("Redis DEL of 25,000 keys", keys_deleted),
    ("Redis pipeline of 10,000 GETs", lambda i: redis(*[["get", f"k/{k:05}"] for k in range(KEYS)])),
    ("Redis KEYS with a pattern", lambda i: redis(["keys", "*/*1*2*3*"])),
    ("Redis FLUSHDB of 9,999 keys", flushdb),
    ("Redis ZADD of 40,000 members", lambda i: redis(["del", f"z{i}"], ["zadd", f"z{i}"] + MEMBERS)),
    ("Redis ZRANGE of 40,000 members", lambda i: redis(["zrange", "{z}", 0, -1, "withscores"])),
    ("Redis ZUNIONSTORE of 40,000 members", lambda i: redis(["zunionstore", f"{{z}}{i}", 2, "{z}", "{z}"])),
    ("Redis script that reaches its limit", lambda i: redis(["eval", "while true do end", 1, f"k{i}"])),
]


def prepare():
    admin.call("kv.put", "big", b"v" * MIB)
    admin.call("kv.put", "controls", b"\1" * MIB)
    keys_put("k/")
    for k in range(512):
        admin.call("sem.acquire", "sem", 512, {"owner": f"{k:0128}", "value": "v" * 512, "ttl_ms": 3600000})
    together([redis(["zadd", "{z}"] + MEMBERS)])


# ---- measuring ----

def ping_forever(longest):
    conn = Conn(PORT)
    while True:
        began = time.monotonic()
        conn.call("session.open")
        longest.value = max(longest.value, time.monotonic() - began)
        time.sleep(0.001)


def longest_ping_ms(longest, action):
    time.sleep(0.3)  # Lets the preparation's writes reach LMDB.
    longest.value = 0
    action()
    time.sleep(0.1)
    if longest.value == 0:
        raise SystemExit("work: no ping was answered")
    return 1000 * longest.value


def operation_ms(longest, name, make, clients):
    requests, errors = [make(i) for i in range(clients)], []
    ms = longest_ping_ms(longest, lambda: errors.extend(together(requests)))
    failed = [e for e in errors if e is not None]
    # Under load, some requests may be refused with a reason.
    if (len(failed) == clients) != ("its limit" in name):
        raise SystemExit(f"work: {name}: unexpected result: {errors[0]!r}")
    return ms


def watches_ms(longest):
    """Returns the figures for one change that all watches match, and for ending them."""
    conn = Conn(PORT)
    for _ in range(WATCHES // 500):
        for _ in range(500):
            conn.send("kv.watch", ["watched"])
        if any(conn.receive()[2] is not None for _ in range(500)):
            raise SystemExit("work: a watch was refused")

    def change():
        admin.call("kv.put", "watched", b"v" * 100)
        for _ in range(WATCHES):
            conn.receive()

    def end():
        conn.close()
        time.sleep(0.05)
        admin.call("session.open")

    return longest_ping_ms(longest, change), longest_ping_ms(longest, end)


def main():
    longest = multiprocessing.Value("d", 0.0, lock=False)
    prepare()
    multiprocessing.get_context("fork").Process(target=ping_forever, args=(longest,), daemon=True).start()
    print(f"| Operation | Longest wait, one client | {CLIENTS} clients at once |\n|---|---|---|")
    for name, make in OPERATIONS:
        if sys.argv[4] in name:
            cells = [statistics.median(operation_ms(longest, name, make, clients) for _ in range(ROUNDS))
                     for clients in (1, CLIENTS)]
            print(f"| {name} | {cells[0]:.0f} ms | {cells[1]:.0f} ms |", flush=True)
    if sys.argv[4] in "watches":
        change, end = map(statistics.median, zip(*[watches_ms(longest) for _ in range(ROUNDS)]))
        print(f"| A change that {WATCHES:,} watches match | {change:.0f} ms | |")
        print(f"| Ending {WATCHES:,} watches of one key | {end:.0f} ms | |")


main()
