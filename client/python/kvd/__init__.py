"""Client for kvd, a Raft-replicated key-value store. kvd.aio is its asyncio form. See docs/python.md."""

from . import compare, op
from ._client import Cache, Client, Fence, Lease, Lock, Session, Stream, Watch
from ._data import Event, Item, Page, Snapshot, TxnResult
from ._errors import (
    Cancelled,
    Compacted,
    Conflict,
    Denied,
    Error,
    Fenced,
    LockTimeout,
    NotApplied,
    OutcomeUnknown,
    TooLarge,
    Unavailable,
)

__all__ = [
    "Client", "Session", "Lock", "Lease", "Fence", "Stream", "Cache", "Watch", "compare", "op",
    "Event", "Item", "Page", "Snapshot", "TxnResult",
    "Error", "NotApplied", "OutcomeUnknown", "Cancelled", "Compacted", "Conflict", "Denied",
    "Fenced", "LockTimeout", "TooLarge", "Unavailable",
]
