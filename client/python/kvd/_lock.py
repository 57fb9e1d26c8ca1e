"""Acquiring, renewing and releasing locks, and fenced writes, for both clients."""

import contextlib
import math
import os
import socket
import sys
import threading
import uuid
from collections.abc import Sequence

from . import op
from ._call import Attempts, Call
from ._data import ABSENT, Data, Json, TxnResult, encode, milliseconds, present
from ._errors import (Cancelled, Deadlock, Denied, Error, Fenced, LockLost, LockTimeout, NotApplied, RequestFenced,
                      Unavailable)
from ._fences import Block, Lost, Scope, Unreleased, held_of, inherited_locks
from ._io import IO, Stopped, after, log, now
from ._reply import Reply
from ._requests import Change, Changes, Requests
from .compare import Compare

SHARE_SECONDS_MIN = 0.25  # A waiter leaves a silent node after a third of its TTL, but not before this.
POLL_SECONDS = 5.0  # The longest time that one node holds a waiting acquire.
LEAVE_SECONDS = 1.0  # How long a release may delay a cancellation.
DAY = 86400.0


def _is_failure(cause: BaseException | None) -> bool:
    return cause is not None and not (isinstance(cause, SystemExit) and cause.code in (None, 0))


class Hold:
    """One acquisition, with its own owner. A lease for keys does not expire by the local clock."""

    def __init__(self, client: Requests, name: Data, ttl: float, raise_if_lost: bool, *, is_lease: bool = False) -> None:
        if not raise_if_lost and not is_lease:
            raise ValueError("the block of a lost lock always raises; omit raise_if_lost, and catch kvd.Fenced")
        self.client, self.name, self.token, self.lost = client, name, 0, Lost(name)
        self._ttl, self._raise_if_lost, self._is_lease = ttl, raise_if_lost, is_lease
        self._io = client._io.limited(pid=self.lost.pid)
        self._stops = client._stops()
        self._owner = {"name": encode(name), "owner": uuid.uuid4().hex}
        self._attempts = Attempts()
        self._is_entered = self._is_released = False
        self.block: Block | None = None  # A lease has none.

    @property
    def is_own(self) -> bool:
        """False in a forked child, which neither renews nor releases."""
        return self.lost.pid == os.getpid()

    async def acquire(self, method: str, params: Json, wait: float | None, cancel: threading.Event | None = None) -> "Hold":
        if not self._ttl >= 0.1 or not (wait is None or wait >= 0):
            raise ValueError("ttl must be at least 0.1 seconds, and wait must not be negative")
        label = f"{socket.gethostname()}:{os.getpid()}"  # For kvctl locks.
        scope = self.client._scope()
        io = self._io.limited(*self._stops, *([cancel] if cancel else [])).within(scope)
        try:
            sent = await self._queue(io, method, {**self._owner, "ttl_ms": milliseconds(self._ttl), "value": label, **params},
                                     after(wait))
            io.check()
            self._confirm(sent)
            if not self._is_lease:
                self.block = Block(self.name, self.token, self.client._transport.cluster, self.lost)
                Unreleased.here().add(self.block)
            self._io.spawn("kvd keepalive", lambda io: self._renew(io, sent))
            return self
        except BaseException as error:
            self.forget()
            self.lost.set()
            await self._leave(error)  # A request without a response may have been granted.
            if isinstance(error, Stopped):
                raise Cancelled("CANCELLED", f"the wait for {self.name!r} was cancelled") from None
            raise

    async def _queue(self, io: IO, method: str, params: Json, end: float) -> float:
        """Sets the token, and returns the time from which the lease counts."""
        transport, poll = self.client._transport, min(self._ttl / 3, POLL_SECONDS)
        is_queued, under = False, None
        while True:
            # A request that ends before its wait_ms keeps the place in the queue, for one TTL.
            left, timeout = min(max(end - now(), 0), DAY), self.client._timeout
            timing = present({"wait_ms": milliseconds(left), "deadline_ms": milliseconds(poll) if left > poll else None})
            if transport.has_reached and left > timeout:
                timeout = min(timeout, max(self._ttl, 3))  # A silent node must not cost the place.
            # With an unchanged attempt, the request needs no log entry, but it cannot join the queue.
            self._attempts.repeats = is_queued and left > poll
            try:
                if under is None:
                    under = (await self.client._identified_scope(io)).declaration()
                reply = await Call(transport, io, method, {**params, **under, **timing}, timeout, attempts=self._attempts,
                                   share_max=max(self._ttl / 3, SHARE_SECONDS_MIN) if left else math.inf).run()
                is_queued, self.token = bool(reply.get("place")), reply.get("token", 0)
                if reply.get("deadlock"):
                    raise Deadlock("DEADLOCK", f"the wait for {self.name!r} was cancelled: {reply['deadlock']}; "
                                               "release the enclosing locks first")
                if reply["acquired"]:
                    while now() - reply.sent > self._ttl / 2:  # The grant was slow, or the process was paused.
                        reply = await self._keep_alive(io)
                    return reply.sent
            except Denied:
                if not under:
                    raise
                under = {}  # An enclosing lock may be another user's. The acquire works without it.
                continue
            except Fenced:
                io.check()  # The lock that has ended may be an enclosing one.
                if now() >= end:
                    raise LockTimeout("TIMEOUT", f"{self.name!r} expired before its grant arrived; raise its ttl") from None
            except Unavailable as error:
                if not transport.has_reached or now() >= end:
                    raise
                transport.warn_of_outage(error)
                continue
            if now() >= end:
                raise LockTimeout("TIMEOUT", f"{self.name!r} is held by another client")

    def _confirm(self, sent: float) -> None:
        if not self._is_lease and not self.lost.is_set():
            self.lost.until = sent + self._ttl

    async def _keep_alive(self, io: IO) -> Reply:
        params, timeout = {"name": self._owner["name"], "token": self.token}, min(self._ttl / 2, self.client._timeout)
        return await Call(self.client._transport, io, "lock.keepalive", params, timeout).run()

    async def _renew(self, io: IO, sent: float) -> None:
        has_warned = False
        try:
            while not await io.sleep(sent + self._ttl / 3, self.lost):
                try:
                    sent = (await self._keep_alive(io.limited(self.lost, deadline=self.lost.until))).sent
                    self._confirm(sent)
                    has_warned = False
                except Unavailable as error:
                    if not has_warned and not self.lost.is_set():
                        log.warning("cannot renew %r; retrying: %s", self.name, error)
                    has_warned = True
        except Stopped:
            pass
        except Error as error:
            self.lost.end("denied" if isinstance(error, Denied) else "fenced", str(error))
        finally:
            if self.is_own and not self.lost.is_set():
                self.lost.end("abandoned", "its renewal was stopped before release()")

    def forget(self) -> None:
        """From now on, a loss of this lock refuses no other writes."""
        if self.block:
            Unreleased.here().remove(self.block)

    async def release(self) -> None:
        is_first, pending = not self._is_released, sys.exc_info()[1]
        await self.give_up()
        # In a `finally` clause, an error would replace a cancellation or an interrupt.
        is_interrupted = _is_failure(pending) and not isinstance(pending, (Exception, GeneratorExit))
        if is_first and not self._is_lease and not is_interrupted and self._was_lost():
            raise LockLost("FENCED", self.lost.describe())

    def _was_lost(self) -> bool:
        return self.is_own and self.lost.reason != "released"

    async def give_up(self, cause: BaseException | None = None) -> None:
        """Releases without reporting a loss. `cause` is the exception that ends the `with` block."""
        if not self.is_own or self._is_released:
            return
        self._is_released = True
        was_held = not self.lost.is_set()
        self.lost.set()
        self.forget()
        if self._io.is_asyncio and cause is not None and not isinstance(cause, Exception):
            await self._leave(cause)
            return
        try:
            reply = await self._release_or_warn(self._io)
        except BaseException as error:
            await self._leave(error)
            raise
        if was_held and reply and not reply["released"] and not reply.is_repeated:
            self.lost.end("fenced", "it had expired or was revoked before its release", overrule=True)

    async def enter(self) -> None:
        """Raises Fenced instead of letting a `with` block begin without the lock."""
        if self._is_released:
            raise RequestFenced("FENCED", f"{self.name!r} was released; acquire it again for each with block")
        # A forked child does not see its parent's renewals.
        if self.is_own and self.lost.is_set():
            await self.give_up()  # No __exit__ follows, and the cluster may still count the lock as held.
            raise RequestFenced("FENCED", self.lost.describe())
        # The end of an inner block would release the lock under the outer one.
        if self.is_own and self._is_entered:
            raise RuntimeError(f"{self.name!r} is already in use by a with block; acquire it again for each block")
        if self.block and not self._is_entered:
            self.block.enter(is_unfenced=self.client._is_unfenced)
        self._is_entered = True

    async def exit(self, cause: BaseException | None) -> None:
        if self.block:
            self.block.has_failed = _is_failure(cause)
            self.block.leave()
        try:
            await self.give_up(cause if _is_failure(cause) else None)
        finally:
            if self.block:
                self.block.is_over = True
        if not self._raise_if_lost:
            return
        # NotApplied is true of one request, but the block may have written before it.
        if isinstance(cause, RequestFenced):
            raise LockLost("FENCED", cause.message) from cause
        if self._was_lost() and (not _is_failure(cause) or isinstance(cause, NotApplied)):
            raise LockLost("FENCED", self.lost.describe()) from cause

    async def _send_release(self, io: IO, timeout: float) -> Reply:
        self._attempts.repeats = False
        return await Call(self.client._transport, io, "lock.release", self._owner, timeout, attempts=self._attempts).run()

    async def _release_or_warn(self, io: IO) -> Reply | None:
        try:
            return await self._send_release(io, self.client._timeout)
        except Error as error:
            log.warning("cannot release %r, so it may be held until its TTL ends: %s", self.name, error)
        except Stopped:
            pass
        return None

    async def _leave(self, cause: BaseException) -> None:
        """Releases for a caller that cannot wait long, and continues in the background if necessary."""
        async def patiently(io: IO) -> None:
            await self._release_or_warn(io)

        async def briefly(io: IO) -> None:
            with contextlib.suppress(Error, Stopped):
                try:
                    await self._send_release(io, min(self.client._timeout, LEAVE_SECONDS))
                except Unavailable:
                    self._io.spawn("kvd release", patiently)

        if not self._attempts.last:  # No request was sent.
            return
        if isinstance(cause, GeneratorExit):  # A coroutine that is being closed must not wait.
            with contextlib.suppress(RuntimeError):  # Its event loop may be gone.
                self._io.spawn("kvd release", patiently)
        else:
            await self._io.finish(briefly)

    async def put_leased(self, key: Data, value: Data) -> int:
        params = {"key": encode(key), "value": encode(value), "lease": [self._owner["name"], self.token]}
        try:
            return int((await self.client.call("kv.put", params))["rev"])
        except Fenced as error:
            if not self.client._scope().fences():  # Otherwise the next renewal tells which token was refused.
                self.lost.end("fenced", str(error))
            raise


