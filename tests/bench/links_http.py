"""tests/bench/links_http.py - an HTTP client for one port. Unlike kvd's clients, it never retries a request."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from typing import Any

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Refused(Exception):
    """A response with another status than 200."""


FAILURES = (Refused, OSError, EOFError, asyncio.TimeoutError)


class Endpoint:
    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        self._host, self._port, self._tls = host, port, tls
        self._idle: list[Connection] = []

    async def get(self, path: str) -> str:
        return b"".join([part async for part in self.stream("GET", path, b"")]).decode()

    async def post(self, path: str, **fields: object) -> Any:
        return json.loads(b"".join([part async for part in self.stream("POST", path, json.dumps(fields).encode())]))

    async def stream(self, method: str, path: str, body: bytes) -> AsyncIterator[bytes]:
        """Yields the body of the response, or its chunks as they arrive."""
        reader, writer = await self._connection()
        is_reusable = False
        try:
            writer.write(f"{method} {path} HTTP/1.1\r\nHost: {self._host}\r\nContent-Type: application/json\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n".encode() + body)
            status = await reader.readuntil(b"\r\n")
            headers = await read_headers(reader)
            parts = read_body(reader, headers)
            if status.split()[1] != b"200":
                raise Refused(b"".join([part async for part in parts]).decode().strip())
            async for part in parts:
                yield part
            is_reusable = headers.get("connection") != "close"
        finally:
            if is_reusable:
                self._idle.append((reader, writer))
            else:
                writer.close()

    async def _connection(self) -> Connection:
        while self._idle:
            reader, writer = self._idle.pop()
            if not reader.at_eof():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(self._host, self._port, ssl=self._tls)


async def read_headers(reader: asyncio.StreamReader) -> dict[str, str]:
    headers = {}
    while line := (await reader.readuntil(b"\r\n")).strip():
        name, _, value = line.decode().lower().partition(":")
        headers[name] = value.strip()
    return headers


async def read_body(reader: asyncio.StreamReader, headers: dict[str, str]) -> AsyncIterator[bytes]:
    if "content-length" in headers:
        yield await reader.readexactly(int(headers["content-length"]))
        return
    while size := int(await reader.readuntil(b"\r\n"), 16):
        yield await reader.readexactly(size)
        await reader.readuntil(b"\r\n")
    await read_headers(reader)  # The trailer.
