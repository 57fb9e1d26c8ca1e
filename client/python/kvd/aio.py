"""The client for asyncio. It has the methods of kvd.Client, and kvd's results and exceptions."""

import asyncio
import contextlib
import dataclasses
import socket
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Coroutine, Generator
from typing import Any, Generic, Literal, TypeVar

from ._config import Config, Endpoints, Tls
from ._data import Data, Event, Item, Json, encode
from ._errors import Cancelled
from ._fences import Reason
from ._follow import Changes, Follower, Versions
from ._io import IO, Flag, Job, Ready, Self, Sockets, T, after
from ._lock import Fence, Hold
from ._pages import Pages
from ._requests import Level, Requests, SessionState, pages_of
from ._transport import Transport
from ._watch import Events, Leaders, Source

__all__ = ["Client", "Session", "Acquisition", "Lock", "Lease", "Lost", "Fence", "Range", "Stream", "Cache", "Watch"]

_tasks: set[asyncio.Task[None]] = set()  # An event loop has only weak references to its tasks.


@dataclasses.dataclass(frozen=True)
class _Asyncio(IO):
    """Nothing stays registered with the event loop between waits, so a client can outlive its loop."""

    is_asyncio = True
    deferred: list[asyncio.CancelledError] | None = None  # Collects the cancellations within finish().

    async def _wait(self, sockets: Sockets, flags: list[Flag], seconds: float) -> Ready:
        loop, ready = asyncio.get_running_loop(), set()
        woken: asyncio.Future[None] = loop.create_future()

        def resume() -> None:
            if not woken.done():
                woken.set_result(None)

        def on_ready(sock: socket.socket) -> None:
            ready.add(sock)
            resume()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                if asyncio._get_running_loop() is loop:
                    resume()  # A burst of thread-safe calls would fill the pipe that delivers signals.
                else:
                    loop.call_soon_threadsafe(resume)

        if self.stops or self.scope:
            flags = [flag for flag in (*self.stops, *(self.scope.flags() if self.scope else ()), *flags) if isinstance(flag, Flag)]
        files = [(sock.fileno(), sock, write) for sock, write in sockets.items()]
        timer = loop.call_later(seconds, resume)
        try:
            for fd, sock, write in files:
                (loop.add_writer if write else loop.add_reader)(fd, on_ready, sock)
            for flag in flags:
                flag.wakers.add(wake)
                if flag.is_set():
                    resume()
            await woken
        except asyncio.CancelledError as error:
            if self.deferred is None:
                raise
            self.deferred[:] = [error]
        finally:
            timer.cancel()
            for flag in flags:
                flag.wakers.discard(wake)
            for fd, _, write in files:
                (loop.remove_writer if write else loop.remove_reader)(fd)
        return ready

    def spawn(self, name: str, job: Job) -> None:
        task = asyncio.get_running_loop().create_task(job(self), name=name)
        _tasks.add(task)
        task.add_done_callback(_tasks.discard)

    async def finish(self, job: Job) -> None:
        # asyncio.shield() needs a second task, which the end of asyncio.run() would cancel too.
        deferred: list[asyncio.CancelledError] = []
        await job(dataclasses.replace(self, deferred=deferred))
        if deferred:
            raise deferred.pop()


async def _items(client: Requests, pages: Pages) -> AsyncGenerator[Item, None]:
    while pages.has_more:
        for item in await pages.read(client):
            yield item


class Range:
    """Like kvd.Range."""

    def __init__(self, client: Requests, pages: Pages) -> None:
        self._pages, self._items = pages, _items(client._bound(), pages)

    @property
    def paged(self) -> bool:
        """Whether the result takes several pages, and so is not one point in time. It is known from the first item on."""
        return self._pages.is_paged

    async def close(self) -> None:
        """Ends the iteration."""
        await self._items.aclose()

    aclose = close

    def __aiter__(self) -> AsyncIterator[Item]:
        return self._items

    def __anext__(self) -> Awaitable[Item]:
        return self._items.__anext__()


