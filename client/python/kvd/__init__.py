"""Client for kvd, a Raft-replicated key-value store. kvd.aio is its asyncio form. See docs/python.md."""

import sys

if sys.version_info < (3, 10):
    raise ImportError("kvd needs Python 3.10 or newer, but this is %d.%d; use a newer Python" % sys.version_info[:2])

from . import compare, op
from ._client import Cache, Client, Fence, Lease, Lock, Range, Session, Stream, Watch
from ._data import DELETE, Event, Item, Page, Snapshot, TxnResult
from ._errors import (
    Cancelled,
    Compacted,
    Conflict,
    Deadlock,
    Denied,
    Error,
    Fenced,
    LockLost,
    LockTimeout,
    NotApplied,
    OtherCluster,
    OutcomeUnknown,
    RequestFenced,
    TooLarge,
    Unavailable,
)
from ._fences import Reason
from ._requests import Level

__version__ = "0.9.0"
__all__ = [
    "Client", "Session", "Lock", "Lease", "Fence", "Range", "Stream", "Cache", "Watch", "compare", "op",
    "Event", "Item", "Page", "Snapshot", "TxnResult", "Level", "Reason", "DELETE",
    "Error", "NotApplied", "OutcomeUnknown", "Cancelled", "Compacted", "Conflict", "Deadlock", "Denied",
    "Fenced", "LockLost", "LockTimeout", "OtherCluster", "RequestFenced", "TooLarge", "Unavailable",
]
