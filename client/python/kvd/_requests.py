"""The requests of both clients. kvd.aio.Client inherits them, and kvd.Client wraps them."""

import contextlib
import copy
import os
import re
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Literal

from . import op
from ._call import Attempts, Call
from ._data import (ABSENT, DELETE, Absent, Data, Delete, Item, Json, Snapshot, TxnResult, bytes_of, decode, encode, item_of,
                    key_ttl_ms, milliseconds, present, refuse_none, take_items)
from ._errors import Conflict, Error, Fenced, NotApplied, Unavailable, unknown_after
from ._fences import Block, Scope, entered_blocks
from ._io import IO, Flag, Gate, Self, chance, now
from ._pages import Pages, Window
from ._stamp import Stamp
from ._transport import Transport
from .compare import Compare, rev

Level = Literal["linearizable", "quorum", "stale"]
Change = Callable[[str | None], Data | Delete | None]
Changes = Callable[[list[str | None]], Sequence[Data | Delete | None]]
Commit = Callable[[Sequence[Compare], Sequence[op.Op]], Awaitable[TxnResult]]

TIMEOUT_MAX = 240.0  # The cluster remembers an automatic idempotency key for 300 s.
CALLERS_IDEM_TTL_MS = 86_400_000
DELETE_SHARE = 1 / 8  # Of the first step of a range delete, in which the groups serve no other request.
METHOD = re.compile(r"[a-z_.]+")
KEEP_TTL = [None, True]  # The last arguments of a put in a transaction.
KEY_READS = {"kv.get", "kv.range", "kv.count"}
KEY_WRITES = {"kv.put", "kv.del", "kv.cas", "kv.incr", "kv.getset", "kv.touch", "kv.add", "kv.delrange", "kv.txn"}
ACQUIRES, RELEASES = (".acquire", ".campaign"), (".release", ".resign")
LOCK_WRITES = (*ACQUIRES, *RELEASES, ".revoke")


def _bounds(prefix: Data, begin: Data, end: Data) -> Json:
    return {"prefix": encode(prefix), "begin": encode(begin), "end": encode(end)}


def pages_of(prefix: Data, begin: Data = "", end: Data = "", level: Level | None = None, max_age: float | None = None,
             limit: int | None = None, keys_only: bool = False) -> Pages:
    return Pages({**_bounds(prefix, begin, end), "level": level, "max_age_ms": milliseconds(max_age)}, limit, keys_only)


def _writes_keys(method: str, params: Json) -> bool:
    if method == "kv.txn":
        return any(o[0] not in ("get", "range") for branch in ("then", "else") for o in params.get(branch) or ())
    return method in KEY_WRITES


def _updated(key: Data, old: str | None, result: Data | Delete | None) -> str | None:
    """The key's new value. A function that lacks its `return` must not delete the key."""
    if result is None and old is not None:
        raise ValueError(f"change returned None for the existing key {key!r}; return a value, or kvd.DELETE to delete it")
    return None if result is None or result is DELETE else decode(encode(result))


def _checked(timeout: float) -> float:
    if not 0 < timeout <= TIMEOUT_MAX:
        raise ValueError(f"timeout must be above 0 and at most {TIMEOUT_MAX:g} seconds")
    return timeout


class SessionState:
    def __init__(self, token: str) -> None:
        self.token = token
        self.gate = Gate(1)


