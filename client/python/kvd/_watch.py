"""Watches, and copies of a prefix that stay current."""

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Self

from ._data import Data, Event, Json, decode, encode, item_of
from ._errors import Compacted, TooLarge
from ._transport import Transport, persist

if TYPE_CHECKING:
    from ._client import Client

POLL_SECONDS = 3  # A paused node delays a watch by this, plus a third of the timeout.


class Watch:
    """An endless iterator of Events that resumes on other nodes. Use it in one thread.

    Raises Compacted if the changes after its position were discarded.
    """

    def __init__(self, transport: Transport, keys: Json, pos: str | None) -> None:
        self._transport = transport
        self._keys = keys
        self._events: deque[Event] = deque()
        self._pos = self._next_pos = pos or ""

    @property
    def pos(self) -> str:
        """Where a new watch resumes without a gap. It may repeat events of the current batch."""
        return self._pos if self._events else self._next_pos

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        while not self._events:
            persist(lambda: self._poll(POLL_SECONDS))
        return self._events.popleft()

    def _batch(self) -> list[Event]:
        events = [next(self), *self._events]
        self._events.clear()
        return events

    def _poll(self, wait: int) -> None:
        params = {**self._keys, "pos": self._next_pos or None, "wait_ms": wait * 1000}
        reply = self._transport.call("kv.watch", params, wait=wait)
        self._events.extend(
            Event(e["type"], decode(e["key"]), None if e["value"] is None else decode(e["value"]), e["rev"])
            for e in reply["events"])
        self._pos, self._next_pos = self._next_pos, reply["pos"]


def _versions(client: "Client", prefix: Data) -> Iterator[dict[str, str]]:
    """Reads the prefix, and yields it until it must be read again."""
    keys = {"prefix": encode(prefix)}
    try:
        items, pos = client.snapshot(prefix)
    except TooLarge:
        pass
    else:
        yield {item.key: item.value for item in items}
        # A watch delivers a transaction group by group, so only a snapshot is a whole version.
        next(Watch(client._transport, keys, pos))
        return
    values, revs, pos = {}, {}, ""
    for page in client._pages({**keys, "level": "linearizable"}):
        pos = pos or page["token"]
        for item in map(item_of, page["items"]):
            values[item.key], revs[item.key] = item.value, item.rev
    watch = Watch(client._transport, keys, pos)
    while True:
        yield dict(values)
        for event in watch._batch():
            if event.rev < revs.get(event.key, 0):
                continue  # A later page has shown a newer value.
            revs.pop(event.key, None)
            if event.value is None:
                values.pop(event.key, None)
            else:
                values[event.key] = event.value


def follow(client: "Client", prefix: Data) -> Iterator[dict[str, str]]:
    versions = _versions(client, prefix)
    version = next(versions)

    def advance() -> dict[str, str]:
        nonlocal versions
        while True:
            try:
                return next(versions)
            except (StopIteration, Compacted):  # Also after Unavailable has ended the generator.
                versions = _versions(client, prefix)

    while True:
        last = dict(version)
        yield version
        while (version := persist(advance)) == last:
            pass
