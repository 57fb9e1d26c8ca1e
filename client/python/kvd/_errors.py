"""Exceptions. Each one that is raised is either NotApplied or OutcomeUnknown."""


class Error(Exception):
    """A request failed. `code` is an error code of the protocol, such as FENCED."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class OutcomeUnknown(Error):
    """The write may have been applied, or may be applied later."""


class NotApplied(Error):
    """The request had no effect and never will."""


class Unavailable(NotApplied):
    """No node could serve the request before its timeout."""

    _is_slow = False  # A node has received the request, and might serve a smaller one in time.


class OtherCluster(NotApplied):
    """All endpoints belong to another cluster than the one that the client first reached."""


class Fenced(Error):
    """A lock or lease is no longer held. The subclass tells the outcome."""


class RequestFenced(Fenced, NotApplied):
    """A call was refused, because a lock or lease is no longer held."""


class LockLost(Fenced, OutcomeUnknown):
    """A lock has ended during work that may have written, such as its block."""


class Deadlock(NotApplied):
    """The wait for a lock was cancelled to resolve a deadlock."""


class LockTimeout(NotApplied):
    """The lock was not acquired within `wait`."""


class Cancelled(NotApplied):
    """A wait was ended by close(), or by its `cancel` event."""


class Conflict(NotApplied):
    """The key does not have the revision `if_rev`, or update() met only conflicts."""


class Compacted(NotApplied):
    """The changes after a watch position were discarded."""


class TooLarge(NotApplied):
    """A key, a value, a transaction or a snapshot exceeds a limit."""


class Denied(NotApplied):
    """The login or a certificate was rejected, or a permission is missing."""


def unknown_after(error: Error, effect: str) -> OutcomeUnknown:
    """The error of work that `error` has stopped after it may have written."""
    kind = LockLost if isinstance(error, Fenced) else OutcomeUnknown
    return kind("UNKNOWN", f"{effect}; {error}")


BY_CODE: dict[str, type[NotApplied]] = {
    "FENCED": RequestFenced,
    "COMPACTED": Compacted,
    "TOO_LARGE": TooLarge,
    "DENIED": Denied,
    "TLS": Denied,
}
