"""Results, and the conversion of keys, values and durations."""

import binascii
import enum
import math
from collections.abc import Iterator
from typing import Any, NamedTuple

Data = str | bytes
Json = dict[str, Any]

TEXT_LENGTH_MAX = 256


class Absent(enum.Enum):
    """The default of an argument that restricts a write."""

    ABSENT = enum.auto()


ABSENT = Absent.ABSENT


class Delete(enum.Enum):
    """The result with which the function of update() deletes a key."""

    DELETE = enum.auto()


DELETE = Delete.DELETE


def refuse_none(name: str, value: object) -> None:
    """None usually comes from a failed request or a missing key. Ignoring it would make the write unconditional."""
    if value is None:
        raise ValueError(f"{name} is None; pass a value, or omit {name} to write without that condition")


def bytes_of(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")
    if not isinstance(data, (bytes, bytearray)):
        raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")
    return bytes(data)


def base64_of(data: Data) -> bytes:
    return binascii.b2a_base64(bytes_of(data), newline=False)


def encode(data: Data) -> str | Json:
    """Short, printable ASCII stays a string. Anything else could grow by its escapes, and so becomes base64."""
    if isinstance(data, str) and len(data) <= TEXT_LENGTH_MAX and data.isascii() and data.isprintable():
        return data
    return {"b64": base64_of(data).decode()}


def decode(field: str | Json) -> str:
    if isinstance(field, str):
        return field
    return binascii.a2b_base64(field["b64"]).decode("utf-8", "surrogateescape")


def present(params: Json) -> Json:
    return {name: value for name, value in params.items() if value is not None}


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else math.ceil(seconds * 1000)


def key_ttl_ms(ttl: float | None) -> int | None:
    if ttl is not None and not 0 < ttl <= 30 * 86400:
        raise ValueError(f"ttl is {ttl} seconds; it must be above 0 and at most 30 days, or None")
    return milliseconds(ttl)


class Item(NamedTuple):
    """A key and its value. Bytes that are not UTF-8 appear as surrogate escapes.

    Snapshots, transactions and quorum reads do not report `ttl` and `leased`.
    """

    key: str
    value: str
    rev: int
    ttl: float | None = None  # The remaining seconds, or the TTL of the key's lease.
    leased: bool = False

    @property
    def data(self) -> bytes:
        """The exact bytes of the value."""
        return self.value.encode("utf-8", "surrogateescape")


_new = tuple.__new__  # The constructor of a NamedTuple costs as much as parsing an item.


def item_of(fields: Json, key: str | Json | None = None) -> Item:
    ttl_ms = fields.get("ttl_ms")
    return _new(Item, (decode(key or fields["key"]), decode(fields["value"]), fields["rev"],
                       ttl_ms / 1000 if ttl_ms else None, fields.get("leased", False)))


def take_items(page: Json) -> Iterator[Item]:
    """Empties the page. Replacing its fields one by one reuses their memory, and spares the garbage collector."""
    rest = page.pop("items")[::-1]
    while rest:
        fields = rest.pop()
        key, value = fields["key"], fields["value"]
        if type(key) is type(value) is str and "ttl_ms" not in fields:  # As most items are.
            yield _new(Item, (key, value, fields["rev"], None, False))
        else:
            yield item_of(fields)


class Page(NamedTuple):
    """The result of a range in a transaction."""

    items: list[Item]
    next: str | None  # The key at which the range continues, if it has more keys.


class Snapshot(NamedTuple):
    """The keys of a range at one point in time."""

    items: list[Item]
    pos: str  # A watch from this position reports exactly the later changes.


class Event(NamedTuple):
    """A change of a key."""

    type: str  # put, del, delrange or expire; for a consistent watch also mark, which has no key.
    key: str
    value: str | None  # None unless the type is put.
    rev: int

    @property
    def prev(self) -> str | None:
        """The previous value, for a watch with prev=True. It is no field, because programs unpack events."""
        return getattr(self, "_prev", None)


class EventWithPrev(Event):
    _prev: str


def event_of(fields: Json) -> Event:
    value = None if fields["value"] is None else decode(fields["value"])
    event = Event(fields["type"], decode(fields["key"]), value, fields["rev"])
    if fields.get("prev") is not None:
        event = EventWithPrev(*event)
        event._prev = decode(fields["prev"])
    return event


class TxnResult(NamedTuple):
    """Whether the comparisons were true, and one result per operation."""

    succeeded: bool
    results: list[Any]

    def __bool__(self) -> bool:
        return self.succeeded


def first_key(params: Json) -> bytes:
    """The first key, prefix or lock name of a request, or b"" if it has none or is malformed."""
    try:
        entries = params.get("compare") or params.get("then") or params.get("else")
        names = (params.get(name) for name in ("key", "prefix", "name", "begin"))
        key = entries[0][1] if entries else next(filter(None, names), "")
        return binascii.a2b_base64(key["b64"]) if isinstance(key, dict) else bytes_of(key)
    except (LookupError, TypeError, ValueError):
        return b""
