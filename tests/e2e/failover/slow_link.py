"""tests/e2e/failover/slow_link.py - a TCP proxy that gives each connection a long round trip."""
import asyncio
import contextlib
import threading
import time

_loop = asyncio.new_event_loop()
threading.Thread(target=_loop.run_forever, daemon=True).start()
_connections: set[asyncio.Task[None] | None] = set()  # The loop holds only weak references.


async def _carry(source: asyncio.StreamReader, target: asyncio.StreamWriter, delay_s: float) -> None:
    """Delays each piece, and the end of the stream, without limiting the rate."""
    pieces: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(65536):
                pieces.put_nowait((time.monotonic(), data))
        pieces.put_nowait((time.monotonic(), b""))

    receiver = asyncio.create_task(receive())
    while True:
        sent_at, data = await pieces.get()
        await asyncio.sleep(sent_at + delay_s - time.monotonic())
        if not data or target.is_closing():
            break
        target.write(data)
    receiver.cancel()
    target.close()


class SlowLink:
    """Listens at `host`, and connects to the same port of `node_host`."""

    def __init__(self, host: str, node_host: str, port: int, round_trip_s: float) -> None:
        self._delay_s = round_trip_s / 2
        self._node = node_host, port
        self._server = asyncio.run_coroutine_threadsafe(asyncio.start_server(self._serve, host, port), _loop).result()

    async def _serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        _connections.add(asyncio.current_task())
        with contextlib.suppress(OSError):
            from_node, to_node = await asyncio.open_connection(*self._node)
            await asyncio.gather(_carry(from_client, to_node, self._delay_s), _carry(from_node, to_client, self._delay_s))
        to_client.close()
        _connections.discard(asyncio.current_task())

    def close(self) -> None:
        _loop.call_soon_threadsafe(self._server.close)
