"""The locks that enclose a request, and how a request carries their tokens. kvctl has the same rules.

A context variable lists the `with` blocks of locks that the caller is in. An asyncio task starts
with a copy of that list, and keeps it after the blocks have ended, so that its late requests fail.
"""

import contextvars
import os
import re
from collections.abc import Sequence
from typing import Any, Protocol

from ._cluster import Cluster
from ._data import Data, Json, decode, encode
from ._errors import RequestFenced, TooLarge

FENCES_MAX = 17  # The option `fence`, and 16 in the option `under`.
Held = list[Any]  # A lock's name and token, as in these options.

_blocks: contextvars.ContextVar[tuple["Block", ...]] = contextvars.ContextVar("kvd.blocks", default=())


class _Lost(Protocol):
    pid: int

    @property
    def reason(self) -> str | None: ...

    def check(self) -> None: ...


class Block:
    """The `with` block of a lock. Creating this object enters it."""

    def __init__(self, name: Data, token: int, cluster: Cluster, lost: _Lost) -> None:
        self.held, self.cluster, self._name, self._lost = held_of(name, token), cluster, name, lost
        self.is_void = self._has_ended = False
        self._entry = _blocks.set((self, *(block for block in entered_blocks() if not self._replaces(block))))

    def _replaces(self, outer: "Block") -> bool:
        """A task can outlive a block and take a lock of its own. After a loss, only the same lock protects it again."""
        ids = outer.cluster.id, self.cluster.id
        if outer.held[0] == self.held[0] and (ids[0] == ids[1] or None in ids):
            return outer._has_ended or outer._is_released()
        return outer._has_ended and outer._is_released()

    def _is_released(self) -> bool:
        return self._lost.pid == os.getpid() and self._lost.reason == "released"

    def check(self) -> None:
        """Raises Fenced once the hold has ended."""
        if self._is_released():
            raise RequestFenced("FENCED", f"the caller is within the block of {self._name!r}, which was released; "
                                          "make the request before that, or use unfenced()")
        self._lost.check()

    def end(self) -> None:
        """Takes the block off the list of the thread or task that has entered it."""
        if self._has_ended:
            return
        self._has_ended = True
        # Blocks can end in any order, so the value that reset() restores is of no use.
        others = tuple(block for block in entered_blocks() if block is not self)
        try:
            _blocks.reset(self._entry)
        except ValueError:  # Another task finishes a generator, and cannot change the list of the one that began it.
            self.is_void = True
            return
        _blocks.set(others)


def entered_blocks() -> list[Block]:
    """Innermost first."""
    return [block for block in _blocks.get() if not block.is_void]


def inherited_locks() -> list[tuple[Data, int]]:
    """The locks of the enclosing `kvctl lock` commands, innermost first."""
    text = os.environ.get("KVCTL_FENCE")
    if not text:
        return []
    inner = re.fullmatch(r"(.+):([1-9][0-9]{0,17})(,[0-9]+)?", text, re.DOTALL)
    if not inner:
        raise ValueError(f"KVCTL_FENCE is {text!r}, not NAME:TOKEN; pass it on as kvctl lock sets it, or unset it")
    outer = os.environ.get("KVCTL_OUTER_FENCES", "")
    if not re.fullmatch(r"([1-9][0-9]{0,17}:([0-9a-fA-F]{2})+(,|\Z))*", outer):
        raise ValueError("KVCTL_OUTER_FENCES is malformed; pass it on as kvctl lock sets it")
    return [(inner[1], int(inner[2])), *((bytes.fromhex(n), int(t)) for t, n in re.findall(r"(\d+):(\w+)", outer))]


def options_of(fences: Sequence[Held]) -> Json:
    """The options with which a write or a transaction carries these tokens."""
    if len(fences) > 1:
        return {"fence": fences[0], "under": fences[1:]}
    return {"fence": fences[0]} if fences else {}


def is_fenceable(method: str, params: Json) -> bool:
    """Whether a request on keys takes part in fencing. Weaker reads and the gets of fill tokens do not."""
    if params.get("level") not in (None, "linearizable"):
        return False
    return method != "kv.get" or (params.get("fill") is None and params.get("fill_ms") is None)


def fenced(method: str, params: Json, enclosing: Sequence[Held], writes: bool) -> list[tuple[str, Json]]:
    """Returns the requests that carry out this one with its own tokens and the enclosing ones. The last has the result.

    Where a read cannot carry a token, an earlier read shows the token to the same groups. They then refuse
    the lock's former holders before the program sees a value.
    """
    own = [params["fence"], *(params.get("under") or ())] if params.get("fence") else []
    fences = own + [held for held in enclosing if held not in own]
    # The node refuses an empty fence, which a lock that was not acquired leaves. Replacing it would hide that.
    under = params.get("under", ())
    is_invalid = under is None or (not own and ("fence" in params or bool(under)))
    if not fences or is_invalid:
        return [(method, params)]
    if len(fences) > FENCES_MAX:
        raise TooLarge("TOO_LARGE", f"{method} is within {len(fences)} locks; nest at most {FENCES_MAX}")
    params = _without_fences(params)
    if method == "kv.txn" and not writes:
        return _fenced_reading_txn(params, fences)
    if writes:
        return [(method, {**params, **options_of(fences)})]
    if params.get("snapshot"):
        bounds = {name: params[name] for name in ("prefix", "begin", "end") if name in params}
        return [*_first_keys(bounds, fences), (method, params)]
    limit = {"limit": 1} if method == "kv.range" else {}
    earlier = [(method, {**params, **limit, "fence": held}) for held in fences[1:]]
    return [*earlier, (method, {**params, "fence": fences[0]})]


def _without_fences(params: Json) -> Json:
    return {name: value for name, value in params.items() if name not in ("fence", "under")}


def _first_keys(bounds: Json, fences: Sequence[Held]) -> list[tuple[str, Json]]:
    return [("kv.range", {**bounds, "limit": 1, "fence": held}) for held in fences]


def _fenced_reading_txn(params: Json, fences: Sequence[Held]) -> list[tuple[str, Json]]:
    """With a fence, a range of a transaction would need a {tag}."""
    branches = [params.get("then") or (), params.get("else") or ()]
    ranges = [o for branch in branches for o in branch if o[0] == "range"]
    if not ranges:
        return [("kv.txn", {**params, **options_of(fences)})]
    earlier = [read for o in ranges for read in _first_keys(dict(zip(("begin", "end"), o[1:])), fences)]
    # Either branch may run, so the gets of both are made. Together they could exceed the limit of one list.
    compares: list[Any] = [params.get("compare") or [], []]
    for compare, branch in zip(compares, branches):
        gets = [o for o in branch if o[0] == "get"]
        if compare or gets:
            earlier.append(("kv.txn", {"compare": compare, "then": gets, **options_of(fences)}))
    return [*earlier, ("kv.txn", params)]


def held_of(name: Data, token: int) -> Held:
    """The name has one form for str and bytes, so that fences can be compared."""
    return [encode(decode(encode(name))), token]
