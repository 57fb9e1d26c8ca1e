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
HEAD_BYTES_MAX = 1 << 16
BODY_BYTES_MAX = 1 << 28


class Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.opened_at = self.used_at = now()
        self.is_reusable = False  # True only after a whole response.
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

    async def exchange(self, io: IO, until: float, request: bytes) -> tuple[int, bytes]:
        """Sends a request, and returns the status and the body of the response."""
        self.is_reusable = False
        rest = memoryview(request)
        # A node that refuses a certificate or a large body states its reason before it closes.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
            while rest := rest[await _when_ready(io, until, self.sock, lambda: self.sock.send(rest), write=True):]:
                await io.ready(self.sock, until, write=True)
        await io.ready(self.sock, until)
        head = (await self._through(io, until, b"\r\n\r\n")).lower()
        status = re.match(rb"http/1\.([01]) (\d{3})", head)
        if not status:
            raise ValueError("the response is not HTTP; use a node's client port")
        body = await self._body(io, until, head)
        self.is_reusable = status[1] == b"1" and not (rest or self._input or re.search(rb"\nconnection:.*close", head))
        self.used_at = now()
        return int(status[2]), body

    async def _body(self, io: IO, until: float, head: bytes) -> bytes:
        if re.search(rb"\ntransfer-encoding:.*chunked", head):  # Only proxies send chunks.
            body = bytearray()
            while (size := int((await self._through(io, until, b"\r\n")).split(b";")[0], 16)) > 0:
                if len(body) + size > BODY_BYTES_MAX:
                    raise ValueError("the response is too large")
                body += (await self._take(io, until, size + 2))[:-2]
            while await self._through(io, until, b"\r\n") != b"\r\n" and now() < until:
                pass
            return bytes(body)
        if length := re.search(rb"\ncontent-length:\s*(\d+)", head):
            return await self._take(io, until, int(length[1]))
        with contextlib.suppress(ConnectionError):
            while True:
                await self._receive(io, until, BODY_BYTES_MAX)
        return bytes(self._input)

    async def _through(self, io: IO, until: float, end: bytes) -> bytes:
        while (index := self._input.find(end)) < 0:
            await self._receive(io, until, HEAD_BYTES_MAX)
        return await self._take(io, until, index + len(end))

    async def _take(self, io: IO, until: float, count: int) -> bytes:
        while len(self._input) < count:
            await self._receive(io, until, BODY_BYTES_MAX)
        data = bytes(self._input[:count])
        del self._input[:count]
        return data

    async def _receive(self, io: IO, until: float, bytes_max: int) -> None:
        if len(self._input) > bytes_max:
            raise ValueError("the response is too large")
        data = await _when_ready(io, until, self.sock, lambda: self.sock.recv(1 << 16))
        if not data:
            raise ConnectionError("the connection was closed before the response")
        self._input += data


async def _when_ready(io: IO, until: float, sock: socket.socket, call: Callable[[], T], *, write: bool = False) -> T:
    while True:
        try:
            return call()
        except BlockingIOError:
            wants_write = write
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
            wants_write = isinstance(error, ssl.SSLWantWriteError)
        await io.ready(sock, until, write=wants_write)


async def connect(io: IO, until: float, target: Target, host: str, tls: ssl.SSLContext | None = None) -> Connection:
    sock = socket.socket(target[0], socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(BlockingIOError, InterruptedError):
            sock.connect(target[1])
        await io.ready(sock, until, write=True)
        if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        if tls is not None:
            sock = secure = tls.wrap_socket(sock, server_hostname=host, do_handshake_on_connect=False)
            await _when_ready(io, until, sock, secure.do_handshake)
        return Connection(sock)
    except BaseException:
        sock.close()
        raise
