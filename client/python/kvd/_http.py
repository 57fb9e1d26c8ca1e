"""One HTTP/1.1 connection on a non-blocking socket. Failures raise OSError or ValueError."""

import contextlib
import os
import re
import socket
import ssl
from typing import Any

from ._io import Nested, now

Target = tuple[int, Any]  # An address family and a socket address.
STEP_BYTES = 1 << 16
RECEIVE_BYTES_MAX = 1 << 20
HEAD_BYTES_MAX = 1 << 16
BODY_BYTES_MAX = 1 << 28
WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError
# These match a response's head in lower case.
STATUS = re.compile(rb"http/1\.([01]) (\d{3})")
CLOSE = re.compile(rb"\nconnection:.*close")
LENGTH = re.compile(rb"\ncontent-length:\s*(\d+)")
LEADER = re.compile(rb"\nkvd-leader:\s*(\d{1,10})")
CHUNKED = re.compile(rb"\ntransfer-encoding:.*chunked")


class Transfer:
    """The progress of a request or a response. `size` is 0 if it is unknown."""

    def __init__(self, size: int, count: int = 0) -> None:
        self._size, self._count = size, count
        self._began = self.moved = now()

    def add(self, count: int) -> None:
        self._count, self.moved = self._count + count, now()

    def overdue_at(self, share: float, deadline: float) -> float:
        """When it has paused for `share`, or is too slow to end before the deadline."""
        part = self._count / max(self._size, self._count, 1)
        return min(self.moved + share, self._began + max(part * (deadline - self._began), share / 3))


class Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.opened_at = self.used_at = now()
        self.is_reusable = False  # True only after a whole response.
        self.transfer: Transfer | None = None  # Of a large request, or of a result.
        self.leader: int | None = None  # The header Kvd-Leader of the last response.
        self._input = bytearray()

    def close(self) -> None:
        self.sock.close()

    def is_alive(self) -> bool:
        """An idle connection that is readable was closed by its node."""
        try:
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False

    async def exchange(self, io: Nested, request: bytes) -> tuple[int, bytearray]:
        """Sends a request, and returns the status and the body of the response."""
        self.is_reusable, self.transfer = False, Transfer(len(request)) if len(request) > STEP_BYTES else None
        is_sent = await self._send(io, request)
        await io.ready(self.sock)
        head = (await self._through(io, b"\r\n\r\n")).lower()
        status = STATUS.match(head)
        if not status:
            raise ValueError("the response is not HTTP; use a node's client port")
        self.leader = int(leader[1]) if (leader := LEADER.search(head)) else None
        length, is_chunked = LENGTH.search(head), CHUNKED.search(head)
        count = int(length[1]) if length and not is_chunked else None
        if count == len(self._input):
            body, self._input, self.transfer = self._input, bytearray(), None
        else:
            # Repeated errors must not extend a deadline.
            self.transfer = Transfer(count or 0, len(self._input)) if status[2] == b"200" else None
            if is_chunked:
                body = await self._chunks(io)
            else:
                body = await (self._rest(io) if count is None else self._take(io, count))
        self.is_reusable = status[1] == b"1" and is_sent and not (self._input or CLOSE.search(head))
        self.used_at = now()
        return int(status[2]), body

    async def _send(self, io: Nested, request: bytes) -> bool:
        """Returns False if the node has closed the connection. It first states why it refuses a certificate or a body."""
        rest = memoryview(request)
        while rest:
            try:
                count = self.sock.send(rest[:STEP_BYTES])
            except WOULD_BLOCK as error:
                await io.ready(self.sock, write=not isinstance(error, ssl.SSLWantReadError))
                continue
            except (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
                return False
            rest = rest[count:]
            if self.transfer:
                self.transfer.add(count)
        return True

    async def _chunks(self, io: Nested) -> bytearray:
        """Only proxies send chunks."""
        body = bytearray()
        while (size := int((await self._through(io, b"\r\n")).split(b";")[0], 16)) > 0:
            if len(body) + size > BODY_BYTES_MAX:
                raise ValueError("the response is too large")
            body += (await self._take(io, size + 2))[:-2]
        self._input[:0] = b"\r\n"
        await self._through(io, b"\r\n\r\n")  # Any trailer fields.
        return body

    async def _rest(self, io: Nested) -> bytearray:
        with contextlib.suppress(ConnectionError):
            while True:
                await self._receive(io, BODY_BYTES_MAX)
        return self._input

    async def _through(self, io: Nested, end: bytes) -> bytearray:
        while (index := self._input.find(end)) < 0:
            await self._receive(io, HEAD_BYTES_MAX)
        data = self._input[:index + len(end)]
        del self._input[:len(data)]
        return data

    async def _take(self, io: Nested, count: int) -> bytearray:
        while (missing := count - len(self._input)) > 0:
            await self._receive(io, BODY_BYTES_MAX, min(max(missing, STEP_BYTES), RECEIVE_BYTES_MAX))
        data, self._input = self._input, self._input[count:]
        del data[count:]
        return data

    async def _receive(self, io: Nested, bytes_max: int, step_bytes: int = STEP_BYTES) -> None:
        if len(self._input) > bytes_max:
            raise ValueError("the response is too large")
        while True:
            try:
                data = self.sock.recv(step_bytes)
                break
            except WOULD_BLOCK as error:
                await io.ready(self.sock, write=isinstance(error, ssl.SSLWantWriteError))
        if not data:
            raise ConnectionError("the connection was closed before the response")
        self._input += data
        if self.transfer:
            self.transfer.add(len(data))


async def _shake_hands(io: Nested, sock: ssl.SSLSocket) -> None:
    while True:
        try:
            return sock.do_handshake()
        except WOULD_BLOCK as error:
            await io.ready(sock, write=isinstance(error, ssl.SSLWantWriteError))


async def connect(io: Nested, target: Target, host: str, tls: ssl.SSLContext | None = None) -> Connection:
    sock = socket.socket(target[0], socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(BlockingIOError, InterruptedError):
            sock.connect(target[1])
        await io.ready(sock, write=True)
        if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        if tls is not None:
            sock = secure = tls.wrap_socket(sock, server_hostname=host, do_handshake_on_connect=False)
            await _shake_hands(io, secure)
        return Connection(sock)
    except BaseException:
        sock.close()
        raise
