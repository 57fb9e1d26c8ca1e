"""The interface through which the shared logic waits, and its blocking implementation.

The logic is written once, as coroutines that wait only through an IO. With Blocking they never
suspend, so run() needs no event loop. kvd.aio has the other implementation.
"""

import abc
import contextlib
import dataclasses
import logging
import math
import os
import random
import select
import socket
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, ClassVar, Self, TypeVar, cast

T = TypeVar("T")
Job = Callable[["IO"], Coroutine[Any, Any, None]]

CLOCK_CHECK_SECONDS = 1.0  # Timers stand still during a suspend, so long waits read now() again.
STOP_CHECK_SECONDS = 0.2  # poll() cannot wait for a threading.Event.

log = logging.getLogger("kvd")
chance = random.SystemRandom()  # Programs that seed `random` must not all choose the same node.


def now() -> float:
    """Monotonic seconds. On Linux they include the time that the machine was suspended."""
    if hasattr(time, "CLOCK_BOOTTIME"):
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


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


@dataclasses.dataclass(frozen=True)
class IO(abc.ABC):
    """Its waits raise Stopped once one of `stops` is set, at `deadline`, or outside the process `pid`."""

    is_asyncio: ClassVar[bool] = False
    stops: tuple[threading.Event, ...] = ()
    deadline: float = math.inf
    pid: int | None = None  # Greenlets and tasks survive fork().

    def limited(self, *stops: threading.Event, deadline: float = math.inf, pid: int | None = None) -> Self:
        return dataclasses.replace(self, stops=self.stops + stops, deadline=min(self.deadline, deadline),
                                   pid=pid or self.pid)

    def check(self) -> None:
        if any(s.is_set() for s in self.stops) or now() >= self.deadline or (self.pid and self.pid != os.getpid()):
            raise Stopped

    async def ready(self, sock: socket.socket, until: float, *, write: bool = False) -> None:
        """Waits until a socket is readable or writable, or raises TimeoutError."""
        pid = os.getpid()
        while True:
            self.check()
            is_ready = await self._poll(sock, write, max(min(until, self.deadline) - now(), 0))
            if pid != os.getpid():
                raise ConnectionError("the connection belongs to the parent process")
            if is_ready:
                return
            if now() >= until:
                raise TimeoutError("no response in time")

    async def sleep(self, until: float, flag: Flag | None = None) -> bool:
        """Waits for a time or a flag, and returns whether the flag is set."""
        flag = flag or Flag()
        while not flag.is_set() and now() < until:
            self.check()
            await self._pause(flag, min(min(until, self.deadline) - now(), CLOCK_CHECK_SECONDS))
        return flag.is_set()

    @abc.abstractmethod
    async def _poll(self, sock: socket.socket, write: bool, seconds: float) -> bool:
        """Returns whether the socket became ready. May return early."""

    @abc.abstractmethod
    async def _pause(self, flag: Flag, seconds: float) -> None:
        """Waits for the flag. May return early."""

    @abc.abstractmethod
    def spawn(self, name: str, job: Job) -> None:
        """Runs a job in the background."""

    async def finish(self, job: Job) -> None:
        """Runs a short job to its end, even if the task is cancelled meanwhile."""
        await job(self)


class Blocking(IO):
    async def _poll(self, sock: socket.socket, write: bool, seconds: float) -> bool:
        seconds = min(seconds, STOP_CHECK_SECONDS if self.stops else CLOCK_CHECK_SECONDS)
        if not hasattr(select, "poll"):  # Windows and eventlet.
            return any(select.select([] if write else [sock], [sock] if write else [], [sock], seconds))
        poll = select.poll()
        poll.register(sock, select.POLLOUT if write else select.POLLIN)
        return bool(poll.poll(seconds * 1000))

    async def _pause(self, flag: Flag, seconds: float) -> None:
        flag.wait(min(seconds, STOP_CHECK_SECONDS) if self.stops else seconds)

    def spawn(self, name: str, job: Job) -> None:
        threading.Thread(target=lambda: run(job(self)), name=name, daemon=True).start()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that waits only through Blocking."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("a blocking call was suspended")


class Gate:
    """Admits `count` callers at a time, in order. It has no mutex that fork() could leave locked."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._queues: dict[int, list[Flag]] = {}  # By process.

    def callers(self) -> int:
        return len(self._queues.get(os.getpid(), ()))

    @contextlib.contextmanager
    def place(self) -> Iterator[Flag]:
        """Holds a place in the queue. The flag is set when it is the caller's turn."""
        queue, own = self._queues.setdefault(os.getpid(), []), Flag()
        try:
            queue.append(own)
            if own in queue[:self._count]:
                own.set()
            yield own
        finally:
            queue.remove(own)
            for flag in queue[:self._count]:
                if not flag.is_set():
                    flag.set()
