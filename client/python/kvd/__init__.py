"""Client for kvd, a Raft-replicated key-value store. See docs/python.md."""

from . import compare, op
from ._client import Client, Session
from ._data import Event, Item, Page, Snapshot, TxnResult
from ._errors import (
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
from ._lock import Lease, Lock
from ._watch import Watch

__all__ = [
    "Client", "Session", "Lock", "Lease", "Watch", "compare", "op",
    "Event", "Item", "Page", "Snapshot", "TxnResult",
    "Error", "NotApplied", "OutcomeUnknown", "Compacted", "Conflict", "Denied",
    "Fenced", "LockTimeout", "TooLarge", "Unavailable",
]
