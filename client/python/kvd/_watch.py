"""Watches and election observers, for both clients.

Their state changes only after a response, so a wait that is interrupted loses nothing.
"""

import abc
import copy
from collections import deque
from typing import Generic

from ._data import Data, Event, Json, encode, event_of, milliseconds
from ._errors import Cancelled, Unavailable
from ._io import Flag, Stopped, T, after, now
from ._requests import Requests, leader_of

POLL_SECONDS = 3.0  # A paused node delays a watch by this, plus a third of the timeout.
LAST_POLL_SECONDS = 0.25  # How long the response may take after the timeout of next().


class Source(abc.ABC, Generic[T]):
    """Produces values by long polls. Once it has started, it continues through any outage."""

    def __init__(self, client: Requests) -> None:
        self.closed = Flag()
        self._client = client
        self._io = client._io.limited(self.closed, *client._stops())
        self._ready: deque[T] = deque()
        self._has_started = self._is_responding = self._is_in_use = False

    @abc.abstractmethod
    async def _poll(self, client: Requests, wait: float) -> None:
        """Makes one request, which a node may hold for `wait`, and adds any values to `_ready`."""

    async def start(self) -> None:
        if not self._has_started:
            await self._poll(self._client, 0)
            self._has_started = self._is_responding = True

    async def next(self, timeout: float | None) -> T:
        if self._is_in_use:
            raise RuntimeError("another thread or task is waiting for this iterator; give each its own")
        end = after(timeout)
        try:
            self._is_in_use = True
            self._io.check()
            while not self._ready:
                await self._advance(end)
                if not self._ready and now() >= end:
                    raise Stopped
            return self._ready.popleft()
        except Stopped:
            if any(stop.is_set() for stop in self._io.stops):
                raise Cancelled("CANCELLED", "the iterator or its client is closed") from None
            raise TimeoutError(f"no change was received within {timeout} seconds") from None
        finally:
            self._is_in_use = False

    async def _advance(self, end: float) -> None:
        client, left = copy.copy(self._client), max(end - now(), 0)
        client._io = self._io.limited(deadline=end + LAST_POLL_SECONDS)
        client._timeout = min(client._timeout, max(left, 1))
        # After an interrupted poll, one that returns at once shows whether the node is silent.
        wait = min(POLL_SECONDS, left, max(left / 3, 0.5)) if self._is_responding else 0.001 if self._has_started else 0
        self._is_responding = False
        try:
            await self._poll(client, wait)
        except Unavailable as error:
            # Streams that start together wait for each other's connections.
            if not self._has_started and not (self._io.is_asyncio and client._transport.has_reached):
                raise
            client._transport.warn_of_outage(error)
        else:
            self._has_started = self._is_responding = True


class Events(Source[Event]):
    def __init__(self, client: Requests, key: Data, prefix: bool, pos: str | None, prev: bool = False,
                 consistent: bool = False) -> None:
        super().__init__(client)
        self._params: Json = {"prefix" if prefix else "key": encode(key), "prev": prev or None,
                              "consistent": consistent or None}
        self._pos = self._next_pos = pos or ""

    @property
    def pos(self) -> str:
        return self._pos if self._ready else self._next_pos

    async def read(self, client: Requests, wait: float, **options: bool | None) -> list[Event]:
        params = {**self._params, **options, "pos": self._next_pos or None, "wait_ms": milliseconds(wait)}
        reply = await client._call("kv.watch", params)
        events = [event_of(fields) for fields in reply["events"]]
        if reply.get("mark"):
            events.append(Event("mark", "", None, 0))
        self._pos, self._next_pos = self._next_pos, reply["pos"]
        return events

    async def _poll(self, client: Requests, wait: float) -> None:
        self._ready.extend(await self.read(client, wait))


class Leaders(Source[str | None]):
    def __init__(self, client: Requests, name: Data) -> None:
        super().__init__(client)
        self._name = encode(name)
        self._token: int | None = None

    async def _poll(self, client: Requests, wait: float) -> None:
        params = {"after": self._token, "wait_ms": milliseconds(wait)} if wait else {}
        reply = await client._call("election.leader", {"name": self._name, **params})
        token = reply["last_token"] if reply["holders"] else 0
        if token != self._token:
            self._token = token
            self._ready.append(leader_of(reply))
