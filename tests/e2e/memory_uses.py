#!/usr/bin/python3
"""tests/e2e/memory_uses.py - loads that each fill one of a node's tables or buffers.

    memory_uses.py              prints the names of the loads
    memory_uses.py NAME PORT    runs a load on the node at PORT, and prints the replies by kind

A load ends after its count of requests, after $LOAD_S seconds (20), or when the node has neither read nor sent anything
for IDLE_S. It fails if it has not met the refusal that it names, or if the node does not serve a write afterwards.
"""
import collections
import itertools
import os
import re
import resource
import selectors
import socket
import sys
import time

import msgpack

from rpc import Conn, RpcError

LOAD_S = float(os.environ.get("LOAD_S", 20))
IDLE_S = 3
CROWD = 4000  # Connections, just below --max-connections.
HOUR_MS = 3_600_000
KIB = 1024

LOADS = {}
replies = collections.Counter()
port = 0


def load(refusal=None):
    """Registers a load. `refusal` is a part of the error that it must meet."""
    return lambda function: LOADS.setdefault(function.__name__, (function, refusal))


def count_reply(error):
    replies[re.sub(r"^(\w+) \d+ ms:|(?<=group )\d+", r"\1", error.decode(errors="replace")) if error else "ok"] += 1


class Client:
    """Sends an iterable of messages without waiting for their replies."""

    def __init__(self, messages, reads):
        self.sock = socket.socket()
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 * KIB)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * KIB if reads else 4 * KIB)
        self.sock.connect(("127.0.0.1", port))
        self.sock.setblocking(False)
        self.messages, self.unsent = iter(messages), memoryview(b"")
        self.events = selectors.EVENT_WRITE | (selectors.EVENT_READ if reads else 0)
        self.unpacker = None

    def write(self):
        if not self.unsent:
            chunk = bytearray()
            while len(chunk) < 64 * KIB and (message := next(self.messages, None)):
                chunk += message
            self.unsent = memoryview(chunk)
        if self.unsent:
            self.unsent = self.unsent[self.sock.send(self.unsent):]
        else:
            self.events &= ~selectors.EVENT_WRITE

    def read(self):
        data = self.sock.recv(256 * KIB)
        if not data:
            raise ConnectionResetError
        if self.unpacker is None:
            self.unpacker = data[0] in (0x93, 0x94) and msgpack.Unpacker(raw=True, read_size=KIB)
        if self.unpacker:
            self.unpacker.feed(data)
            for message in self.unpacker:
                if message[0] == 1:
                    count_reply(message[2])
        else:
            for error in re.findall(rb"^(?:-|HTTP/1.1 (?=[45]))(.*)\r\n", data, re.M):
                count_reply(error)


clients = []  # They stay connected until the load ends.


def run(streams, reads=True):
    """Opens a connection for each iterable of messages, and sends them all."""
    selector = selectors.DefaultSelector()
    for messages in streams:
        clients.append(Client(messages, reads))
        selector.register(clients[-1].sock, clients[-1].events, clients[-1])
    end = time.monotonic() + LOAD_S
    while time.monotonic() < end and (ready := selector.select(IDLE_S)):
        for key, events in ready:
            client = key.data
            try:
                if events & selectors.EVENT_READ:
                    client.read()
                if events & selectors.EVENT_WRITE:
                    client.write()
            except ConnectionError:
                replies["closed"] += 1
                client.events = 0
            if client.events:
                selector.modify(client.sock, client.events, client)
            else:
                selector.unregister(client.sock)


def spread(message, count, connections=2):
    """Sends message(i) for each i below count."""
    run(map(message, range(first, count, connections)) for first in range(connections))


def rpc(method, *params, **options):
    return msgpack.packb([0, 1, method, [*params, options]])


