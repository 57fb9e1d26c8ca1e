#!/usr/bin/python3
"""tests/e2e/lossy_proxy.py - a proxy that injects faults between clients and nodes.

    lossy_proxy.py PORT NODE_PORT

As a program, it has the fault `lossy`, and prints "ready" once it listens. Before it returns
the result of a kv.range, it writes the key cfg/late, which a watch reports only if it starts
from that read. tests/clients/run.py uses the classes instead.

It understands HTTP and MessagePack-RPC. With TLS, only the first four faults work.

    none         forwards everything
    down         closes its connections, and refuses new ones
    silent       accepts connections and forwards nothing, like a paused node
    mute         forwards requests, but no responses
    distant      delays every response by 800 ms, also that to a hello
    lossy        closes the connection in place of the response, unless the request is a retry
    truncating   the same, after a part of the response
    busy         answers BUSY
    unavailable  answers NO_LEADER
    partitioned  answers NO_LEADER at the request's deadline, like a node without a quorum
    cut-off      answers NO_LEADER at once if the request has fail_fast, and otherwise holds it
                 until its deadline or the end of the fault
    slow         delays each response by 4 s
    narrow       sends each response at 100 bytes per second
    buffering    accepts a large request at once, and passes it on over an uplink of 1 Mbit/s
    stalled      holds requests for keys until the fault ends
    withheld     keeps requests for Proxy.deliver_late()
    aged         makes the first stamp that the proxy sees an hour older, until a refusal names it as the time
    refusing     answers BAD_REQUEST, like a node before 0.7.0 that has not received the whole body
    gateway      forwards requests, and replaces each response by a page with status 403
    maintenance  answers with status 200 and JSON of its own

Those after `distant` affect only requests for keys and locks.
"""
import contextlib
import http.client
import itertools
import json
import re
import signal
import socket
import sys
import threading
import time

import msgpack

REFUSALS = {"busy": (429, "BUSY"), "unavailable": (503, "NO_LEADER"), "partitioned": (503, "NO_LEADER"),
            "refusing": (408, "BAD_REQUEST")}
FAULTS = {"none", "down", "silent", "mute", "distant", "lossy", "truncating", "cut-off", "slow", "narrow", "buffering",
          "stalled", "withheld", "aged", "gateway", "maintenance", *REFUSALS}
CUT_OFF = " ms without a quorum:"
LARGE_BYTES = 65536
UPLINK_BYTES_PER_SECOND = 125_000
HOUR_MS = 3_600_000
VARYING = {"attempt", "deadline_ms", "wait_ms", "ack", "fail_fast"}  # Between the attempts of one request.


def spawn(function, *arguments, after=0):
    def run():
        with contextlib.suppress(OSError):
            function(*arguments)

    thread = threading.Timer(after, run)
    thread.daemon = True
    thread.start()
    return thread


def send_behind(thread, sock, data):
    """Keeps the order of delayed messages, whose timers may fire in any order."""
    if thread:
        thread.join()
    sock.sendall(data)


def shut(*sockets):
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


# These yield (bytes, id, method, positional parameters, options) for each message. A response has no method.

def tls_messages(sock):
    while data := sock.recv(65536):
        yield data, None, "", [], {}


def rpc_messages(sock):
    unpacker = msgpack.Unpacker(strict_map_key=False)
    while data := sock.recv(65536):
        unpacker.feed(data)
        for message in unpacker:
            method, params = message[2:] if message[0] == 0 else ("", [])
            options = params[-1] if params and isinstance(params[-1], dict) else {}
            yield msgpack.packb(message), message[1], method, params[:-1], options


def http_messages(sock):
    with sock.makefile("rb") as file:
        while head := file.readline():
            while (line := file.readline()).strip():
                head += b"Host: localhost\r\n" if line.lower().startswith(b"host:") else line
            length = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
            body = file.read(int(length[1]) if length else 0)
            method = re.match(rb"POST /v1/(\S+)", head) if body.rstrip().endswith(b"}") else None
            yield head + line + body, None, method[1].decode() if method else "", [], json.loads(body) if method else {}


