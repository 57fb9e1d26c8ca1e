"""The locks that enclose a call, and the lost locks of the process. See docs/python.md ("Fenced requests").

A context variable lists the `with` blocks of locks that the caller is in. An asyncio task starts
with a copy of that list, and keeps it after the blocks have ended, so that its late calls fail.
Nothing here takes a mutex, which fork() or a signal handler could find locked.
"""

import contextvars
import math
import os
import re
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Any, Literal

from ._cluster import Cluster
from ._data import Data, Json, decode, encode
from ._errors import RequestFenced, TooLarge
from ._io import CLOCK_CHECK_SECONDS, Flag, after, log, now

UNDER_MAX = 16  # The limit of the option `under`.
LIST_ITEM = r"[1-9][0-9]{0,17}:(?:[0-9a-fA-F]{2}){1,256}(?:,|\Z)"  # TOKEN:NAME in kvctl's variables.
Held = list[Any]  # A lock's name and token, as in the options `fence` and `under`.
Reason = Literal["released", "expired", "fenced", "denied", "abandoned"]

_entered: contextvars.ContextVar[tuple["Block", ...]] = contextvars.ContextVar("kvd.blocks", default=())
_marker: contextvars.ContextVar[object] = contextvars.ContextVar("kvd.marker")


class Lost(Flag):
    """The end of a hold, with its reason. It also counts as set from the time `until` on."""

    def __init__(self, name: Data) -> None:
        super().__init__()
        self.until = math.inf
        self.pid = os.getpid()
        self.on_loss: Callable[[], None] = lambda: None  # Runs before any waiter wakes up.
        self._name = name
        self._ends: list[tuple[Reason, str]] = []  # The first one counts, so threads need no mutex.

    def end(self, reason: Reason, detail: str, *, overrule: bool = False) -> None:
        own = reason, detail
        if overrule:
            self._ends.insert(0, own)
        elif not self._ends:
            self._ends.append(own)
        if self._ends[0][0] != "released":
            self.on_loss()
        super().set()
        if self._ends[0] is own and reason != "released" and self.pid == os.getpid():
            log.warning("%s", self.describe())

    @property
    def reason(self) -> Reason | None:
        return self._ends[0][0] if self.is_set() else None

    def describe(self) -> str:
        reason, detail = self._ends[0]
        if reason == "released":
            return f"{self._name!r} was released; make the call before that, or through the client's unfenced()"
        return f"{self._name!r} is lost ({reason}): {detail}"

    def set(self) -> None:
        self.end("released", "")

    def is_set(self) -> bool:
        if not super().is_set() and now() >= self.until:
            self.end("expired", "no renewal succeeded within its TTL, because the process was paused or kvd was unavailable")
        return super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        end = after(timeout)
        while not self.is_set() and now() < end:
            super().wait(min(min(end, self.until) - now(), CLOCK_CHECK_SECONDS))
        return self.is_set()


class Block:
    """A granted lock, and its `with` block if it gets one."""

    _entry: contextvars.Token[tuple["Block", ...]] | None = None
    _thread: threading.Thread | None = None

    def __init__(self, name: Data, token: int, cluster: Cluster, lost: Lost) -> None:
        self.held, self.cluster, self.lost = held_of(name, token), cluster, lost
        self.outer = [block.held for block in entered_blocks()]  # Around the acquire.
        self.is_over = False  # The block has ended, and its release has shown whether the lock was lost.
        self.has_failed = False  # An exception has ended it, so work that it handed over may still be running.
        self._is_void = False

    def enter(self, *, is_unfenced: bool) -> None:
        """A lock that was acquired through unfenced() frees a task from the blocks that it has outlived."""
        kept = [block for block in entered_blocks() if block._entry or not is_unfenced]
        self._thread, self._entry = threading.current_thread(), _entered.set((self, *kept))

    def leave(self) -> None:
        """Takes the block off the list of the thread or task that has entered it."""
        entry, self._entry = self._entry, None
        if entry is None:
            return
        # Blocks can end in any order, so the value that reset() restores is of no use.
        others = tuple(block for block in entered_blocks() if block is not self)
        try:
            _entered.reset(entry)
        except ValueError:  # Another task finishes a generator, and cannot change the list of the one that began it.
            self._is_void = True
            return
        _entered.set(others)

    def binds_caller(self) -> bool:
        if self._is_void:
            return False
        if not self.is_over or self._thread is threading.current_thread():
            return True
        return (self.has_failed or self.lost.reason != "released") and not _is_inherited_context()


def _is_inherited_context() -> bool:
    """Whether this is the context that the thread got at its start, and not one that came with a job."""
    if not getattr(sys.flags, "thread_inherit_context", False):
        return False
    marker = object()
    _marker.set(marker)
    return getattr(threading.current_thread(), "_context", {}).get(_marker) is marker


def entered_blocks() -> list[Block]:
    """Innermost first."""
    return [block for block in _entered.get() if block.binds_caller()]


class Unreleased:
    """The locks of one process that the program has not released."""

    _by_process: dict[int, "Unreleased"] = {}

    def __init__(self) -> None:
        self._all: set[Block] = set()
        self._lost: set[Block] = set()
        self._due = [math.inf]  # No lock expires earlier. Replacing the list discards the result of a running search.

    @classmethod
    def here(cls) -> "Unreleased":
        return cls._by_process.get(os.getpid()) or cls._by_process.setdefault(os.getpid(), cls())

    def add(self, block: Block) -> None:
        block.lost.on_loss = lambda: self._lost.add(block)
        self._all.add(block)
        if not -math.inf < self._due[0] <= block.lost.until:
            self._due = [-math.inf]

    def remove(self, block: Block) -> None:
        block.lost.on_loss = lambda: None
        self._all.discard(block)
        self._lost.discard(block)

    def lost(self) -> set[Block]:
        """Reads the clock, because after a pause the caller may run before the renewals do."""
        if now() >= self._due[0]:
            due = self._due = [-math.inf]
            due[0] = min((block.lost.until for block in self._all.copy() if not block.lost.is_set()), default=math.inf)
        return self._lost & self._all