def redis(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def call(method, *params):
    return Conn(port).call(method, *params)


def padded(i, length):
    return b"%0*d" % (length, i)


def now_ms():
    return call("hello")[b"time"]


# ---- tables in memory ----

@load("for the leases of locks")
def locks():
    spread(lambda i: rpc("lock.acquire", padded(i, 256), owner=padded(i, 128), ttl_ms=HOUR_MS), 200_000)


@load("for the leases of locks")
def semaphores():
    spread(lambda i: rpc("sem.acquire", padded(i // 16, 256), 16, owner=padded(i, 128), ttl_ms=HOUR_MS), 200_000)


@load("BUSY")
def lock_waiters():
    spread(lambda i: rpc("lock.acquire", padded(i % 5000, 256), owner=padded(i, 128), ttl_ms=HOUR_MS, wait_ms=HOUR_MS),
           200_000, 200)


@load("BUSY")
def lock_followers():
    spread(lambda i: rpc("lock.info", padded(i, 256), after=0, wait_ms=50_000, deadline_ms=60_000), 200_000, 200)


@load("BUSY")
def fill_tokens():
    spread(lambda i: rpc("kv.get", padded(i, 480), fill_ms=60_000), 200_000)


@load("BUSY")
def watches():
    spread(lambda i: rpc("kv.watch", padded(i, 480)), 200_000)


@load("BUSY")
def transactions():
    value = bytes(8 * KIB)
    spread(lambda i: rpc("kv.txn", [], [["put", padded((8 * i + k) % 4001, 200), value] for k in range(8)], []),
           20_000, 16)


@load()
def scripts():
    text = b"return '%s' -- " % (b"x" * 20 * KIB)
    spread(lambda i: redis("eval", text + padded(i, 8), 0) if i % 2 else redis("script", "load", text + padded(i, 8)),
           30_000)


@load("for subscribed channels")
def channels():
    spread(lambda i: redis("subscribe", padded(i, 512)), 200_000)


@load()
def scan_cursors():
    spread(lambda i: rpc("kv.put", padded(i, 480), b""), 100)
    spread(lambda i: redis("scan", 0, "count", 1, "match", padded(i, 1024)), 50_000)


# ---- tables on disk ----

@load()
def sessions():
    stamp = now_ms()
    spread(lambda i: rpc("kv.getset", padded(i % 1000, 8), bytes(200), session=i + 1, seq=1, stamp=stamp), 1_000_000)


@load()
def idempotency_keys():
    spread(lambda i: rpc("kv.put", padded(i % 1000, 8), b"", idem=padded(i, 255)), 1_000_000)


@load()
def ttl_keys():
    spread(lambda i: rpc("kv.put", padded(i, 200), b"", ttl_ms=HOUR_MS), 1_000_000)


@load()
def lock_attempts():
    attempt = 1000 * now_ms()
    spread(lambda i: rpc("lock.release", padded(i, 256), 0, owner=padded(i, 128), attempt=attempt), 1_000_000)


# ---- buffers of connections ----

@load("memory for input")
def multi_blocks():
    run([redis("multi")] + [redis("set", "k", bytes(30 * KIB))] * 4 for _ in range(CROWD))


@load("memory for input")
def watched_keys():
    command = redis("watch", *(b"{t}" + padded(i, 470) for i in range(120)))
    run([command] for _ in range(CROWD))


@load()
def partial_messages():
    value = bytes(200 * KIB)
    request = b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(value), value)
    messages = [rpc("kv.put", "k", value), redis("set", "k", value), request]
    run([messages[i % 3][:-1]] for i in range(CROWD))


@load()
def partial_headers():
    run([b"GET /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nX: " + b"x" * 16_000] for _ in range(CROWD))


@load()
def input_behind_lock_waits():
    rest = [redis("set", "k", bytes(30 * KIB))] * 10
    run([redis("kvd", "lock", i % 8, f"o{i}", HOUR_MS, "wait", HOUR_MS), *rest] for i in range(CROWD))


@load()
def input_behind_http_polls():
    body = b'{"key":"k","wait_ms":50000}'
    request = (b"POST /v1/kv.watch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
               b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
    run([request * 1000] for _ in range(CROWD))


@load()
def rpc_pipelines():
    pipeline = b"".join(rpc("kv.put", padded(i, 8), bytes(100)) for i in range(2000))
    run([pipeline] for _ in range(CROWD))


@load()
def redis_read_pipelines():
    pipeline = b"".join(redis("get", padded(i, 400)) for i in range(300))
    run([pipeline] for _ in range(CROWD))


@load()
def redis_set_pipelines():
    pipeline = b"".join(redis("set", padded(i, 8), bytes(KIB)) for i in range(150))
    run([pipeline] for _ in range(CROWD))


@load()
def redis_multi_key_commands():
    keys = [padded(i, 8) for i in range(300)]
    commands = [redis("mget", *keys), redis("del", *keys)]
    run([commands[i % 2]] * 10 for i in range(CROWD))


def unread(message):
    call("kv.put", "k", bytes(15 * KIB))
    run((itertools.repeat(message, 5000) for _ in range(CROWD)), reads=False)


@load()
def unread_rpc_replies():
    unread(rpc("kv.get", "k"))


@load()
def unread_redis_replies():
    unread(redis("get", "k"))


@load()
def unread_http_replies():
    unread(b"GET /v1/kv/k HTTP/1.1\r\nHost: localhost\r\n\r\n")


@load()
def unread_messages():
    run(([redis("subscribe", "news")] for _ in range(CROWD)), reads=False)
    spread(lambda i: redis("publish", "news", bytes(2 * KIB)), 2000)


@load()
def unread_events():
    run(([rpc("kv.watch", "k")] for _ in range(CROWD)), reads=False)
    spread(lambda i: rpc("kv.put", "k", bytes(2 * KIB)), 2000)


@load()
def idle_after_large_replies():
    call("kv.put", "a", bytes(100 * KIB))
    run([redis("mget", "a", "b", "c"), redis("echo", bytes(100 * KIB))] for _ in range(CROWD))


def serves_again():
    end = time.monotonic() + 60
    while time.monotonic() < end:
        try:
            return call("kv.put", "after", "the load")
        except (RpcError, EOFError, ConnectionResetError):
            time.sleep(0.2)
    return False


def main(name):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    function, refusal = LOADS[name]
    function()
    for reply, count in replies.most_common(4):
        print(count, reply)
    for client in clients:
        client.sock.close()
    if refusal and not any(refusal in reply for reply in replies):
        sys.exit(f"no reply has '{refusal}'")
    if any(reply.startswith("BAD_REQUEST") for reply in replies):
        sys.exit("the load is malformed")
    if not serves_again():
        sys.exit("the node serves no write after the load")


if __name__ == "__main__":
    if len(sys.argv) == 1:
        print(*LOADS, sep="\n")
    else:
        port = int(sys.argv[2])
        main(sys.argv[1])
