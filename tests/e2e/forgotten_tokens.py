#!/usr/bin/python3
"""tests/e2e/forgotten_tokens.py - lock holders that write while other locks displace their marks.

    forgotten_tokens.py PORT KEY OTHER_KEY

The keys are in two groups, neither of which has the slot of the tag {l}. Each holder increments
a counter of its own. Exits with 1 if a holder is refused, or if a counter is wrong.
"""
import http.client
import itertools
import json
import socket
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from threading import Event

from rpc import Conn, RpcError

OTHER_LOCKS = 25000  # A group remembers 10,000.
BATCH = 250
HOUR_MS = 3600000
RETRYABLE = ("BUSY", "NO_LEADER", "TIMEOUT", "UNKNOWN")


def call(conn, method, *params):
    """Repeats the request during an election. Writes must have the option idem."""
    while True:
        try:
            return conn.call(method, *params)
        except RpcError as error:
            if error.code not in RETRYABLE:
                raise


def once(**options):
    return dict(options, idem=uuid.uuid4().hex)


def pipeline(conn, requests):
    """Returns the result of each request, or None if it failed."""
    ids = [conn.send(method, params) for method, *params in requests]
    results = {message[1]: message[3] for message in (conn.receive() for _ in ids)}
    return [results[i] for i in ids]


def use_other_locks(port, keys):
    conn, numbers, used = Conn(port), itertools.count(), 0
    while used < OTHER_LOCKS:
        names = ["{l}order/%d" % next(numbers) for _ in range(BATCH)]
        grants = pipeline(conn, [("lock.acquire", name, {"owner": "worker"}) for name in names])
        held = [[name, grant[b"token"]] for name, grant in zip(names, grants) if grant]
        puts = [pipeline(conn, [("kv.put", "{%s}order" % key, "x", {"fence": fence}) for fence in held]) for key in keys]
        pipeline(conn, [("lock.release", *fence) for fence in held])
        used += sum(all(results) for results in zip(*puts))


class Holder:
    """Each method named by_* increments `counter` once, with the holder's token."""

    def __init__(self, port, keys, way):
        self.port, self.way = port, way
        self.conn = Conn(port)
        self.counter, self.other = ("{%s}%s" % (key, way) for key in keys)
        self.fence = self.acquire("{l}" + way)
        self.outer = self.acquire("{l}outer-" + way)
        self.permits = [self.acquire("{l}semaphore-" + way, 2) for _ in range(2)]

    def acquire(self, name, *permits):
        options = {"owner": uuid.uuid4().hex, "ttl_ms": HOUR_MS}
        method = "sem.acquire" if permits else "lock.acquire"
        return [name, call(self.conn, method, name, *permits, options)[b"token"]]

    def by_increment(self):
        call(self.conn, "kv.incr", self.counter, 1, once(fence=self.fence))

    def by_read_and_put(self):
        call(self.conn, "kv.put", self.counter, str(self.count(fence=self.fence) + 1), once(fence=self.fence))

    def by_nested_locks(self):
        call(self.conn, "kv.incr", self.counter, 1, once(fence=self.fence, under=[self.outer]))

    def by_semaphore(self):
        self.permits.reverse()
        call(self.conn, "kv.incr", self.counter, 1, once(fence=self.permits[0]))

    def by_transaction(self):
        operations = [["incr", self.counter, 1], ["incr", self.other, 1]]
        call(self.conn, "kv.txn", [], operations, [], once(fence=self.fence))

    def by_http(self):
        body = json.dumps(once(key=self.counter, delta=1, fence=self.fence))
        while True:
            conn = http.client.HTTPConnection("127.0.0.1", self.port, timeout=90)
            conn.request("POST", "/v1/kv.incr", body, {"Content-Type": "application/json"})
            response = conn.getresponse()
            text = response.read().decode()
            conn.close()
            if response.status == 200:
                return
            if not any(code in text for code in RETRYABLE):
                raise RpcError(text)

    def by_redis(self):
        with socket.create_connection(("127.0.0.1", self.port), timeout=90) as sock:
            sock.sendall(("KVD FENCE %s %d INCR %s\r\n" % (*self.fence, self.counter)).encode())
            reply = sock.makefile("rb").readline()
        if not reply.startswith(b":"):
            raise RpcError(reply.decode())

    def count(self, **options):
        return int(call(self.conn, "kv.get", self.counter, options)[b"value"] or 0)

    def run(self, is_done):
        """Returns what went wrong, or None."""
        increments, is_last = 0, False
        try:
            while not is_last:
                is_last = is_done.is_set()
                getattr(self, self.way)()
                increments += 1
                time.sleep(0.005)
        except RpcError as error:
            return f"{self.way}: after {increments} increments: {error}"
        if self.count() != increments:
            return f"{self.way}: {increments} increments, but the counter is {self.count()}"
        return None


def main(port, *keys):
    holders = [Holder(int(port), keys, way) for way in dir(Holder) if way.startswith("by_")]
    is_done = Event()
    with ThreadPoolExecutor(len(holders)) as pool:
        runs = [pool.submit(holder.run, is_done) for holder in holders]
        try:
            use_other_locks(int(port), keys)
        finally:
            is_done.set()
    return "\n".join(filter(None, (run.result() for run in runs))) or None


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
