"""Bounds the requests of a client that are in flight or retrying. See docs/failover.md ("Unavailable groups")."""

from ._io import Gate, chance

REQUESTS_MAX, RELEASES_MAX = 128, 64  # In flight.
SPACING_SECONDS = 0.02  # Between the retries of all stalled requests.


class Admission:
    """The places of one kind of request, and those of its requests that no node can serve now."""

    def __init__(self, places: int | None = None) -> None:
        self.places = Gate(places) if places else None
        self.stalled = Gate(0)
        self.retries = Gate(places // 4) if places else None  # The stalled requests that may have a place.

    def callers(self) -> int:
        return self.places.callers() if self.places else 0

    def has_queue(self) -> bool:
        return self.places is not None and self.places.callers() > self.places.count

    def room(self) -> float:
        """Falls from 1, while three quarters of the places are free, to 0."""
        free = 1 - self.places.callers() / self.places.count if self.places else 1
        return 1 if free >= 0.75 else max(free / 0.75, 0)

    def stall_seconds(self) -> float:
        """The pause that keeps the rate of retries independent of the number of stalled requests."""
        return self.stalled.callers() * SPACING_SECONDS * chance.uniform(0.5, 1.5)

    def note_recovery(self) -> None:
        """A stalled request was served. If its group was theirs too, the others follow within a few round trips."""
        self.stalled.admit(2)


class Admissions:
    """Each kind of request waits only for its own kind."""

    def __init__(self) -> None:
        self._requests, self._releases = Admission(REQUESTS_MAX), Admission(RELEASES_MAX)
        self._polls, self._renewals = Admission(), Admission()

    def of(self, method: str, is_poll: bool) -> Admission:
        if is_poll:
            return self._polls
        if method == "lock.keepalive":
            return self._renewals
        return self._releases if method.endswith((".release", ".resign")) else self._requests
