"""Locks and leases that a background thread renews."""

import contextlib
import math
import os
import socket
import threading
import time
import uuid
from collections.abc import Sequence
from typing import TYPE_CHECKING, Self

from . import op
from ._data import Data, Json, TxnResult, encode, milliseconds
from ._errors import Error, Fenced, LockTimeout, NotApplied, Unavailable
from ._transport import Reply, log, now
from .compare import Compare

if TYPE_CHECKING:
    from ._client import Client

POLL_SECONDS = 5.0  # The longest time that one node holds a waiting acquire.
DAY = 86400.0


class _Lost(threading.Event):
    """An event that also counts as set from the time `until` on."""

    until = math.inf

    def is_set(self) -> bool:
        if now() >= self.until:
            self.set()
        return super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            super().wait(min(min(end, self.until) - now(), DAY))
        return self.is_set()


class _Holder:
    """Acquires a lock when it is created, and renews it until release()."""

    _expires_locally: bool

    def __init__(self, client: "Client", method: str, name: Data, ttl: float, wait: float | None,
                 params: Json) -> None:
        self.name = name
        self.token = 0
        self._client = client
        self._call = client._transport.call
        self._ttl = ttl
        self._pid = os.getpid()
        self._owner = {"name": encode(name), "owner": uuid.uuid4().hex}
        self._attempt: int | None = 0
        self._is_released = False
        self._lost = _Lost()
        if not ttl >= 0.1 or not (wait is None or wait >= 0):
            raise ValueError("ttl must be at least 0.1 seconds, and wait must not be negative")
        label = f"{socket.gethostname()}:{os.getpid()}"  # For kvctl locks.
        try:
            grant = self._acquire(method, {"ttl_ms": milliseconds(ttl), "value": label, **params}, wait)
        except BaseException:
            # A request without a response may have been granted.
            self._release(min(client._transport.timeout, 1))
            raise
        self.token = grant["token"]
        self._confirm(grant.sent)
        threading.Thread(target=self._renew, args=(grant.sent,), name="kvd keepalive", daemon=True).start()

    @property
    def lost(self) -> threading.Event:
        """Is set once the lock or lease is lost or released, and then stays set."""
        return self._lost

    def release(self) -> None:
        """Releases the lock. If no node responds, it expires after its TTL instead."""
        if os.getpid() == self._pid and not self._is_released:  # A child does not own it.
            self._is_released = True
            self._lost.set()
            self._release(None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def _next_attempt(self) -> Json:
        if self._attempt is None:
            return {}
        self._attempt = max(self._attempt + 1, time.time_ns() // 1000)
        return {"attempt": self._attempt}

    def _acquire(self, method: str, params: Json, wait: float | None) -> Reply:
        end = math.inf if wait is None else now() + wait
        has_answer = False
        while True:
            # A request that ends before its wait_ms keeps the place in the queue.
            left = min(max(end - now(), 0), DAY)
            poll = min(self._ttl / 3, POLL_SECONDS)
            timing = {"wait_ms": milliseconds(left), "deadline_ms": milliseconds(poll) if left > poll else None}
            try:
                reply = self._call(method, {**self._owner, **params, **timing}, wait=min(left, poll),
                                   prepare=self._next_attempt)
            except Unavailable:
                if not has_answer or now() >= end:
                    raise
                continue
            except NotApplied as error:
                if error.code != "SESSION_EXPIRED" or self._attempt is None:
                    raise
                self._attempt = None  # This machine's clock is wrong; the owner is unique anyway.
                continue
            if reply["acquired"]:
                return reply
            if now() >= end:
                raise LockTimeout("TIMEOUT", f"{self.name!r} is held by another client")
            has_answer = True

    def _release(self, timeout: float | None) -> None:
        with contextlib.suppress(Error):
            self._call("lock.release", self._owner, timeout=timeout, prepare=self._next_attempt)

    def _confirm(self, sent: float) -> None:
        if self._expires_locally and not self._lost.is_set():
            self._lost.until = sent + self._ttl

    def _keepalive(self) -> float:
        params = {"name": self._owner["name"], "token": self.token}
        timeout = min(self._ttl / 2, self._client._transport.timeout)
        return self._call("lock.keepalive", params, timeout=timeout).sent

    def _renew(self, sent: float) -> None:
        while not self._lost.wait(sent + self._ttl / 3 - now()):
            try:
                sent = self._keepalive()
                self._confirm(sent)
            except Unavailable:
                pass
            except Error as error:
                if not self._lost.is_set():
                    log.warning("%r is lost: %s", self.name, error)
                self._lost.set()

    def _fenced(self) -> Fenced:
        self._lost.set()
        return Fenced("FENCED", f"{self.name!r} is no longer held with token {self.token}")


class Lock(_Holder):
    """A held lock, semaphore permit or leadership.

    `lost` is set no later than the lease can have ended, even if no node responds.
    """

    _expires_locally = True

    def txn(self, compare: Sequence[Compare] = (), then: Sequence[op.Op] = ()) -> TxnResult:
        """Runs a transaction while the lock is held, or raises Fenced."""
        if self._lost.is_set():
            raise self._fenced()
        result = self._client.txn([["lock", self._owner["name"], "=", self.token], *compare], then)
        if not result.succeeded:
            if not compare:
                raise self._fenced()
            try:
                self._keepalive()  # If the lock is still held, the caller's comparison was false.
            except Fenced:
                raise self._fenced() from None
        return result

    def put(self, key: Data, value: Data, *, ttl: float | None = None) -> None:
        """Sets a key while the lock is held, or raises Fenced."""
        self.txn(then=[op.put(key, value, ttl=ttl)])

    def delete(self, key: Data) -> None:
        """Deletes a key while the lock is held, or raises Fenced."""
        self.txn(then=[op.delete(key)])


class Lease(_Holder):
    """A lease for keys, which are deleted when it ends.

    It is renewed through any outage. `lost` is set when the cluster refuses a renewal.
    """

    _expires_locally = False

    def put(self, key: Data, value: Data) -> int:
        """Sets a key that has the lease's {tag} or name, and returns its revision."""
        params = {"key": encode(key), "value": encode(value), "lease": [self._owner["name"], self.token]}
        return int(self._client._call("kv.put", params, write=True)["rev"])
