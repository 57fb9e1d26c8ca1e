"""The option `stamp`, by which a group refuses a late copy of a write. See docs/failover.md ("Stamps")."""

import binascii

from ._data import Json, first_key
from ._io import now

SLOTS = 16384
WINDOW_MS = 300_000  # How long a stamp is accepted; the default of idem_ttl_ms.


def _slot_of(key: bytes) -> int:
    tag, closed, _ = key.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closed else key, 0) % SLOTS


def _offset_of(time_ms: int, sent: float) -> int:
    """Counting from the sending of a request makes a stamp the group's time at the arrival of its write."""
    return time_ms - int(sent * 1000)


class GroupTimes:
    """The groups' times as offsets from now(), in ms. A race between threads costs at most a refusal."""

    def __init__(self) -> None:
        self.stamp_min = 0  # A group refuses a stamp from before its bootstrap.
        self._is_started = False
        self._offset = 0  # The latest one, for the slots without their own.
        self._by_slot: dict[int, int] = {}

    def start(self, time_ms: int, stamp_min: int, sent: float) -> None:
        if not self._is_started:
            self.stamp_min, self._offset = stamp_min, _offset_of(time_ms, sent)
            self._is_started = True

    def offset(self, params: Json) -> int:
        return self._by_slot.get(_slot_of(first_key(params)), self._offset) if self._by_slot else self._offset

    def correct(self, offset: int, params: Json, slots: bytes) -> None:
        """`slots` has a bit for each slot of the group."""
        named = (slot for slot in range(min(8 * len(slots), SLOTS)) if slots[slot // 8] >> slot % 8 & 1)
        self._by_slot.update(dict.fromkeys((_slot_of(first_key(params)), *named), offset))
        self._offset = offset


class Stamp:
    """The stamp of one write."""

    def __init__(self, times: GroupTimes, params: Json) -> None:
        self._times, self._params = times, params
        ttl_ms = params.get("idem_ttl_ms")
        self._ttl_ms = int(ttl_ms) if isinstance(ttl_ms, (int, float)) else WINDOW_MS
        self._value = 0
        self._offset: int | None = None  # From a refusal of this write.

    def take(self) -> int:
        """Returns the same stamp until replace(). A hello has stated the time before."""
        if not self._value:
            offset = self._times.offset(self._params) if self._offset is None else self._offset
            time_ms = int(now() * 1000) + offset
            # A write that repeats an earlier call does not extend the time for which its result is kept.
            # With a current stamp, a copy would still be accepted after that result has expired.
            self._value = min(time_ms, max(time_ms - (self._ttl_ms - WINDOW_MS), self._times.stamp_min))
        return self._value

    def note_refusal(self, stamp: int, time_ms: int, slots: bytes, sent: float) -> None:
        if stamp <= time_ms <= stamp + self._ttl_ms:  # It was neither ahead nor too old, so the group is younger.
            self._times.stamp_min = time_ms
        self._offset = _offset_of(time_ms, sent)
        self._times.correct(self._offset, self._params, slots)

    def replace(self) -> None:
        """No attempt with the current stamp may have been applied, or be unanswered."""
        self._value = 0
