"""The interface through which the shared logic waits, and its blocking implementation.

The logic is written once, as coroutines that wait only through an IO. With Blocking they never
suspend, so run() needs no event loop. kvd.aio has the implementation for asyncio. With Nested,
a coroutine runs as a Task within another one, which can advance several tasks or set one aside.
"""

import abc
import contextlib
import dataclasses
import itertools
import logging
import math
import os
import random
import select
import socket
import sys
import threading
import time
import typing
from collections.abc import Callable, Collection, Coroutine, Generator, Iterator
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar

if TYPE_CHECKING:
    from typing_extensions import Self as Self

    from ._fences import Scope
else:
    Self = getattr(typing, "Self", Any)  # New in Python 3.11.

T = TypeVar("T")
Sockets = dict[socket.socket, bool]  # True waits until the socket is writable, False until it is readable.
Ready = Collection[socket.socket]
Job = Callable[["IO"], Coroutine[Any, Any, None]]

CLOCK_CHECK_SECONDS = 1.0  # Timers stand still during a suspend, so long waits read now() again.
STOP_CHECK_SECONDS, FLAG_CHECK_SECONDS = 0.2, 0.01  # poll() cannot wait for a threading.Event.

log = logging.getLogger("kvd")
chance = random.SystemRandom()  # Programs that seed `random` must not all choose the same node.


if sys.platform == "linux":
    def now() -> float:
        """Monotonic seconds, which include the time that the machine was suspended."""
        return time.clock_gettime(7)  # CLOCK_BOOTTIME, which some builds of Python do not name.
else:
    now = time.monotonic


def after(seconds: float | None) -> float:
    return math.inf if seconds is None else now() + seconds


class Stopped(Exception):
    """A limit of the IO has ended a wait. Whoever has set the limit catches this."""


class Flag(threading.Event):
    """An event that can also wake an event loop."""

    def __init__(self) -> None:
        super().__init__()
        self.wakers: set[Callable[[], None]] = set()

    def set(self) -> None:
        super().set()
        for wake in self.wakers.copy():
            wake()


@dataclasses.dataclass(slots=True)
class Wait:
    sockets: Sockets
    flags: list[Flag]
    until: float

    def __await__(self) -> Generator["Wait", Any, Ready]:
        ready: Ready = yield self
        return ready


NO_WAIT = Wait({}, [], 0)


@dataclasses.dataclass(frozen=True)
class IO(abc.ABC):
    """Its waits raise Stopped once one of `stops` is set, at `deadline`, or outside the process `pid`.

    They raise RequestFenced once a lock of `scope` has ended.
    """

    is_asyncio: ClassVar[bool] = False
    stops: tuple[threading.Event, ...] = ()
    deadline: float = math.inf
    pid: int | None = None  # Greenlets and tasks survive fork().
    awaits_transfers: bool = False  # A request has no timeout while its result arrives.
    scope: "Scope | None" = None

    def limited(self, *stops: threading.Event, deadline: float = math.inf, pid: int | None = None) -> Self:
        return dataclasses.replace(self, stops=self.stops + stops, deadline=min(self.deadline, deadline),
                                   pid=pid or self.pid)

    def within(self, scope: "Scope") -> Self:
        return dataclasses.replace(self, scope=scope) if scope.blocks else self

    def check(self) -> None:
        is_stopped = self.stops and any(stop.is_set() for stop in self.stops)
        is_late = self.deadline < math.inf and now() >= self.deadline
        if is_stopped or is_late or (self.pid and self.pid != os.getpid()):
            raise Stopped
        if self.scope:
            self.scope.check()

    def clock(self) -> float:
        """The time by which timeouts pass."""
        return now()

    async def wait(self, until: float, *waits: Wait) -> Ready:
        """Waits for the first of the times, sockets and flags, and returns the ready sockets. May return early."""
        self.check()
        sockets, flags = {}, []
        for each in waits:
            sockets.update(each.sockets)
            flags += each.flags
            until = min(until, each.until)
        return await self._wait(sockets, flags, max(min(until, self.deadline) - now(), 0))

    async def sleep(self, until: float, flag: Flag | None = None) -> bool:
        """Waits for a time or a flag, and returns whether the flag is set."""
        flag = flag or Flag()
        while not flag.is_set() and now() < until:
            await self.wait(now() + CLOCK_CHECK_SECONDS, Wait({}, [flag], until))
        return flag.is_set()

    @abc.abstractmethod
    async def _wait(self, sockets: Sockets, flags: list[Flag], seconds: float) -> Ready:
        """Implements wait()."""

    def spawn(self, name: str, job: Job) -> None:
        """Runs a job in the background."""
        try:
            threading.Thread(target=lambda: run(job(self)), name=name, daemon=True).start()
        except RuntimeError:  # Python 3.12.0 to 3.12.2 refuse new threads in atexit handlers.
            if threading.main_thread().is_alive():
                raise
            log.warning("cannot start the thread %r while Python exits; the lock ends after its TTL", name)

    async def finish(self, job: Job) -> None:
        """Runs a short job to its end, even if the task is cancelled meanwhile."""
        await job(self)


