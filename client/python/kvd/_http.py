"""One HTTP/1.1 connection on a non-blocking socket. Failures raise OSError or ValueError."""

import contextlib
import os
import re
import socket
import ssl
from collections.abc import Callable
from typing import Any

from ._io import IO, T, now

Target = tuple[int, Any]  # An address family and a socket address.
STEP_BYTES = 1 << 16
HEAD_BYTES_MAX = 1 << 16
BODY_BYTES_MAX = 1 << 28
# These match a response's head in lower case.
STATUS = re.compile(rb"http/1\.([01]) (\d{3})")
CLOSE = re.compile(rb"\nconnection:.*close")
LENGTH = re.compile(rb"\ncontent-length:\s*(\d+)")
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

    async def exchange(self, io: IO, request: bytes) -> tuple[int, bytes]:
        """Sends a request, and returns the status and the body of the response."""
        rest, upload = memoryview(request), Transfer(len(request))
        self.is_reusable, self.transfer = False, upload if len(request) > STEP_BYTES else None
        # A node that refuses a certificate or a large body states its reason before it closes.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
            while rest:
                count = await _when_ready(io, self.sock, lambda: self.sock.send(rest[:STEP_BYTES]), write=True)
                rest = rest[count:]
                upload.add(count)
        await io.ready(self.sock)
        head = (await self._through(io, b"\r\n\r\n")).lower()
        status = STATUS.match(head)
        if not status:
            raise ValueError("the response is not HTTP; use a node's client port")
        body = await self._body(io, head, is_result=status[2] == b"200")
        self.is_reusable = status[1] == b"1" and not (rest or self._input or CLOSE.search(head))
        self.used_at = now()
        return int(status[2]), body

    async def _body(self, io: IO, head: bytes, is_result: bool) -> bytes:
        length = LENGTH.search(head)
        # Repeated errors must not extend a deadline.
        self.transfer = Transfer(int(length[1]) if length else 0, len(self._input)) if is_result else None
        if CHUNKED.search(head):  # Only proxies send chunks.
            body = bytearray()
            while (size := int((await self._through(io, b"\r\n")).split(b";")[0], 16)) > 0:
                if len(body) + size > BODY_BYTES_MAX:
                    raise ValueError("the response is too large")
                body += (await self._take(io, size + 2))[:-2]
            self._input[:0] = b"\r\n"
            await self._through(io, b"\r\n\r\n")  # Any trailer fields.
            return bytes(body)
        if length:
            return await self._take(io, int(length[1]))
        with contextlib.suppress(ConnectionError):
            while True:
                await self._receive(io, BODY_BYTES_MAX)
        return bytes(self._input)

    async def _through(self, io: IO, end: bytes) -> bytes:
        while (index := self._input.find(end)) < 0:
            await self._receive(io, HEAD_BYTES_MAX)
        return await self._take(io, index + len(end))

    async def _take(self, io: IO, count: int) -> bytes:
        while len(self._input) < count:
            await self._receive(io, BODY_BYTES_MAX)
        data = bytes(self._input[:count])
        del self._input[:count]
        return data

    async def _receive(self, io: IO, bytes_max: int) -> None:
        if len(self._input) > bytes_max:
            raise ValueError("the response is too large")
        data = await _when_ready(io, self.sock, lambda: self.sock.recv(STEP_BYTES))
        if not data:
            raise ConnectionError("the connection was closed before the response")
        self._input += data
        if self.transfer:
            self.transfer.add(len(data))


async def _when_ready(io: IO, sock: socket.socket, call: Callable[[], T], *, write: bool = False) -> T:
    while True:
        try:
            return call()
        except BlockingIOError:
            wants_write = write
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
            wants_write = isinstance(error, ssl.SSLWantWriteError)
        await io.ready(sock, write=wants_write)


async def connect(io: IO, target: Target, host: str, tls: ssl.SSLContext | None = None) -> Connection:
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
            await _when_ready(io, sock, secure.do_handshake)
        return Connection(sock)
    except BaseException:
        sock.close()
        raise