class Scope:
    """The locks that enclose one call, innermost first. The call carries their tokens, and ends with any of them."""

    def __init__(self, cluster: Cluster, blocks: Sequence[Block], is_unfenced: bool) -> None:
        self._cluster, self.blocks, self._is_unfenced = cluster, blocks, is_unfenced

    def _own_blocks(self) -> list[Block]:
        """A token means nothing to another cluster."""
        return [block for block in self.blocks if block.cluster.id == self._cluster.id]

    def renewed_blocks(self) -> list[Block]:
        """A forked child does not see its parent's renewals, so it relies on the cluster alone."""
        return [block for block in self._own_blocks() if block.lost.pid == os.getpid()]

    def flags(self) -> list[Lost]:
        return [block.lost for block in self.renewed_blocks()]

    def check(self) -> None:
        for lost in self.flags():
            if lost.is_set():
                raise RequestFenced("FENCED", lost.describe())

    def check_write(self, params: Json) -> None:
        """Refuses a write that may be the work of a lost lock's holder."""
        if self._is_unfenced:
            return
        for block in Unreleased.here().lost():
            if all(_leases_of(params)):
                return
            tokens = [params.get("fence"), *(params.get("under") or ())]
            outer = block.outer + self.inherited()
            if block.cluster.id == self._cluster.id and all(held in outer for held in tokens if held):
                raise RequestFenced("FENCED", f"{decode(block.held[0])!r} is lost ({block.lost.reason}); "
                                              "release it to allow writes without a token again")

    def inherited(self) -> list[Held]:
        return [] if self._is_unfenced else [held_of(name, token) for name, token in inherited_locks()]

    def fences(self) -> list[Held]:
        return [block.held for block in self._own_blocks()] + self.inherited()

    def with_fences(self, params: Json) -> Json:
        """Adds the enclosing tokens to those that a request on keys has."""
        under = params.get("under", ())
        own = [params["fence"], *(under or ())] if params.get("fence") else []
        fences = own + [held for held in self.fences() if held not in own]
        # The node refuses an empty fence, which a lock that was not acquired leaves. Replacing it would hide that.
        is_invalid = under is None or (not own and ("fence" in params or bool(under)))
        if not fences or is_invalid:
            return params
        if len(fences) > 1 + UNDER_MAX:
            raise TooLarge("TOO_LARGE", f"the request is within {len(fences)} locks; nest at most {1 + UNDER_MAX}")
        return {**params, "fence": fences[0], **({"under": fences[1:]} if fences[1:] else {})}

    def declaration(self) -> Json:
        """The option with which an acquire takes part in deadlock detection."""
        inherited = [] if self._is_unfenced else _parse_list(os.environ.get("KVCTL_UNDER", ""))
        held = [block.held for block in self._own_blocks()] + [held_of(name, token) for name, token in inherited]
        return {"under": held[:UNDER_MAX]} if held else {}

    def explain(self, refusal: str, params: Json) -> str:
        """The node advises acquiring the lock again, which a program cannot do for an inherited token."""
        if not self.inherited():
            return refusal
        names = " or ".join(repr(decode(name)) for name, _ in self.fences() + [held for held in _leases_of(params) if held])
        return (f"the token of {names} is refused, and KVCTL_FENCE passes {decode(self.inherited()[0][0])!r} to this program; "
                "if the program must outlive that lock, start it with KVCTL_FENCE= in its environment")


def _leases_of(params: Json) -> list[Held | None]:
    """The lease of each write in a request, or None for a write without one."""
    writes = [o for branch in ("then", "else") for o in params.get(branch) or () if o[0] not in ("get", "range")]
    return [list(o[3]) if len(o) > 3 and isinstance(o[3], (list, tuple)) else None for o in writes] or [params.get("lease")]


def _parse_list(text: str) -> list[tuple[Data, int]]:
    """Stops at a malformed item, as kvctl does."""
    valid = re.match(f"(?:{LIST_ITEM})*", text)
    return [(bytes.fromhex(name), int(token)) for token, name in re.findall(r"(\d+):(\w+)", valid[0] if valid else "")]


def inherited_locks() -> list[tuple[Data, int]]:
    """The locks of the enclosing `kvctl lock` commands, innermost first."""
    text = os.environ.get("KVCTL_FENCE")
    if not text:
        return []
    inner = re.fullmatch(r"(.+):([1-9][0-9]{0,17})(,[0-9]+)?", text, re.DOTALL)
    if not inner:
        raise ValueError(f"KVCTL_FENCE is {text!r}, not NAME:TOKEN; pass it on as kvctl lock sets it, or unset it")
    outer = os.environ.get("KVCTL_OUTER_FENCES", "")
    if not re.fullmatch(f"(?:{LIST_ITEM})*", outer):
        raise ValueError("KVCTL_OUTER_FENCES is malformed; pass it on as kvctl lock sets it")
    return [(inner[1], int(inner[2])), *_parse_list(outer)]


def held_of(name: Data, token: int) -> Held:
    """The name has one form for str and bytes, so that fences can be compared."""
    return [encode(decode(encode(name))), token]