class Fence:
    """Writes only while a lock is held with a token. It neither renews nor releases the lock."""

    def __init__(self, client: Requests, name: Data | None, token: int | None, block: Block | None = None) -> None:
        if (name is None) != (token is None) or (token is not None and not (isinstance(token, int) and token > 0)):
            raise ValueError("a fence needs a name and an int token above 0, or neither to use KVCTL_FENCE")
        if name is None or token is None:
            if not (locks := inherited_locks()):
                raise ValueError("KVCTL_FENCE names no fence; run within kvctl lock, or pass a name and a token")
            name, token = locks[0]
        self.name, self.token = name, token
        self._client, self._block = client._bound(block) if block else client, block
        self._comparison: Compare = ["lock", encode(name), "=", token]

    async def _is_held(self, scope: Scope) -> bool:
        """Sends no token, since another one could be refused."""
        client = self._client.unfenced()
        client._io = client._io.within(scope)
        return bool(await client.txn([self._comparison]))

    async def txn(self, compare: Sequence[Compare] = (), then: Sequence[op.Op] = ()) -> TxnResult:
        """Runs a transaction while the lock is held, or raises Fenced."""
        # A transaction compares the locks of only one slot, so the enclosing locks are only fences, as in kvctl.
        own, scope = held_of(self.name, self.token), self._client._scope()
        try:
            # The comparison guards only this holder's requests. The fence shows the token to the keys' groups,
            # which then refuse former holders that send only a fence.
            result = await self._client._txn([self._comparison, *compare], then, (), {"fence": own})
        except RequestFenced:
            scope.check()
            if await self._is_held(scope):  # The refusal concerns another lock.
                raise
        else:
            # If the lock is still held afterwards, the caller's comparison was false.
            if result or (compare and await self._is_held(scope)):
                return result
        if self._block:
            self._block.lost.end("fenced", "the cluster has refused its token")
        message = f"{self.name!r} is no longer held with token {self.token}"
        raise RequestFenced("FENCED", scope.explain(message, {}) if own in scope.inherited() else message)

    async def get(self, key: Data) -> str | None:
        """Returns a value or None while the lock is held, or raises Fenced. No former holder can write the key afterwards."""
        item = (await self.txn(then=[op.get(key)])).results[0]
        return None if item is None else str(item.value)

    async def put(self, key: Data, value: Data, *, ttl: float | None = None, leased: bool = False) -> None:
        """Sets a key while the lock is held, or raises Fenced. A leased key is deleted when the hold ends."""
        await self.txn(then=[op.put(key, value, ttl=ttl, lease=self if leased else ABSENT)])

    async def delete(self, key: Data) -> None:
        """Deletes a key while the lock is held, or raises Fenced."""
        await self.txn(then=[op.delete(key)])

    async def update(self, key: Data, change: Change) -> str | None:
        """Like Client.update() while the lock is held, or raises Fenced."""
        return (await self.update_many([key], lambda values: [change(values[0])]))[0]

    async def update_many(self, keys: Sequence[Data], change: Changes) -> list[str | None]:
        """Like Client.update_many() while the lock is held, or raises Fenced."""
        return await self._client._update(keys, change, self.txn)
