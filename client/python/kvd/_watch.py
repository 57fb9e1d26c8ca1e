"""Watches and election observers, for both clients.

Their state changes only after a response, so a wait that is interrupted loses nothing. Its request
is set aside with its connections, and the next wait continues it.
"""

import abc
import contextlib
import copy
import dataclasses
from collections import deque
from typing import Generic

from ._data import Data, Event, Json, encode, event_of, milliseconds
from ._errors import Cancelled, Fenced, Unavailable
from ._fences import Held
from ._io import IO, Flag, Nested, Stopped, T, Task, after, now
from ._requests import Requests, SessionState, leader_of

POLL_SECONDS = 3.0  # A paused node delays a watch by this, plus a third of the timeout.
LAST_POLL_SECONDS = 0.25  # How long the response may take after the timeout of next().


class Source(abc.ABC, Generic[T]):
    """Produces values by long polls. Once it has started, it continues through any outage.

    It ends with the blocks in which it was made. A wait for it also ends with those of the caller.
    """

    def __init__(self, client: Requests) -> None:
        self.closed = Flag()
        self._client = client._bound()
        self._scope = self._client._scope()  # Of the last wait.
        self._stops = self.closed, *client._stops()
        self._io = client._io.limited(*self._stops)
        self._ready: deque[T] = deque()
        self._has_started = self._is_in_use = False
        self._aside: list[tuple[Task[None], Nested, float]] = []  # At most one. Whichever thread pops it owns it.

    @abc.abstractmethod
    async def _poll(self, client: Requests, wait: float) -> None:
        """Makes one request, which a node may hold for `wait`, and adds any values to `_ready`."""

    async def start(self) -> None:
        if not self._has_started:
            self.end_request()
            client = copy.copy(self._client)
            client._io = dataclasses.replace(client._io, awaits_transfers=True)
            await self._poll(client, 0)
            self._has_started = True

    def end_request(self) -> None:
        """Closes the request that is set aside, if there is one."""
        for stop in *self._stops, *self._scope.flags():
            stop.wakers.discard(self.end_request)
        with contextlib.suppress(IndexError):
            self._aside.pop()[0].close()

    async def next(self, timeout: float | None) -> T:
        if self._is_in_use:
            raise RuntimeError("another thread or task is waiting for this iterator; give each its own")
        end = after(timeout)
        try:
            self._is_in_use = True
            scope = self._client._scope()
            if scope.blocks != self._scope.blocks:  # A request that is set aside has the tokens of an earlier wait.
                self.end_request()
                self._scope = scope
            io = self._io.within(scope)
            io.check()
            while not self._ready:
                is_new = not self._aside  # An earlier response does not show that there is no change now.
                await self._advance(io.limited(deadline=end + LAST_POLL_SECONDS), end)
                if not self._ready and is_new and now() >= end:
                    raise Stopped
            return self._ready.popleft()
        except Fenced:
            self.end_request()
            raise
        except Stopped:
            if any(stop.is_set() for stop in self._stops):
                self.end_request()
                raise Cancelled("CANCELLED", "the iterator or its client is closed") from None
            raise TimeoutError(f"no change was received within {timeout} seconds") from None
        finally:
            self._is_in_use = False

    async def _advance(self, io: IO, end: float) -> None:
        try:
            task, nested, since = self._aside.pop()
            nested.pauses.append(now() - since)
        except IndexError:
            nested = Nested()
            task = Task(self._request(nested, min(max(end - now(), 0), POLL_SECONDS) if self._has_started else 0))
        try:
            while not task.is_done:
                task.step(await io.wait(io.deadline, task.wait))
        finally:
            if not task.is_done:
                self._aside.append((task, nested, now()))
                for stop in *self._stops, *self._scope.flags():
                    stop.wakers.add(self.end_request)

    async def _request(self, io: Nested, wait: float) -> None:
        client, session = copy.copy(self._client), self._client._session
        token = session.token if session else ""
        # A request that is set aside must not keep the session's turn.
        client._io, client._session = io, session and SessionState(token)
        try:
            await self._poll(client, wait)
        except Unavailable as error:
            # Streams that start together wait for each other's connections.
            if not self._has_started and not (self._io.is_asyncio and client._transport.has_reached):
                raise
            client._transport.warn_of_outage(error)
        else:
            self._has_started = True
            if session and client._session and session.token == token:
                session.token = client._session.token


class Events(Source[Event]):
    def __init__(self, client: Requests, key: Data, prefix: bool, pos: str | None, prev: bool = False,
                 consistent: bool = False) -> None:
        super().__init__(client)
        self._params: Json = {"prefix" if prefix else "key": encode(key), "prev": prev or None,
                              "consistent": consistent or None}
        self._pos = self._next_pos = pos or ""
        self._shown: list[Held] = []

    @property
    def pos(self) -> str:
        return self._pos if self._ready else self._next_pos

    async def read(self, client: Requests, wait: float, **options: bool | None) -> list[Event]:
        params = {**self._params, **options, "pos": self._next_pos or None, "wait_ms": milliseconds(wait)}
        # A poll with tokens costs a linearizable read, and the groups remember them.
        fences = (await client._identified_scope()).fences()
        reply = await (client.unfenced() if fences and fences == self._shown else client)._call("kv.watch", params)
        self._shown = fences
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