class Requests:
    def __init__(self, transport: Transport, io: IO, timeout: float, parent: "Requests | None" = None,
                 session: SessionState | None = None) -> None:
        self._transport, self._io, self._timeout = transport, io, _checked(timeout)
        self._parent, self._session = parent, session
        self._closing = Flag()
        self._is_unfenced: bool = parent is not None and parent._is_unfenced
        self._blocks: Sequence[Block] = ()  # They enclose its calls in any thread.

    async def close(self) -> None:
        """Ends the watches and lock waits, and closes the idle connections.

        Locks and leases stay held until they are released, and the client stays usable.
        """
        closing, self._closing = self._closing, Flag()
        closing.set()
        self._transport.close()

    def with_timeout(self, timeout: float) -> Self:
        """Returns a client with another timeout and the same connections."""
        other = copy.copy(self)
        other._timeout, other._parent, other._closing = _checked(timeout), self, Flag()
        return other

    def unfenced(self) -> Self:
        """Returns a client with the same connections whose calls are independent of all locks."""
        other = self.with_timeout(self._timeout)
        other._is_unfenced, other._blocks = True, ()
        return other

    def _scope(self) -> Scope:
        blocks = self._blocks if self._is_unfenced else list(dict.fromkeys([*self._blocks, *entered_blocks()]))
        return Scope(self._transport.cluster, blocks, self._is_unfenced)

    async def _identified_scope(self, io: IO | None = None) -> Scope:
        """Only a client that knows its cluster can tell which of the tokens to send."""
        scope = self._scope()
        if scope.blocks and self._transport.cluster.id is None:
            await Call(self._transport, (io or self._io).within(scope), "hello", {}, self._timeout).run()
        return scope

    def _bound(self, *blocks: Block) -> Self:
        """Returns a client whose calls are within these blocks, wherever they are made. The default is those of the caller."""
        other = self.with_timeout(self._timeout)
        other._blocks = blocks or self._scope().blocks
        return other

    def _stops(self) -> list[Flag]:
        """The flags that the next close() of this client, or of one that it derives from, will set."""
        return [self._closing, *(self._parent._stops() if self._parent else [])]

    async def call(self, method: str, params: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Calls any method of docs/http.md with the usual retries, and returns its JSON result."""
        if not METHOD.fullmatch(method):
            raise ValueError(f"{method!r} is not the name of a method, such as kv.get")
        return await self._submit(method, dict(params or {}))

    def _call(self, method: str, params: Json) -> Awaitable[Json]:
        return self._submit(method, present(params))

    def _submit(self, method: str, fields: Json) -> Awaitable[Json]:
        if self._session is None or not (method in KEY_READS or method in KEY_WRITES):
            return self._send(method, fields)
        return self._send_in_turn(self._session, method, fields)

    async def _send_in_turn(self, session: SessionState, method: str, fields: Json) -> Json:
        if method in KEY_READS:
            fields.setdefault("level", "session")
        deadline = self._io.clock() + self._timeout
        with session.gate.place() as turn:
            has_turn = await self._io.within(self._scope()).sleep(now() + self._timeout * 4 / 5, turn)
            if not has_turn or (left := deadline - self._io.clock()) <= 0:
                raise Unavailable("BUSY", f"{method} timed out behind other requests of its session")
            reply = await self._send(method, {**fields, "token": session.token}, left)
            session.token = reply.get("token", session.token)
            return reply

    async def _send(self, method: str, params: Json, timeout: float | None = None) -> Json:
        if params.get("level") == "session" and "token" not in params:
            raise ValueError("a session read needs a session; use Client.session()")
        scope = await (self.unfenced() if method.endswith((".keepalive", *RELEASES)) else self)._identified_scope()
        is_on_keys = method in KEY_READS or method in KEY_WRITES or method == "kv.watch"
        if is_on_keys:
            params = scope.with_fences(params)
        elif method.endswith(ACQUIRES):
            params = {**scope.declaration(), **params}
        writes_keys = _writes_keys(method, params)
        stamp = None
        if writes_keys and params.get("session") is None:
            if "idem" not in params:  # The node refuses None.
                # Nodes store results in the order of their keys. With the time first, results of
                # the same age share pages on disk.
                params["idem"] = f"{int(time.time()):08x}{os.urandom(12).hex()}"
            elif params.get("stamp") is None and params.get("idem_ttl_ms") is None:
                params["idem_ttl_ms"] = CALLERS_IDEM_TTL_MS  # A node assumes it only for a request without a stamp.
            if params.get("stamp") is None:
                stamp = Stamp(self._transport.cluster.times, params)
        if method == "kv.watch" and params.get("wait_ms") is None:
            params["wait_ms"] = 30_000
        try:
            return await Call(self._transport, self._io.within(scope), method, params, timeout or self._timeout,
                              write=writes_keys or method.endswith(LOCK_WRITES), stamp=stamp, scope=scope if is_on_keys else None,
                              attempts=Attempts() if "owner" in params and "attempt" not in params else None).run()
        except Fenced:
            if is_on_keys and not any(lost.is_set() for lost in scope.flags()):
                await self._find_lost(scope)
            raise

    async def _find_lost(self, scope: Scope) -> None:
        """A node does not say which token it has refused. The holder's other threads must not wait for the next renewal."""
        for block in scope.renewed_blocks():
            params = {"name": block.held[0], "token": block.held[1]}
            try:
                await Call(self._transport, self._io, "lock.keepalive", params, self._timeout).run()
            except Fenced as error:
                block.lost.end("fenced", str(error))
            except Error:
                return

    async def _write_if(self, method: str, key: Data, params: Json, if_rev: int | Absent) -> Json:
        refuse_none("if_rev", if_rev)
        reply = await self._call(method, {"key": encode(key), **params, "if_rev": None if if_rev is ABSENT else if_rev})
        if not reply.get("swapped", True):
            raise Conflict("CONFLICT", f"{key!r} has revision {reply['rev']}, not {if_rev}")
        return reply

    # Keys

    async def get(self, key: Data, *, level: Level | None = None, max_age: float | None = None) -> str | None:
        """Returns the value, or None. The default level is linearizable."""
        item = await self.get_item(key, level=level, max_age=max_age)
        return None if item is None else item.value

    async def get_item(self, key: Data, *, level: Level | None = None, max_age: float | None = None) -> Item | None:
        """Like get(), with the revision, the TTL and the exact bytes."""
        field = encode(key)
        reply = await self._call("kv.get", {"key": field, "level": level, "long_ttl": True, "max_age_ms": milliseconds(max_age)})
        return item_of(reply, field) if reply["found"] else None

    async def put(self, key: Data, value: Data, *, ttl: float | None = None, if_rev: int | Absent = ABSENT) -> int:
        """Sets a key and returns its revision. if_rev=0 requires a missing key."""
        params = {"value": bytes_of(value), "ttl_ms": key_ttl_ms(ttl)}
        return int((await self._write_if("kv.put", key, params, if_rev))["rev"])

    async def delete(self, key: Data, *, if_rev: int | Absent = ABSENT) -> bool:
        """Deletes a key and returns whether it existed."""
        return bool((await self._write_if("kv.del", key, {}, if_rev))["deleted"])

    async def cas(self, key: Data, expected: Data | None, new: Data | None, *, ttl: float | None = None,
                  keep_ttl: bool | None = None) -> bool:
        """Sets a key if it has the expected value. None stands for a missing key. Its lifetime is as in incr()."""
        params = {"key": encode(key), "expected": None if expected is None else encode(expected),
                  "new": None if new is None else encode(new)}
        lifetime = present({"ttl_ms": key_ttl_ms(ttl), "keep_ttl": keep_ttl})
        return bool((await self.call("kv.cas", {**params, **lifetime}))["swapped"])

    async def incr(self, key: Data, delta: int = 1, *, ttl: float | None = None, keep_ttl: bool | None = None) -> int:
        """Adds to an integer value and returns the sum. A missing key counts as 0.

        The key keeps its TTL or lease, unless `ttl` replaces it or keep_ttl=False removes it.
        With keep_ttl=True, `ttl` applies only to a key that has neither.
        """
        params = {"key": encode(key), "delta": delta, "ttl_ms": key_ttl_ms(ttl), "keep_ttl": keep_ttl}
        return int((await self._call("kv.incr", params))["value"])

    async def txn(self, compare: Sequence[Compare] = (), then: Sequence[op.Op] = (), otherwise: Sequence[op.Op] = (),
                  *, idem: str | Absent = ABSENT) -> TxnResult:
        """Applies `then` if all comparisons are true, and else `otherwise`, atomically.

        Repeating a transaction with its `idem` within a day has no effect, even in another process.
        """
        refuse_none("idem", idem)
        options = {} if isinstance(idem, Absent) else {"idem": encode(idem)}
        return await self._txn(compare, then, otherwise, options)

    async def _txn(self, compare: Sequence[Compare], then: Sequence[op.Op], otherwise: Sequence[op.Op],
                   options: Json) -> TxnResult:
        if any(c[0] in ("get", "put", "del", "incr", "range") for c in compare):
            raise TypeError("the first argument takes comparisons; pass operations as then=[...]")
        params: Json = {"compare": list(compare), "then": list(then), "else": list(otherwise), **options}
        reply = await self._call("kv.txn", params)
        ops = then if reply["succeeded"] else otherwise
        return TxnResult(reply["succeeded"], [op._result(o, r) for o, r in zip(ops, reply["results"], strict=True)])

    async def update(self, key: Data, change: Change) -> str | None:
        """Replaces a value by change(value) atomically, and returns the new one.

        None stands for a missing key, and only kvd.DELETE deletes one.
        The key keeps its TTL or lease. `change` runs again after each conflict, until the timeout raises Conflict.
        """
        return (await self.update_many([key], lambda values: [change(values[0])]))[0]

    async def update_many(self, keys: Sequence[Data], change: Changes) -> list[str | None]:
        """Like update(), for several keys. `change` takes and returns their values in the order of `keys`."""
        return await self._update(keys, change, self.txn)

    async def _update(self, keys: Sequence[Data], change: Changes, commit: Commit) -> list[str | None]:
        if isinstance(keys, (str, bytes)) or len({decode(encode(key)) for key in keys}) != len(keys):
            raise ValueError("keys must be a list of different keys")
        deadline, pause, name = now() + self._timeout, 0.005, repr(list(keys))
        gate, turn = self._transport.hot_keys.get(name), None
        io = self._io.within(self._scope())
        with contextlib.ExitStack() as stack:
            while now() < deadline:
                if gate and not turn:
                    turn = stack.enter_context(gate.place())
                    await io.sleep(deadline, turn)
                    continue
                items = (await self.txn(then=[op.get(key) for key in keys])).results
                old = [item and item.value for item in items]
                values = change(list(old))
                if values is None or isinstance(values, (str, bytes)) or len(values) != len(keys):
                    raise ValueError(f"change must return a list of {len(keys)} values, one for each key")
                new = list(map(_updated, keys, old, values))
                writes = [op.delete(key) if value is None else op.put(key, value) + KEEP_TTL
                          for key, before, value in zip(keys, old, new) if value != before]
                if await commit([rev(key, "=", item.rev if item else 0) for key, item in zip(keys, items)], writes):
                    return new
                gate = self._transport.hot_keys.setdefault(name, Gate(1))
                await io.sleep(min(now() + chance.uniform(0, pause), deadline))
                pause = min(2 * pause, 0.25)
        raise Conflict("CONFLICT", f"other updates kept changing {name} until the timeout")

    # Ranges

    async def snapshot(self, prefix: Data = "", *, begin: Data = "", end: Data = "") -> Snapshot:
        """Reads a range at one point in time. Raises TooLarge above 10,000 keys or 2 MiB."""
        reply = await self._call("kv.range", {**_bounds(prefix, begin, end), "snapshot": True, "level": "linearizable"})
        return Snapshot(list(take_items(reply)), reply["token"])

    async def count(self, prefix: Data = "", *, begin: Data = "", end: Data = "", level: Level | None = None,
                    max_age: float | None = None) -> int:
        """Counts the keys with the prefix in [begin, end). A linearizable count of up to 10,000 is one point in time."""
        params = {**_bounds(prefix, begin, end), "level": level, "max_age_ms": milliseconds(max_age), "partial": True}
        count = 0
        while True:
            page = await self._call("kv.count", params)
            count, params["begin"] = count + int(page["count"]), page["next"]
            if not page["more"]:
                return count

    async def delete_prefix(self, prefix: Data) -> int:
        """Deletes the keys with a prefix, which must not be empty, and returns their number. This is not atomic."""
        if not prefix:
            raise ValueError("an empty prefix would delete all keys; use call('kv.delrange', ...) for that")
        count, begin, window = 0, None, Window(DELETE_SHARE)
        while True:
            began = self._io.clock()
            try:
                page = await self._call("kv.delrange", {"prefix": encode(prefix), "begin": begin, "limit": window.keys()})
            except NotApplied as error:
                if count == 0:
                    raise
                raise unknown_after(error, f"the deletion of {prefix!r} stopped after {count} keys") from error
            window.note_reply(self._io.clock() - began, self._timeout)
            count, begin = count + int(page["deleted"]), page["next"]
            if not page["more"]:
                return count

    async def leader(self, name: Data) -> str | None:
        """Returns the value that the election's leader has published, or None."""
        return leader_of(await self._call("election.leader", {"name": encode(name)}))


def leader_of(reply: Json) -> str | None:
    return decode(reply["holders"][0]["value"] or "") if reply["holders"] else None
