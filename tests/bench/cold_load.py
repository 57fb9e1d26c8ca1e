"""tests/bench/cold_load.py - the requests of cold.sh that kvctl bench does not send.

  cold_load.py PORT txn|ttl|redis COUNT KEYS

txn compares one random key and replaces it, ttl rewrites one with a TTL of 20 s, and redis
appends to one.
"""
import random
import socket
import sys

import msgpack

BATCH = 64


def rpc_batch(sock, replies, kind, keys):
    for key in keys:
        if kind == "txn":
            call = ["kv.txn", [[["rev", key, ">", 0]], [["put", key, b"t" * 1000]], []]]
        else:
            call = ["kv.put", [key, b"e" * 1000, {"ttl_ms": 20000}]]
        sock.sendall(msgpack.packb([0, 0, *call]))
    left = len(keys)
    while left > 0:
        replies.feed(sock.recv(1 << 20) or sys.exit("the node closed the connection"))
        for _, _, error, _ in replies:
            if error is not None:
                sys.exit(f"{kind}: {error}")
            left -= 1


def redis_batch(sock, lines, keys):
    sock.sendall(b"".join(b"APPEND %s x\r\n" % key for key in keys))
    for _ in keys:
        line = lines.readline()
        if not line.startswith(b":"):
            sys.exit(f"APPEND: {line!r}")


def main():
    port, kind, count, total = int(sys.argv[1]), sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
    draw = random.Random(kind)
    with socket.create_connection(("127.0.0.1", port), 60) as sock:
        replies, lines = msgpack.Unpacker(), sock.makefile("rb")
        for _ in range(count // BATCH):
            keys = [b"bench/%010d" % draw.randrange(total) for _ in range(BATCH)]
            if kind == "redis":
                redis_batch(sock, lines, keys)
            else:
                rpc_batch(sock, replies, kind, keys)


main()