def with_options(data, **changes):
    """Returns a request in which each of these options, if it has it, is replaced by change(value)."""
    head, _, body = data.partition(b"\r\n\r\n")
    is_http = data.startswith(b"POST")
    message = json.loads(body) if is_http else msgpack.unpackb(data)
    options = message if is_http else message[3][-1]
    options.update({name: change(options[name]) for name, change in changes.items() if name in options})
    if not is_http:
        return msgpack.packb(message)
    body = json.dumps(message).encode()
    return re.sub(rb"(?i)(?<=content-length: )\d+", b"%d" % len(body), head) + b"\r\n\r\n" + body


def as_older(data):
    """Returns the response to hello as a node of 0.7.0 gives it, and other responses unchanged."""
    if data.startswith(b"HTTP"):
        return page(404) if b'"stamp_min":' in data else data
    message = msgpack.unpackb(data, strict_map_key=False)
    if isinstance(message[-1], dict) and "version" in message[-1]:
        message[-1]["version"] = "0.7.0"
    return msgpack.packb(message)


def page(status):
    return b'HTTP/1.1 %d Page\r\nContent-Length: 18\r\n\r\n{"at":"lunchtime"}' % status


def refusal(msgid, status, code, text="injected by the proxy", **fields):
    if msgid is not None:
        return msgpack.packb([1, msgid, f"{code} {text}", None])
    body = json.dumps({"error": code, "message": text, "outcome": "not_done", **fields})
    return f"HTTP/1.1 {status} Error\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def listen(address, serve):
    def accept():
        with listener:
            while True:
                spawn(serve, listener.accept()[0])

    listener = socket.create_server(address, backlog=1024)
    spawn(accept)
    return listener


class Link:
    """The way to one node."""

    def __init__(self, proxy, address, node_port):
        self.proxy, self.address, self.node_port = proxy, address, node_port
        self.fault, self.requests, self.connections = "none", 0, set()
        self.has_said_cut_off = False
        self.listener = listen(address, self.serve)

    def set(self, fault):
        assert fault in FAULTS, fault
        if fault == "down":
            shut(self.listener, *self.connections)
        elif self.fault == "down":
            self.listener = listen(self.address, self.serve)
        self.fault = fault

    def serve(self, client):
        self.proxy.trigger(self, "connection")
        with client, socket.create_connection(("127.0.0.1", self.node_port)) as node:
            self.connections.add(client)
            try:
                messages = {b"\x16": tls_messages, b"\x94": rpc_messages}.get(client.recv(1, socket.MSG_PEEK), http_messages)
                pending = {}
                spawn(self.forward_responses, messages(node), client, pending)
                self.forward_requests(messages(client), client, node, pending)
            finally:
                self.connections.remove(client)
                shut(client, node)

    def forward_requests(self, messages, client, node, pending):
        for data, msgid, method, params, options in messages:
            if self.proxy.is_patient and options.get("fail_fast"):
                data = with_options(data, fail_fast=lambda _: False)
            if method.startswith(("kv.", "lock.", "sem.", "election.")):
                self.requests += 1
                self.proxy.large_count += len(data) > LARGE_BYTES
                self.proxy.trigger(self, "request")
                if self.fault == "cut-off":
                    self.serve_cut_off(data, msgid, options, client, node)
                    continue
                if (fault := self.fault) in REFUSALS:
                    delay = options.get("deadline_ms", 5000) / 1000 if fault == "partitioned" else 0
                    spawn(client.sendall, refusal(msgid, *REFUSALS[fault]), after=delay)
                    continue
                if fault == "maintenance":
                    client.sendall(page(200))
                    continue
                if fault == "withheld":
                    self.proxy.withheld.append((self.node_port, data))
                    continue
                if fault == "aged":
                    data = with_options(data, stamp=self.proxy.age)
                while self.fault == "stalled" and method.startswith("kv."):
                    time.sleep(0.1)
                pending[msgid] = method, repr([params, sorted(o for o in options.items() if o[0] not in VARYING)])
            if self.fault == "buffering" and len(data) > LARGE_BYTES:
                self.proxy.upload(data, node)
            elif self.fault != "silent":
                node.sendall(data)

    def serve_cut_off(self, data, msgid, options, client, node):
        def hold(end):
            while self.fault == "cut-off":
                if time.monotonic() >= end:
                    return client.sendall(refusal(msgid, 503, "NO_LEADER"))
                time.sleep(0.02)
            return node.sendall(data)

        if options.get("fail_fast"):
            self.has_said_cut_off = True
            client.sendall(refusal(msgid, 503, "NO_LEADER", f"2000{CUT_OFF} injected by the proxy", cut_off_ms=2000))
        else:
            spawn(hold, time.monotonic() + options.get("deadline_ms", 5000) / 1000)

    def forward_responses(self, messages, client, pending):
        delayed = None
        try:
            for data, msgid, *_ in messages:
                request = pending.pop(msgid, None)
                self.has_said_cut_off |= CUT_OFF.encode() in data
                if request and self.fault == "aged":
                    self.proxy.note_group_time(data)
                if self.proxy.is_older:
                    data = as_older(data)
                if request and self.fault in ("lossy", "truncating") and not self.proxy.is_retry(request):
                    client.sendall(data[:-10] if self.fault == "truncating" else b"")
                    return
                if request and self.fault == "slow":
                    spawn(client.sendall, data, after=4)
                elif request and self.fault == "gateway":
                    client.sendall(page(403))
                elif request and self.fault == "narrow":
                    began = time.monotonic()
                    for at in range(0, len(data), 25):
                        time.sleep(max(began + at / 100 - time.monotonic(), 0))
                        client.sendall(data[at:at + 25])
                elif self.fault == "distant":
                    delayed = spawn(send_behind, delayed, client, data, after=0.8)
                elif self.fault not in ("silent", "mute"):
                    client.sendall(data)
        finally:
            shut(client)


