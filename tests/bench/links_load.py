"""tests/bench/links_load.py - an open loop of each kind of request, spread over some nodes."""

import asyncio
import contextlib
import itertools
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import NamedTuple, TypeVar

from links_http import FAILURES
from links_stores import Store

KINDS = ("put", "get", "transaction", "lock", "watch")
REQUESTS_PER_S = 10  # Of each kind.
VALUE = "v" * 2000  # More than a packet.
TRANSACTION_KEYS = 4
BULK_VALUE = "b" * 62500
BULK_PER_S = 8  # 4 Mbit/s.
CONNECTIONS = 24  # To each node, at the start.
LATE_S = 1
TIMEOUT_S = 6  # After the default deadline of kvd.

T = TypeVar("T")


class Sample(NamedTuple):
    kind: str
    node: int
    began: float
    took_s: float
    error: str

    @property
    def is_late(self) -> bool:
        return bool(self.error) or self.took_s > LATE_S


class Load:
    def __init__(self, store: Store, nodes: Sequence[int]) -> None:
        self.samples: list[Sample] = []
        self._store, self._nodes = store, nodes
        self._generators: list[asyncio.Task[None]] = []
        self._watchers: list[asyncio.Task[None]] = []
        self._requests: list[asyncio.Task[None]] = []
        self._awaited: dict[str, asyncio.Event] = {}

    async def start(self, has_bulk: bool) -> None:
        for node in self._nodes:
            # Otherwise a short stall starts so many TLS handshakes that the load delays itself.
            await asyncio.gather(*(self._store.get(node, "none") for _ in range(CONNECTIONS)))
            keys = self._store.watch(node, f"watch/{node}/")
            await anext(keys)
            self._watchers.append(asyncio.create_task(self._deliver(keys)))
        for request in self._put, self._get, self._transact, self._lock, self._watch:
            self._generators.append(asyncio.create_task(self._generate(request, REQUESTS_PER_S)))
            await asyncio.sleep(1 / REQUESTS_PER_S / len(KINDS))
        if has_bulk:
            self._generators.append(asyncio.create_task(self._generate(self._bulk, BULK_PER_S)))

    async def stop(self) -> None:
        """Waits for the requests in flight."""
        for generator in self._generators:
            generator.cancel()
        await asyncio.gather(*self._requests)
        for watcher in self._watchers:
            watcher.cancel()

    async def _deliver(self, keys: AsyncIterator[str]) -> None:
        async for key in keys:
            self._awaited[key].set()

    async def _generate(self, request: Callable[[int, int], Awaitable[None]], per_s: int) -> None:
        async def attempt(node: int, number: int) -> None:
            with contextlib.suppress(*FAILURES):  # _timed() has recorded it.
                await request(node, number)

        began = time.monotonic()
        for number, node in enumerate(itertools.cycle(self._nodes)):
            await asyncio.sleep(began + number / per_s - time.monotonic())
            self._requests.append(asyncio.create_task(attempt(node, number)))

    async def _timed(self, kind: str, node: int, request: Awaitable[T]) -> T:
        began, error = time.monotonic(), ""
        try:
            return await asyncio.wait_for(request, TIMEOUT_S)
        except FAILURES as failure:
            error = repr(failure)
            raise
        finally:
            self.samples.append(Sample(kind, node, began, time.monotonic() - began, error))

    async def _put(self, node: int, number: int) -> None:
        await self._timed("put", node, self._store.put(node, f"put/{number}", VALUE))

    async def _get(self, node: int, number: int) -> None:
        await self._timed("get", node, self._store.get(node, f"put/{number // 2}"))

    async def _transact(self, node: int, number: int) -> None:
        keys = [f"transaction/{number}/{i}" for i in range(TRANSACTION_KEYS)]
        await self._timed("transaction", node, self._store.transact(node, keys))

    async def _lock(self, node: int, number: int) -> None:
        release = await self._timed("lock", node, self._store.acquire(node, f"lock/{number}"))
        await self._timed("lock", node, release())

    async def _watch(self, node: int, number: int) -> None:
        async def put_and_receive(key: str) -> None:
            self._awaited[key] = asyncio.Event()
            await self._store.put(node, key, "x")
            await self._awaited[key].wait()

        await self._timed("watch", node, put_and_receive(f"watch/{node}/{number}"))

    async def _bulk(self, node: int, number: int) -> None:
        await self._timed("bulk", node, self._store.put(node, f"bulk/{number}", BULK_VALUE))
