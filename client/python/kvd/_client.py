"""The blocking API. It runs the shared coroutines in the caller's thread."""

import copy
import functools
import inspect
import threading
import weakref
from collections.abc import Callable, Coroutine, Generator, Iterator
from typing import Any, Concatenate, Generic, Literal, ParamSpec

from . import _lock
from ._config import Config, Endpoints, Tls
from ._data import Data, Event, Item, encode
from ._errors import Cancelled
from ._fences import Reason
from ._follow import Changes, Follower, Versions
from ._io import Blocking, Self, T, log, run
from ._lock import Hold
from ._pages import Pages
from ._requests import Level, Requests, SessionState, pages_of
from ._transport import Transport
from ._watch import Events, Leaders, Source

P = ParamSpec("P")


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """Returns a method with the same signature and docstring, which runs `method` on `self._shared`."""
    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(method(self._shared, *args, **kwargs))
    setattr(call, "__signature__", inspect.signature(method))
    delattr(call, "__wrapped__")  # unittest.mock would follow it, and take the method for a coroutine function.
    return call


def _items(client: Requests, pages: Pages) -> Generator[Item, None, None]:
    while pages.has_more:
        yield from run(pages.read(client))


class Range:
    """An iterator of Items, which reads a page when its first item is needed."""

    def __init__(self, client: Requests, pages: Pages) -> None:
        self._pages, self._items = pages, _items(client._bound(), pages)

    @property
    def paged(self) -> bool:
        """Whether the result takes several pages, and so is not one point in time. It is known from the first item on."""
        return self._pages.is_paged

    def close(self) -> None:
        """Ends the iteration."""
        self._items.close()

    def __iter__(self) -> Iterator[Item]:
        return self._items  # A loop then needs no call of __next__() per item.

    def __next__(self) -> Item:
        return next(self._items)


class Stream(Generic[T]):
    """An iterator that resumes on other nodes, and ends when it or its client is closed."""

    def __init__(self, source: Source[T]) -> None:
        self._source = source
        weakref.finalize(self, source.end_request)

    def next(self, timeout: float | None = None) -> T:
        """Returns the next value. Raises TimeoutError, which loses nothing, or Cancelled after close()."""
        return run(self._source.next(timeout))

    def close(self) -> None:
        """Ends the iteration. Another thread or a signal handler may call this."""
        self._source.closed.set()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            return self.next()
        except Cancelled:
            raise StopIteration from None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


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


class Fence:
    """Writes only while a lock is held with a token. It neither renews nor releases the lock."""

    def __init__(self, shared: _lock.Fence) -> None:
        self._shared, self.name, self.token = shared, shared.name, shared.token

    txn = _blocking(_lock.Fence.txn)
    get = _blocking(_lock.Fence.get)
    put = _blocking(_lock.Fence.put)
    delete = _blocking(_lock.Fence.delete)
    update = _blocking(_lock.Fence.update)
    update_many = _blocking(_lock.Fence.update_many)


def _warn_unreachable(hold: Hold) -> None:
    # Releasing it would break programs that take a lock for their lifetime and keep no reference.
    if hold.is_own and not hold.lost.is_set():
        log.warning("%r is renewed until the process exits, but the program has no reference to it; "
                    "keep one, or end the wait with cancel= or kvd.aio", hold.name)


class _Holder:
    def __init__(self, hold: Hold) -> None:
        self._hold, self.name, self.token = hold, hold.name, hold.token
        setattr(weakref.finalize(self, _warn_unreachable, hold), "atexit", False)

    @property
    def lost(self) -> threading.Event:
        """Is set once the lock or lease is lost or released, and then stays set."""
        return self._hold.lost

    @property
    def lost_reason(self) -> Reason | None:
        """Why `lost` is set, or None."""
        return self._hold.lost.reason

    def release(self) -> None:
        """Releases the lock, and raises LockLost if it was lost. If no node responds, it expires after its TTL instead."""
        run(self._hold.release())

    def __enter__(self) -> Self:
        run(self._hold.enter())
        return self

    def __exit__(self, _kind: object = None, error: BaseException | None = None, _trace: object = None, /) -> None:
        run(self._hold.exit(error))


class Lock(_Holder, Fence):
    """A held lock, semaphore permit or leadership, which a thread renews.

    Within its `with` block, calls carry its token, and raise Fenced once it is lost.
    `lost` is set no later than the lease can have ended, even if no node responds.
    """

    def __init__(self, hold: Hold) -> None:
        _Holder.__init__(self, hold)
        Fence.__init__(self, _lock.Fence(hold.client, hold.name, hold.token, hold.block))


class Lease(_Holder):
    """A lease for keys, which are deleted when it ends.

    It is renewed through any outage. `lost` is set when the cluster refuses a renewal.
    """

    def put(self, key: Data, value: Data) -> int:
        """Sets a key that has the lease's {tag} or name, and returns its revision."""
        return run(self._hold.put_leased(key, value))