class Proxy:
    """Up to six links, and a load balancer that takes the first link without a fault. All have the same port."""

    BALANCER, HOSTS = "127.0.0.10", [f"127.0.0.{n}" for n in range(11, 17)]

    def __init__(self):
        self.links, self.unanswered, self.mutex = [], set(), threading.Lock()
        self.planned = {"connection": [], "request": []}
        self.withheld, self.first_stamp, self.is_stamp_renewed = [], None, False
        self.is_older, self.is_patient, self.uplink_free_at = False, False, 0
        self.recount()

    def open(self, node_ports):
        self.balancer = listen((self.BALANCER, 0), lambda c: min(self.links, key=lambda x: x.fault != "none").serve(c))
        self.port = self.balancer.getsockname()[1]
        self.nodes(*node_ports)

    def close(self):
        self.fault("down")
        shut(self.balancer)

    def trigger(self, link, event):
        with self.mutex:
            if link.fault == "none" and self.planned[event]:
                link.set(self.planned[event].pop(0))

    def is_retry(self, request):
        self.unanswered ^= {request}
        return request not in self.unanswered

    def age(self, stamp):
        self.first_stamp = self.first_stamp or stamp
        return stamp - HOUR_MS if stamp == self.first_stamp and not self.is_stamp_renewed else stamp

    def note_group_time(self, response):
        """A refusal within the same millisecond tells the client to use its first stamp again."""
        if self.first_stamp and b"%d is the group's time" % self.first_stamp in response:
            self.is_stamp_renewed = True

    def upload(self, data, node):
        """All links share the uplink, so a second copy slows down the first."""
        for at in range(0, len(data), 8192):
            piece = data[at:at + 8192]
            with self.mutex:
                due = max(self.uplink_free_at, time.monotonic()) + len(piece) / UPLINK_BYTES_PER_SECOND
                self.uplink_free_at = due
            time.sleep(max(due - time.monotonic(), 0))
            node.sendall(piece)

    # ---- the commands of scenarios ----

    def deliver_late(self):
        """Sends the withheld write as if an hour had passed: its stamp is older, and its result is not found."""
        port, data = self.withheld.pop()
        with socket.create_connection(("127.0.0.1", port)) as node:
            node.sendall(with_options(data, stamp=lambda ms: ms - HOUR_MS, idem=lambda key: key[::-1], session=lambda n: n ^ 1))
            return "refused" if b"SESSION_EXPIRED" in node.recv(65536) else "accepted"

    def fault(self, fault, *numbers):
        """Sets the fault of these links, or of all."""
        for link in [self.links[int(n) - 1] for n in numbers] or self.links:
            link.set(fault)

    def on(self, event, *faults):
        """Gives the faults to the next healthy links that get a connection or a request."""
        self.planned[event] += faults

    def cut(self):
        for link in self.links:
            shut(*link.connections)

    def nodes(self, *ports):
        """Leads new connections to other nodes, and adds a link for each further port."""
        for link, port in zip(self.links, itertools.cycle(ports)):
            link.node_port = int(port)
        for index in range(len(self.links), len(ports)):
            self.links.append(Link(self, (self.HOSTS[index], self.port), int(ports[index])))

    def older(self):
        """Makes the nodes introduce themselves like those of 0.7.0."""
        self.is_older = True

    def patient(self):
        """Makes a cut-off node hold a request until its deadline."""
        self.is_patient = True

    def recount(self):
        self.large_count = 0
        for link in self.links:
            link.requests, link.has_said_cut_off = 0, False

    def requested(self, least, most):
        """Checks the number of requests at all links."""
        count = sum(link.requests for link in self.links)
        return "ok" if int(least) <= count <= int(most) else str(count)

    def large_requests(self):
        return str(self.large_count)

    def said_cut_off(self):
        return " ".join(str(n) for n, link in enumerate(self.links, 1) if link.has_said_cut_off) or "none"

    def reached(self):
        return " ".join(str(n) for n, link in enumerate(self.links, 1) if link.requests) or "none"

    def connected(self, most, seconds=0):
        """Checks that no link has more connections, now or within this time."""
        end = time.monotonic() + float(seconds)
        while (count := max(len(link.connections) for link in self.links)) > int(most):
            if time.monotonic() >= end:
                return str(count)
            time.sleep(0.1)
        return "ok"

    def faulted(self, least, most):
        """Checks the number of requests at links with a fault."""
        count = sum(link.requests for link in self.links if link.fault != "none")
        return "ok" if int(least) <= count <= int(most) else str(count)


