"""The operations of Client.txn()."""

from typing import Any, Protocol

from ._data import ABSENT, Absent, Data, Json, Page, decode, encode, item_of, key_ttl_ms, refuse_none, take_items

Op = list[Any]


class _Held(Protocol):
    """A Lease, a Lock or a Fence."""

    name: Data
    token: int


def get(key: Data) -> Op:
    """Result: an Item, or None."""
    return ["get", encode(key)]


def put(key: Data, value: Data, *, ttl: float | None = None, lease: _Held | Absent = ABSENT) -> Op:
    """Result: the revision."""
    refuse_none("lease", lease)
    if lease is not ABSENT and ttl is not None:
        raise ValueError("a key has a lease or a TTL; pass only one of them")
    end = key_ttl_ms(ttl) if isinstance(lease, Absent) else [encode(lease.name), lease.token]
    return ["put", encode(key), encode(value)] + ([] if end is None else [end])


def delete(key: Data) -> Op:
    """Result: whether the key existed."""
    return ["del", encode(key)]


def incr(key: Data, delta: int = 1, *, ttl: float | None = None, keep_ttl: bool | None = None) -> Op:
    """Result: the new value. `ttl` and `keep_ttl` work as in Client.incr()."""
    if keep_ttl is not None:
        return ["incr", encode(key), delta, key_ttl_ms(ttl), keep_ttl]
    return ["incr", encode(key), delta] + ([] if ttl is None else [key_ttl_ms(ttl)])


def range(begin: Data, end: Data) -> Op:
    """Result: a Page. Beside a write, both bounds need the same {tag}."""
    return ["range", encode(begin), encode(end)]


def _result(op: Op, reply: Json) -> Any:
    if op[0] == "get":
        return item_of(reply, op[1]) if reply["found"] else None
    if op[0] == "range":
        return Page(list(take_items(reply)), decode(reply["next"]) if reply["more"] else None)
    return reply[{"put": "rev", "del": "deleted", "incr": "value"}[op[0]]]
