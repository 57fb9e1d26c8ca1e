"""The settings and the records of the two Python programs."""

import os
import time

import kvd

from records import COPY, LONG_WAIT, TTL, record

PACE = 0.2
POSITION = os.environ["FAULTS_POSITION"]
LOCKS = [("short", None, 0), ("long", LONG_WAIT, 1.5 * TTL)]  # The name, the wait, and the time to hold it.
__all__ = ["COPY", "LOCKS", "PACE", "POSITION", "TTL", "Call", "is_stopped", "record", "record_version"]


def is_stopped():
    return os.path.exists(os.environ["FAULTS_STOP"])


def record_version(version):
    record("version", *(f"{key}={value}" for key, value in version.items()))


class Call:
    """Records the call in a `with` block. Only the exceptions that the manual says to expect are suppressed."""

    def __init__(self, kind, *args):
        self._kind, self._args, self._began = kind, args, time.time()
        self.result, self.is_ok = "", False

    def __enter__(self):
        return self

    def __exit__(self, _kind, error, _trace):
        self.is_ok = error is None
        if self.is_ok:
            record(self._kind, self._began, "ok", *self._args, self.result)
        elif isinstance(error, kvd.OutcomeUnknown):
            record(self._kind, self._began, "unknown", *self._args, "#", error)
        elif isinstance(error, (kvd.Unavailable, kvd.Fenced, kvd.LockTimeout)):
            record(self._kind, self._began, "failed", *self._args, "#", error)
        else:
            return False
        return True
