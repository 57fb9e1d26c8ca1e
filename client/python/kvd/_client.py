"""The client's methods."""

import os
import ssl
import threading
from collections.abc import Iterator, Sequence
from typing import Literal, Self

from . import op
from ._data import Data, Item, Json, Snapshot, TxnResult, decode, encode, item_of, key_ttl_ms, milliseconds
from ._errors import Conflict
from ._lock import Lease, Lock
from ._transport import Transport
from ._watch import Watch, follow
from .compare import Compare

Level = Literal["linearizable", "quorum", "stale"]


def _bounds(prefix: Data, begin: Data, end: Data) -> Json:
    return {"prefix": encode(prefix), "begin": encode(begin), "end": encode(end)}


class Client:
    """A client of one cluster. It is safe for concurrent use, and after fork().

    `endpoints` is "HOST:PORT,..." or a kvds:// URL; the default is $KVCTL_ENDPOINTS, or the
    nodes of `make up`. A request fails over and is retried for `timeout`, and a write is
    applied at most once. All durations are in seconds.
    """

    def __init__(self, endpoints: str | Sequence[str] | None = None, *, timeout: float = 10,
                 tls: ssl.SSLContext | None = None, user: str | None = None, secret: str | None = None) -> None:
        self._transport = Transport(endpoints, timeout, tls, user, secret)

    def close(self) -> None:
        """Closes the idle connections. Locks and leases stay held until they are released."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def session(self, token: str = "") -> "Session":
        """Returns a client whose reads use any replica, but never go back in time."""
        return Session(self._transport, token)

    def _call(self, method: str, params: Json, *, write: bool = False) -> Json:
        if params.get("level") == "session" and "token" not in params:
            raise ValueError("a session read needs a session; use Client.session()")
        return self._transport.call(method, params, write=write)

    def _write_if(self, method: str, key: Data, params: Json) -> Json:
        reply = self._call(method, {"key": encode(key), **params}, write=True)
        if not reply.get("swapped", True):
            raise Conflict("CONFLICT", f"{key!r} has revision {reply['rev']}, not {params['if_rev']}")
        return reply

    # Keys

    def get(self, key: Data, *, level: Level | None = None, max_age: float | None = None) -> str | None:
        """Returns the value, or None. The default level is linearizable."""
        item = self.get_item(key, level=level, max_age=max_age)
        return None if item is None else item.value

    def get_item(self, key: Data, *, level: Level | None = None, max_age: float | None = None) -> Item | None:
        """Like get(), with the revision, the TTL and the exact bytes."""
        reply = self._call("kv.get", {"key": encode(key), "level": level, "long_ttl": True,
                                      "max_age_ms": milliseconds(max_age)})
        return item_of(reply, encode(key)) if reply["found"] else None

    def put(self, key: Data, value: Data, *, ttl: float | None = None, if_rev: int | None = None) -> int:
        """Sets a key and returns its revision. if_rev=0 requires a missing key."""
        params = {"value": encode(value), "ttl_ms": key_ttl_ms(ttl), "if_rev": if_rev}
        return int(self._write_if("kv.put", key, params)["rev"])

    def delete(self, key: Data, *, if_rev: int | None = None) -> bool:
        """Deletes a key and returns whether it existed."""
        return bool(self._write_if("kv.del", key, {"if_rev": if_rev})["deleted"])

    def cas(self, key: Data, expected: Data | None, new: Data | None) -> bool:
        """Sets a key if it has the expected value. None stands for a missing key."""
        params = {"key": encode(key), "expected": None if expected is None else encode(expected),
                  "new": None if new is None else encode(new)}
        return bool(self._call("kv.cas", params, write=True)["swapped"])

    def incr(self, key: Data, delta: int = 1, *, ttl: float | None = None, keep_ttl: bool = False) -> int:
        """Adds to an integer value and returns the sum. A missing key counts as 0."""
        params = {"key": encode(key), "delta": delta, "ttl_ms": key_ttl_ms(ttl), "keep_ttl": keep_ttl or None}
        return int(self._call("kv.incr", params, write=True)["value"])

    def txn(self, compare: Sequence[Compare] = (), then: Sequence[op.Op] = (), otherwise: Sequence[op.Op] = (),
            *, idem: str | None = None) -> TxnResult:
        """Applies `then` if all comparisons are true, and else `otherwise`, atomically.

        Repeating a transaction with its `idem` within a day has no effect, even in another process.
        """
        if any(c[0] in ("get", "put", "del", "incr", "range") for c in compare):
            raise TypeError("the first argument takes comparisons; pass operations as then=[...]")
        params: Json = {"compare": list(compare), "then": list(then), "else": list(otherwise)}
        if idem is not None:
            params.update(idem=encode(idem), idem_ttl_ms=86_400_000)
        reply = self._call("kv.txn", params, write=any(o[0] not in ("get", "range") for o in (*then, *otherwise)))
        ops = then if reply["succeeded"] else otherwise
        if len(reply["results"]) != len(ops):
            return TxnResult(reply["succeeded"], None)
        return TxnResult(reply["succeeded"], [op._result(o, r) for o, r in zip(ops, reply["results"])])

    # Ranges and watches

    def _pages(self, params: Json) -> Iterator[Json]:
        while True:
            page = self._call("kv.range", params)
            yield page
            if not page["more"]:
                return
            params = {**params, "begin": page["next"]}

    def range(self, prefix: Data = "", *, begin: Data = "", end: Data = "", level: Level | None = None,
              max_age: float | None = None) -> Iterator[Item]:
        """Yields the keys with the prefix in [begin, end), in order. This is not a snapshot."""
        params = {"level": level, "max_age_ms": milliseconds(max_age), "leased": True, "long_ttl": True}
        for page in self._pages({**_bounds(prefix, begin, end), **params}):
            yield from map(item_of, page["items"])

    def snapshot(self, prefix: Data = "", *, begin: Data = "", end: Data = "") -> Snapshot:
        """Reads a range at one point in time. Raises TooLarge above 10,000 keys or 2 MiB."""
        reply = self._call("kv.range", {**_bounds(prefix, begin, end), "snapshot": True, "level": "linearizable"})
        return Snapshot([item_of(i) for i in reply["items"]], reply["token"])

    def watch(self, key: Data, *, prefix: bool = False, pos: str | None = None) -> Watch:
        """Watches a key or a prefix, from `pos` or else from this call."""
        watch = Watch(self._transport, {"prefix" if prefix else "key": encode(key)}, pos)
        watch._poll(0)
        return watch

    def follow(self, prefix: Data) -> Iterator[dict[str, str]]:
        """Yields the keys and values of a prefix now, and after changes. It may skip versions.

        Each dict is a snapshot, unless the prefix is too large for one.
        """
        return follow(self, prefix)

    # Locks. Each method returns once it holds the lock, or raises LockTimeout after `wait`.

    def lock(self, name: Data, *, ttl: float = 10, wait: float | None = None) -> Lock:
        """Acquires a lock."""
        return Lock(self, "lock.acquire", name, ttl, wait, {})

    def semaphore(self, name: Data, permits: int, *, ttl: float = 10, wait: float | None = None) -> Lock:
        """Acquires one permit of a semaphore."""
        return Lock(self, "sem.acquire", name, ttl, wait, {"permits": permits})

    def election(self, name: Data, value: Data, *, ttl: float = 10, wait: float | None = None) -> Lock:
        """Campaigns until this client is the leader, and publishes `value`."""
        return Lock(self, "election.campaign", name, ttl, wait, {"value": encode(value)})

    def lease(self, name: Data, *, ttl: float = 10, wait: float | None = None) -> Lease:
        """Acquires the lock `name` as a lease for keys."""
        return Lease(self, "lock.acquire", name, ttl, wait, {})

    def leader(self, name: Data) -> str | None:
        """Returns the value that the election's leader has published, or None."""
        holders = self._transport.call("election.leader", {"name": encode(name)})["holders"]
        return decode(holders[0]["value"] or "") if holders else None


class Session(Client):
    """A client whose reads see at least what it has written or read. Its requests take turns.

    Another process continues the session with Client.session(token).
    """

    def __init__(self, transport: Transport, token: str) -> None:
        self._transport = transport
        self._mutexes: dict[int, threading.Lock] = {}  # By process, for fork().
        self.token = token

    def _call(self, method: str, params: Json, *, write: bool = False) -> Json:
        if method in ("kv.get", "kv.range"):
            params = {**params, "level": params.get("level") or "session"}
        with self._mutexes.setdefault(os.getpid(), threading.Lock()):
            reply = super()._call(method, {**params, "token": self.token}, write=write)
            self.token = reply.get("token", self.token)
            return reply
