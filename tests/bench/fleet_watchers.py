"""tests/bench/fleet_watchers.py - thousands of watchers for fleet.py, with a socket each.

The clients' own watches would take more CPU time than the nodes, and retry a refusal.
"""

import json
import select
import socket
import time

import msgpack

from fleet_cluster import PATIENCE_S, Unmeasured

OPENED = b"\x94\x01\x01\xc0"  # A MessagePack-RPC response to request 1, without an error.
BATCH = 32  # A node answers up to 64 connections above its limit.
REFUSED_BATCHES = 3  # After so many in a row, a node counts as full.


class Pollers:
    """HTTP long polls of one prefix, dealt out to the nodes in turn."""

    def __init__(self, ports: list[int], count: int, prefix: str, pos: str) -> None:
        self._prefix = prefix
        self._epoll = select.epoll()
        self._sockets: dict[int, socket.socket] = {}
        self._inputs: dict[int, bytes] = {}
        for i in range(count):
            sock = socket.create_connection(("127.0.0.1", ports[i % len(ports)]), PATIENCE_S)
            sock.settimeout(None)
            self._sockets[sock.fileno()] = sock
            self._epoll.register(sock, select.EPOLLIN)
            self._poll(sock, pos)

    def _poll(self, sock: socket.socket, pos: str) -> None:
        body = f'{{"prefix":"{self._prefix}","pos":"{pos}","wait_ms":45000}}'.encode()
        sock.sendall(b"POST /v1/kv.watch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                     b"Content-Length: %d\r\n\r\n%s" % (len(body), body))

    def receive(self, key: str) -> None:
        """Returns when each poller has received exactly one event, of this key, and polls again."""
        awaited, end = set(self._sockets), time.monotonic() + PATIENCE_S
        while awaited:
            if time.monotonic() > end:
                raise Unmeasured(f"{len(awaited)} pollers did not receive an event")
            for fd, _ in self._epoll.poll(1):
                if not (data := self._sockets[fd].recv(65536)):
                    raise Unmeasured("a node closed a poller's connection")
                data = self._inputs.pop(fd, b"") + data
                if not data.endswith(b"}\n"):
                    self._inputs[fd] = data
                    continue
                reply = json.loads(data.partition(b"\r\n\r\n")[2])
                if "error" in reply:
                    raise Unmeasured(f"a poll failed: {reply}")
                for event in reply["events"]:
                    if event["key"] != key or fd not in awaited:
                        raise Unmeasured("a poller received an event twice")
                    awaited.remove(fd)
                self._poll(self._sockets[fd], reply["pos"])


def _receive(sock: socket.socket) -> bytes:
    try:
        return sock.recv(65536)
    except (ConnectionError, TimeoutError):
        return b""


def watches_open(port: int, prefix: str, count_max: int) -> tuple[list[socket.socket], str]:
    """Opens watches on one node until it refuses them. Returns them and the last refusal."""
    request = msgpack.packb([0, 1, "kv.watch", [prefix, {"prefix": True}]])
    opened: list[socket.socket] = []
    refused_batches, refusal = 0, ""
    while len(opened) < count_max and refused_batches < REFUSED_BATCHES:
        batch = []
        for _ in range(min(BATCH, count_max - len(opened))):
            batch.append(socket.create_connection(("127.0.0.1", port), PATIENCE_S))
            batch[-1].sendall(request)
        refused_batches += 1
        for sock in batch:
            if (reply := _receive(sock)).startswith(OPENED):
                opened.append(sock)
                refused_batches = 0
            else:
                refusal = str(msgpack.unpackb(reply)[2]) if reply else refusal or "the connection was closed"
                sock.close()
        time.sleep(0.05 * refused_batches)
    return opened, refusal


def receivers_count(watches: list[socket.socket], key: str) -> int:
    """Counts the watches that receive an event of this key."""
    count, end = 0, time.monotonic() + PATIENCE_S / 4
    for sock in watches:
        data = b""
        while key.encode() not in data:
            sock.settimeout(max(end - time.monotonic(), 0.001))
            if not (more := _receive(sock)):
                break
            data += more
        count += key.encode() in data
    return count