def serve_names(server):
    """Answers DNS queries. all.test has the three links' addresses. Of the names X.ZONE.slow.test,
    the first two in each zone get no answer, and the others have the first address."""
    ignored = {}
    while True:
        query, client = server.recvfrom(512)
        end = query.index(0, 12) + 5
        first, *zone = re.findall(rb"\w+", query[12:end - 5])
        if b"slow" in zone:
            names = ignored.setdefault(zone[0], set())
            if first in names or len(names) < 2:
                names.add(first)
                continue
        hosts = Proxy.HOSTS[:3 if first == b"all" else 1] if query[end - 4:end - 2] == b"\0\1" else ()
        records = b"".join(b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(host) for host in hosts)
        server.sendto(query[:2] + b"\x81\x80\0\1\0" + bytes([len(hosts), 0, 0, 0, 0]) + query[12:end] + records, client)


class LateWriter(Proxy):
    def is_retry(self, request):
        if request in self.unanswered and request[0] == "kv.range":
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(sys.argv[2]), timeout=60)) as node:
                node.request("PUT", "/v1/kv/cfg/late", "yes")
                node.getresponse()
        return super().is_retry(request)


if __name__ == "__main__":
    Link(LateWriter(), ("127.0.0.1", int(sys.argv[1])), int(sys.argv[2])).set("lossy")
    print("ready", flush=True)
    signal.pause()