class Stream(Generic[T]):
    """An asynchronous iterator that resumes on other nodes, and ends when it or its client is closed.

    It starts at `await`, at `async with`, or with the iteration. A cancelled wait loses nothing.
    """

    def __init__(self, source: Source[T]) -> None:
        self._source = source
        weakref.finalize(self, source.end_request)

    async def next(self, timeout: float | None = None) -> T:
        """Returns the next value. Raises TimeoutError, or kvd.Cancelled after close()."""
        return await self._source.next(timeout)

    async def close(self) -> None:
        """Ends the iteration, also in another task."""
        self._source.closed.set()

    aclose = close

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        try:
            return await self.next()
        except Cancelled:
            raise StopAsyncIteration from None

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._source.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Cache(Stream[T]):
    """A Stream of the versions of a prefix."""

    _source: Follower[T]

    @property
    def age(self) -> float:
        """The last version received has every write that was acknowledged more than this many seconds ago.

        It is infinite before the first version, and grows while nobody iterates. Any thread may read it.
        """
        return self._source.age


class Watch(Stream[Event]):
    """A Stream of Events. Raises Compacted if the changes after its position were discarded."""

    _source: Events

    @property
    def pos(self) -> str:
        """Where a new watch resumes without a gap. It may repeat events of the current batch."""
        return self._source.pos


class Lost:
    """Like an asyncio.Event, but is_set() is also right after the event loop was blocked."""

    def __init__(self, holder: "_Holder") -> None:
        self._holder = holder

    def is_set(self) -> bool:
        return self._holder._hold.lost.is_set()

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits until the hold ends or the timeout passes, and returns is_set()."""
        return await _Asyncio().sleep(after(timeout), self._holder._hold.lost)


def _release_unreachable(hold: Hold, loop: asyncio.AbstractEventLoop) -> None:
    async def release(_: IO) -> None:
        hold.lost.end("abandoned", "the program has no reference to it; use async with")
        await hold.give_up()

    hold.forget()
    if hold.is_own and not hold.lost.is_set():
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(_Asyncio().spawn, "kvd release", release)


class _Holder:
    def __init__(self, hold: Hold) -> None:
        self._hold, self.name, self.token = hold, hold.name, hold.token
        weakref.finalize(self, _release_unreachable, hold, asyncio.get_running_loop())

    @property
    def lost(self) -> Lost:
        """Is set once the lock or lease is lost or released, and then stays set."""
        return Lost(self)

    @property
    def lost_reason(self) -> Reason | None:
        """Why `lost` is set, or None."""
        return self._hold.lost.reason

    async def release(self) -> None:
        """Like kvd.Lock.release(). It releases the lock even if the task is cancelled."""
        await self._hold.release()

    async def __aenter__(self) -> Self:
        await self._hold.enter()
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        await self._hold.exit(error)


class Lock(_Holder, Fence):
    """Like kvd.Lock. A task renews it, so the event loop must keep running."""

    def __init__(self, hold: Hold) -> None:
        _Holder.__init__(self, hold)
        Fence.__init__(self, hold.client, hold.name, hold.token, hold.block)


class Lease(_Holder):
    """Like kvd.Lease."""

    async def put(self, key: Data, value: Data) -> int:
        """Sets a key that has the lease's {tag} or name, and returns its revision."""
        return await self._hold.put_leased(key, value)


H = TypeVar("H", bound=_Holder)


class Acquisition(Coroutine[Any, Any, H]):
    """A coroutine that returns a Lock or a Lease, and that also works with `async with`."""

    def __init__(self, kind: type[H], hold: Hold, method: str, params: Json, wait: float | None) -> None:
        async def acquire() -> H:
            return kind(await hold.acquire(method, params, wait))
        self._coroutine = acquire()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any, **_: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, H]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> H:
        self._holder = await self._coroutine
        return await self._holder.__aenter__()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        await self._holder.__aexit__(kind, error, trace)