class Client:
    """A client of one cluster. It is safe for concurrent use, and after fork().

    `endpoints` is "HOST:PORT,..." or a kvds:// URL; the default is $KVCTL_ENDPOINTS, $KVCTL_CONTEXT, or
    the nodes of `make up`. A request fails over and is retried for `timeout`, and a write is
    applied at most once. All durations are in seconds.
    """

    def __init__(self, endpoints: Endpoints = None, *, timeout: float = 10, tls: Tls = None, user: str | None = None,
                 secret: str | None = None, context: str | None = None, ordered: bool = False) -> None:
        self._shared = Requests(Transport(Config(endpoints, context, tls, user, secret), ordered), Blocking(), timeout)

    close = _blocking(Requests.close)
    call = _blocking(Requests.call)
    get = _blocking(Requests.get)
    get_item = _blocking(Requests.get_item)
    put = _blocking(Requests.put)
    delete = _blocking(Requests.delete)
    cas = _blocking(Requests.cas)
    incr = _blocking(Requests.incr)
    txn = _blocking(Requests.txn)
    update = _blocking(Requests.update)
    update_many = _blocking(Requests.update_many)
    snapshot = _blocking(Requests.snapshot)
    count = _blocking(Requests.count)
    delete_prefix = _blocking(Requests.delete_prefix)
    leader = _blocking(Requests.leader)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def with_timeout(self, timeout: float) -> Self:
        """Returns a client with another timeout and the same connections."""
        other = copy.copy(self)
        other._shared = self._shared.with_timeout(timeout)
        return other

    def unfenced(self) -> Self:
        """Returns a client with the same connections whose calls are independent of all locks."""
        other = copy.copy(self)
        other._shared = self._shared.unfenced()
        return other

    def session(self, token: str = "") -> "Session":
        """Returns a client whose reads use any replica, but never go back in time."""
        return Session(self._shared, token)

    def range(self, prefix: Data = "", *, begin: Data = "", end: Data = "", level: Level | None = None,
              max_age: float | None = None, limit: int | None = None, keys_only: bool = False) -> Range:
        """Yields the keys with the prefix in [begin, end), in order. A linearizable range is one point in time unless it is `paged`."""
        return Range(self._shared, pages_of(prefix, begin, end, level, max_age, limit, keys_only))

    def watch(self, key: Data, *, prefix: bool = False, pos: str | None = None, prev: bool = False,
              consistent: bool = False) -> Watch:
        """Watches a key or a prefix, from `pos` or else from this call."""
        events = Events(self._shared, key, prefix, pos, prev, consistent)
        run(events.start())
        return Watch(events)

    def follow(self, prefix: Data, *, min_interval: float = 0) -> Cache[dict[str, str]]:
        """Yields the keys and values of a prefix now, and after changes. It may skip versions.

        Each dict is a snapshot.
        """
        return Cache(Versions(self._shared, prefix, min_interval))

    def follow_changes(self, prefix: Data, *, min_interval: float = 0) -> Cache[dict[str, str | None]]:
        """Like follow(), but each later dict has only the keys that have changed, with None for a deleted key."""
        return Cache(Changes(self._shared, prefix, min_interval))

    def observe(self, name: Data) -> Stream[str | None]:
        """Yields the value of an election's leader, or None, now and after changes. It may skip leaders."""
        return Stream(Leaders(self._shared, name))

    def fence(self, name: Data | None = None, token: int | None = None) -> Fence:
        """Returns a Fence for a lock that another process holds; by default, for those of `kvctl lock`."""
        return Fence(_lock.Fence(self._shared, name, token))

    # Each method returns once it holds the lock. It raises LockTimeout after `wait`, Cancelled after `cancel`, or Deadlock.
    # Only a lease has a choice in `raise_if_lost`.

    def lock(self, name: Data, *, ttl: float = 10, wait: float | None = None,
             raise_if_lost: Literal[True] = True, cancel: threading.Event | None = None) -> Lock:
        """Acquires a lock."""
        hold = Hold(self._shared, name, ttl, raise_if_lost)
        return Lock(run(hold.acquire("lock.acquire", {}, wait, cancel)))

    def semaphore(self, name: Data, permits: int, *, ttl: float = 10, wait: float | None = None,
                  raise_if_lost: Literal[True] = True, cancel: threading.Event | None = None) -> Lock:
        """Acquires one permit of a semaphore."""
        hold = Hold(self._shared, name, ttl, raise_if_lost)
        return Lock(run(hold.acquire("sem.acquire", {"permits": permits}, wait, cancel)))

    def election(self, name: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 raise_if_lost: Literal[True] = True, cancel: threading.Event | None = None) -> Lock:
        """Campaigns until this client is the leader, and publishes `value`."""
        hold = Hold(self._shared, name, ttl, raise_if_lost)
        return Lock(run(hold.acquire("election.campaign", {"value": encode(value)}, wait, cancel)))

    def lease(self, name: Data, *, ttl: float = 10, wait: float | None = None,
              raise_if_lost: bool = False, cancel: threading.Event | None = None) -> Lease:
        """Acquires the lock `name` as a lease for keys."""
        hold = Hold(self._shared, name, ttl, raise_if_lost, is_lease=True)
        return Lease(run(hold.acquire("lock.acquire", {}, wait, cancel)))


class Session(Client):
    """A client whose reads see at least what it has written or read. Its requests take turns."""

    def __init__(self, parent: Requests, token: str) -> None:
        self._state = SessionState(token)
        self._shared = Requests(parent._transport, parent._io, parent._timeout, parent, self._state)

    @property
    def token(self) -> str:
        """Another process continues the session with Client.session(token)."""
        return self._state.token

    @token.setter
    def token(self, token: str) -> None:
        self._state.token = token