class Blocking(IO):
    async def _wait(self, sockets: Sockets, flags: list[Flag], seconds: float) -> Ready:
        seconds = min(seconds, STOP_CHECK_SECONDS if self.stops or self.scope else CLOCK_CHECK_SECONDS)
        if len(flags) > (0 if sockets else 1):
            seconds = min(seconds, FLAG_CHECK_SECONDS)
        if not sockets:
            (flags[0] if flags else Flag()).wait(seconds)
            return ()
        if not hasattr(select, "poll"):  # Windows and eventlet.
            readers, writers = ([sock for sock in sockets if sockets[sock] == write] for write in (False, True))
            return [sock for ready in select.select(readers, writers, list(sockets), seconds) for sock in ready]
        poll = select.poll()
        for sock, write in sockets.items():
            poll.register(sock, select.POLLOUT if write else select.POLLIN)
        events = dict(poll.poll(seconds * 1000))
        if len(events) == len(sockets):
            return sockets
        return [sock for sock in sockets if sock.fileno() in events]


@dataclasses.dataclass(frozen=True)
class Nested(IO):
    awaits_transfers: bool = True
    pauses: list[float] = dataclasses.field(default_factory=list)  # The seconds for which the task was set aside.

    def clock(self) -> float:
        return now() - sum(self.pauses)

    async def ready(self, sock: socket.socket, *, write: bool = False) -> None:
        """Waits for a socket. Only the task's owner has limits, and closes the task when they are reached."""
        pid, wait = os.getpid(), Wait({sock: write}, [], math.inf)
        while sock not in await wait and pid == os.getpid():
            pass
        if pid != os.getpid():
            raise ConnectionError("the connection belongs to the parent process")

    async def _wait(self, sockets: Sockets, flags: list[Flag], seconds: float) -> Ready:
        return await Wait(sockets, flags, now() + seconds)


class Task(Generic[T]):
    """A coroutine that waits only through Nested. Its owner waits for `wait`, and then calls step()."""

    result: T

    def __init__(self, coroutine: Coroutine[Wait, Ready | None, T]) -> None:
        self._coroutine, self.close = coroutine, coroutine.close
        self.step(None)

    def step(self, ready: Ready | None) -> None:
        """Runs the coroutine until it waits again or ends. Its exceptions propagate."""
        self.is_done, self.wait = True, NO_WAIT
        try:
            self.wait, self.is_done = self._coroutine.send(ready), False
        except StopIteration as end:
            self.result = end.value


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that waits only through Blocking."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call was suspended")


class Turn:
    """A caller in a Gate. Most never wait, so they need no Flag."""

    is_due = False
    _flag: Flag | None = None

    def grant(self) -> None:
        self.is_due = True
        if self._flag:
            self._flag.set()

    def flag(self) -> Flag:
        """Returns a flag that is set when it is the caller's turn."""
        self._flag = self._flag or Flag()
        if self.is_due:
            self._flag.set()
        return self._flag


class Gate:
    """Admits `count` callers at a time, in order. It has no mutex that fork() could leave locked."""

    def __init__(self, count: int) -> None:
        self.count = count
        self._queues: dict[int, list[Turn]] = {}  # By process.

    def callers(self) -> int:
        return len(self._queues.get(os.getpid(), ()))

    def enter(self) -> Turn:
        """Joins the queue until leave()."""
        queue, own = self._queues.setdefault(os.getpid(), []), Turn()
        queue.append(own)
        if own in queue[:self.count]:
            own.grant()
        return own

    def leave(self, own: Turn) -> None:
        queue = self._queues.get(os.getpid(), [])
        if own in queue:  # Otherwise the caller has entered before a fork().
            queue.remove(own)
        for turn in queue[:self.count]:
            if not turn.is_due:
                turn.grant()

    def admit(self, count: int) -> None:
        """Gives their turn to this many further callers."""
        waiting = (turn for turn in self._queues.get(os.getpid(), []) if not turn.is_due)
        for turn in itertools.islice(waiting, count):
            turn.grant()

    @contextlib.contextmanager
    def place(self) -> Iterator[Flag]:
        """Holds a place in the queue. The flag is set when it is the caller's turn."""
        own = self.enter()
        try:
            yield own.flag()
        finally:
            self.leave(own)