class Client(Requests):
    """Like kvd.Client. Any call can be cancelled; the outcome of a cancelled write is unknown."""

    def __init__(self, endpoints: Endpoints = None, *, timeout: float = 10, tls: Tls = None, user: str | None = None,
                 secret: str | None = None, context: str | None = None, ordered: bool = False) -> None:
        super().__init__(Transport(Config(endpoints, context, tls, user, secret), ordered), _Asyncio(), timeout)

    aclose = Requests.close

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def session(self, token: str = "") -> "Session":
        """Returns a client whose reads use any replica, but never go back in time."""
        return Session(self, token)

    def range(self, prefix: Data = "", *, begin: Data = "", end: Data = "", level: Level | None = None,
              max_age: float | None = None, limit: int | None = None, keys_only: bool = False) -> Range:
        """Yields the keys with the prefix in [begin, end), in order. A linearizable range is one point in time unless it is `paged`."""
        return Range(self, pages_of(prefix, begin, end, level, max_age, limit, keys_only))

    def watch(self, key: Data, *, prefix: bool = False, pos: str | None = None, prev: bool = False,
              consistent: bool = False) -> Watch:
        """Watches a key or a prefix, from `pos` or else from the start of the Stream."""
        return Watch(Events(self, key, prefix, pos, prev, consistent))

    def follow(self, prefix: Data, *, min_interval: float = 0) -> Cache[dict[str, str]]:
        """Yields the keys and values of a prefix now, and after changes. It may skip versions.

        Each dict is a snapshot.
        """
        return Cache(Versions(self, prefix, min_interval))

    def follow_changes(self, prefix: Data, *, min_interval: float = 0) -> Cache[dict[str, str | None]]:
        """Like follow(), but each later dict has only the keys that have changed, with None for a deleted key."""
        return Cache(Changes(self, prefix, min_interval))

    def observe(self, name: Data) -> Stream[str | None]:
        """Yields the value of an election's leader, or None, now and after changes. It may skip leaders."""
        return Stream(Leaders(self, name))

    def fence(self, name: Data | None = None, token: int | None = None) -> Fence:
        """Returns a Fence for a lock that another process holds; by default, for those of `kvctl lock`."""
        return Fence(self, name, token)

    def lock(self, name: Data, *, ttl: float = 10, wait: float | None = None,
             raise_if_lost: Literal[True] = True) -> Acquisition[Lock]:
        """Acquires a lock."""
        return Acquisition(Lock, Hold(self, name, ttl, raise_if_lost), "lock.acquire", {}, wait)

    def semaphore(self, name: Data, permits: int, *, ttl: float = 10, wait: float | None = None,
                  raise_if_lost: Literal[True] = True) -> Acquisition[Lock]:
        """Acquires one permit of a semaphore."""
        return Acquisition(Lock, Hold(self, name, ttl, raise_if_lost), "sem.acquire", {"permits": permits}, wait)

    def election(self, name: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 raise_if_lost: Literal[True] = True) -> Acquisition[Lock]:
        """Campaigns until this client is the leader, and publishes `value`."""
        return Acquisition(Lock, Hold(self, name, ttl, raise_if_lost), "election.campaign", {"value": encode(value)}, wait)

    def lease(self, name: Data, *, ttl: float = 10, wait: float | None = None,
              raise_if_lost: bool = False) -> Acquisition[Lease]:
        """Acquires the lock `name` as a lease for keys."""
        return Acquisition(Lease, Hold(self, name, ttl, raise_if_lost, is_lease=True), "lock.acquire", {}, wait)


class Session(Client):
    """Like kvd.Session."""

    def __init__(self, parent: Requests, token: str) -> None:
        self._state = SessionState(token)
        Requests.__init__(self, parent._transport, parent._io, parent._timeout, parent, self._state)

    @property
    def token(self) -> str:
        """Another process continues the session with Client.session(token)."""
        return self._state.token

    @token.setter
    def token(self, token: str) -> None:
        self._state.token = token
