"""Copies of a prefix that stay current, for both clients.

A follower reads the prefix once, collects the events of a consistent watch, and publishes them at
each mark. A new read is collected in the same way, as its difference from the last version.

A snapshot, or the mark that answers `mark_now`, confirms the copy as of the time of its request.
Other marks may be old, and a node that is cut off still returns empty polls.
"""

import abc
import math
from collections.abc import Iterable

from ._data import Data, Item
from ._errors import Compacted, TooLarge
from ._io import T, chance, log, now
from ._pages import Pages
from ._requests import Requests, pages_of
from ._watch import Events, Source

CONFIRM_SECONDS = 5.0  # At this age, the next poll asks for a mark.
OVERDUE_SECONDS = 10.0  # A longer wait for a confirmation is logged.
SPREAD_SECONDS = 1.0  # Followers that lose their positions together read again within this time.
READ_BYTES_PER_SECOND = 500_000  # Determines the pause between two reads.
READ_PAUSE_SECONDS_MAX = 5.0
ITEM_BYTES = 40  # Of a response, besides the key and value.


class Follower(Source[T]):
    def __init__(self, client: Requests, prefix: Data, min_interval: float) -> None:
        if not isinstance(min_interval, (int, float)) or not 0 <= min_interval < math.inf:
            raise ValueError(f"min_interval is {min_interval!r}; it must be 0 or more seconds")
        super().__init__(client)
        self._prefix, self._min_interval = prefix, min_interval
        self._values: dict[str, str] = {}  # The last version.
        self._has_version = False
        self._due = 0.0  # No request is sent earlier.
        self._read_at = 0.0
        self._needs_mark = False  # The next mark must be later than the next poll.
        self._asked_at: float | None = None  # When the outstanding confirmation was first requested.
        self._confirmed_at = -math.inf  # Of the last version.
        self._received_confirmed_at = -math.inf  # Of the last version that the program has received.
        self._is_overdue = False
        self._reset()

    @property
    def age(self) -> float:
        confirmed_at = self._received_confirmed_at  # Another thread may raise it beyond now().
        return now() - confirmed_at

    async def next(self, timeout: float | None) -> T:
        version = await super().next(timeout)
        self._received_confirmed_at = self._confirmed_at
        return version

    @abc.abstractmethod
    def _version(self) -> T:
        """Applies the changes, and returns what the program receives."""

    def _reset(self) -> None:
        # Has only the keys that differ from `_values`, so it stays bounded without marks.
        self._changes: dict[str, str | None] = dict.fromkeys(self._values)
        self._pages: Pages | None = None
        self._events: Events | None = None
        self._read_bytes = 0

    async def _poll(self, client: Requests, wait: float) -> None:
        self._warn_if_overdue()
        try:
            if now() < self._due:
                await client._io.sleep(min(self._due, now() + wait))
            elif self._events is None:
                await self._read(client)
            else:
                await self._watch(self._events, client, wait)
        except Compacted as error:
            log.info("reading %r again: %s", self._prefix, error)
            self._read_later()

    async def _read(self, client: Requests) -> None:
        self._asked_at = self._asked_at or now()
        if self._pages is None:
            try:
                items, pos = await client.snapshot(self._prefix)
            except TooLarge:
                self._pages = pages_of(self._prefix, level="linearizable")
            else:
                self._take_items(items)
                self._events = Events(self._client, self._prefix, True, pos)
                self._publish()
                return
        self._take_items(list(await self._pages.read(client)))
        if not self._pages.has_more:
            self._events, self._needs_mark = Events(self._client, self._prefix, True, self._pages.pos), True

    def _read_later(self) -> None:
        pause = min(self._read_bytes / READ_BYTES_PER_SECOND, READ_PAUSE_SECONDS_MAX)
        self._due = max(self._due, max(self._read_at + pause, now()) + chance.uniform(0, SPREAD_SECONDS + pause / 2))
        self._reset()

    async def _watch(self, watch: Events, client: Requests, wait: float) -> None:
        if self._asked_at is None and (self._needs_mark or self.age >= CONFIRM_SECONDS):
            self._asked_at, self._needs_mark = now(), True
        events = await watch.read(client, wait, consistent=True, mark_now=self._needs_mark or None)
        self._needs_mark = False
        self._collect((event.key, event.value) for event in events if event.type != "mark")
        if events and events[-1].type == "mark":
            self._publish()

    def _confirm(self, as_of: float) -> None:
        self._warn_if_overdue()
        self._confirmed_at, self._asked_at = as_of, None
        if not self._ready:
            self._received_confirmed_at = as_of
        if self._is_overdue and now() - as_of < OVERDUE_SECONDS:
            self._is_overdue = False
            log.info("the copy of %r is current again", self._prefix)

    def _warn_if_overdue(self) -> None:
        waited = 0 if self._asked_at is None else now() - self._asked_at
        if waited >= OVERDUE_SECONDS and not self._is_overdue:
            self._is_overdue = True
            log.warning("the copy of %r may be stale: no confirmation for %.0f s; check the network and run: kvctl check",
                        self._prefix, waited)

    def _take_items(self, items: list[Item]) -> None:
        self._collect((item.key, item.value) for item in items)
        self._read_bytes += sum(len(item.key) + len(item.value) + ITEM_BYTES for item in items)
        self._read_at = now()

    def _collect(self, pairs: Iterable[tuple[str, str | None]]) -> None:
        try:
            for key, value in pairs:
                if self._values.get(key) == value:
                    self._changes.pop(key, None)
                else:
                    self._changes[key] = value
        except BaseException:  # Such as KeyboardInterrupt. The position is already past these changes.
            self._reset()
            raise

    def _apply(self) -> None:
        for key, value in self._changes.items():
            if value is None:
                self._values.pop(key, None)
            else:
                self._values[key] = value

    def _publish(self) -> None:
        if self._changes or not self._has_version:
            self._ready.append(self._version())
            self._changes, self._has_version = {}, True
            self._due = now() + self._min_interval
            self._needs_mark = True  # Otherwise a slow program could fall further behind with each version.
        if self._asked_at is not None:
            self._confirm(self._asked_at)


class Changes(Follower[dict[str, str | None]]):
    def _version(self) -> dict[str, str | None]:
        self._apply()
        return self._changes


class Versions(Follower[dict[str, str]]):
    def _version(self) -> dict[str, str]:
        has_new_keys = not self._changes.keys() <= self._values.keys()
        self._apply()
        if has_new_keys:
            keys = sorted(self._values, key=lambda key: key.encode("utf-8", "surrogateescape"))
            self._values = {key: self._values[key] for key in keys}
        return self._values.copy()
