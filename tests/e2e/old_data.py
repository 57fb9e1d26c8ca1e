#!/usr/bin/python3
"""tests/e2e/old_data.py - replays requests recorded against an older release and compares the responses.

    old_data.py PORT FILE    prints each wrong answer, and "right=N wrong=N"; 1 when one is wrong

A line of FILE is [sentence, [method, param...], answer]: an error's word, or what the result has
at least. ["above", N] stands for any number above N, ["either", A, B] for A or B, and null for a field
that is nil or absent. tests/data/fill.py writes such files.
The method "redis" sends a Redis command; its params are the database and the command's words.
The method "watch" takes a prefix, a position in hex and a count, and returns that many events.
If the cluster in $CLUSTER_DIR has certificates, connections use TLS and log in as root.
"""
import json
import os
import ssl
import sys
import time

import rpc


def connect(port):
    conn = rpc.Conn(port, timeout=60)
    tls = os.path.join(os.environ["CLUSTER_DIR"], "tls")
    if os.path.isdir(tls):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(f"{tls}/ca.crt")
        context.load_cert_chain(f"{tls}/root/tls.crt", f"{tls}/root/tls.key")
        conn.sock = context.wrap_socket(conn.sock, server_hostname="127.0.0.1")
    return conn


def redis_reply(stream):
    line = stream.readline()
    kind, rest = line[:1], line[1:-2]
    if kind == b"+":
        return rest
    if kind == b":":
        return int(rest)
    if kind == b"$":
        return None if rest == b"-1" else stream.read(int(rest) + 2)[:-2]
    if kind == b"*":
        return [redis_reply(stream) for _ in range(int(rest))]
    raise rpc.RpcError(rest.decode())


class Client:
    """Sends MessagePack-RPC requests and Redis commands to one node."""

    def __init__(self, port):
        self.port = port
        self.conn = connect(port)
        self.stream = connect(port).sock.makefile("rwb")

    def redis(self, *words):
        words = [str(word).encode() for word in words]
        self.stream.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))
        self.stream.flush()
        return redis_reply(self.stream)

    def watch(self, prefix, pos, count):
        """Returns the events sorted by key, because only those of one key have a fixed order."""
        conn, events = connect(self.port), []
        conn.call("kv.watch", prefix, {"prefix": True, "pos": bytes.fromhex(pos)})
        while len(events) < count:
            _, batch, now = conn.receive()[2]
            events += [event for event in batch if event[0] not in (b"progress", b"end")]
            if batch and batch[-1][0] == b"end":
                if batch[-1][2] != b"NO_LEADER":
                    raise rpc.RpcError(batch[-1][2].decode())
                conn.call("kv.watch", prefix, {"prefix": True, "pos": now})
        conn.close()
        return sorted(events, key=lambda event: event[1])

    def call(self, method, *params):
        if method == "watch":
            return self.watch(*params)
        if method != "redis":
            return self.conn.call(method, *params)
        self.redis("SELECT", params[0])
        return self.redis(*params[1:])


def has(got, want):
    if isinstance(want, dict):
        return isinstance(got, dict) and all(has(got.get(k), want[k]) for k in want)
    if isinstance(want, list) and want[:1] == ["above"]:
        return isinstance(got, int) and got > want[1]
    if isinstance(want, list) and want[:1] == ["either"]:
        return any(has(got, one) for one in want[1:])
    if isinstance(want, list):
        return isinstance(got, list) and len(got) == len(want) and all(map(has, got, want))
    return got == want


def ask(conn, request):
    """Retries while the cluster is unavailable."""
    for _ in range(1200):
        try:
            return rpc.text(conn.call(*request))
        except rpc.RpcError as e:
            if e.code not in ("NO_LEADER", "BUSY", "TIMEOUT", "CLUSTERDOWN", "TRYAGAIN"):
                return e.code
        time.sleep(0.1)
    return "no answer"


def main(port, path):
    conn = Client(int(port))
    right = wrong = 0
    with open(path, encoding="utf-8") as lines:
        for line in lines:
            sentence, request, want = json.loads(line)
            got = ask(conn, request)
            if has(got, want):
                right += 1
                continue
            wrong += 1
            print(f"{sentence}: {json.dumps(request)}\n  want {json.dumps(want)}\n  got  {json.dumps(got)}")
    print(f"right={right} wrong={wrong}")
    return wrong > 0 or right == 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    sys.exit(main(*sys.argv[1:]))
