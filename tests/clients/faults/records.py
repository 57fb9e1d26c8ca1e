"""Writes and reads the file of records that all copies share, and reads the cluster's keys. README.md has the format."""

import os
import subprocess
import time
from typing import NamedTuple

DIRECTORY = os.environ["KVJEPSEN_DIR"]
PATH = f"{DIRECTORY}/records"
COPY = int(os.environ.get("KVJEPSEN_COPY", 0))
COPIES = range(1, int(os.environ["KVJEPSEN_COPIES"]) + 1)
TTL = int(os.environ.get("FAULTS_TTL", 10))
LONG_WAIT = 2
CALLS = "incr", "txn", "create", "session", "lock", "get", "put", "release"


class Record(NamedTuple):
    time: float
    copy: int
    kind: str
    began: float  # Only a call has this and an outcome.
    outcome: str
    args: list[str]
    line: str


def record(*words):
    line = " ".join(map(str, (f"{time.time():.6f}", COPY, *words)))
    # One write to a file in append mode does not mix with those of other processes.
    with open(PATH, "ab", buffering=0) as file:
        file.write(line.encode() + b"\n")


def parse(line):
    at, copy, kind, *args = line.partition("#")[0].split()
    if kind in CALLS:
        return Record(float(at), int(copy), kind, float(args[0]), args[1], args[2:], line)
    return Record(float(at), int(copy), kind, float(at), "", args, line)


def load():
    with open(PATH) as file:
        return [parse(line) for line in file.read().split("\n")[:-1]]  # The last line may be incomplete.


def select(records, kind, copy=None, outcome=None):
    return [r for r in records if r.kind == kind and copy in (None, r.copy) and outcome in (None, r.outcome)]


def numbers(pairs):
    return {key: int(value) for key, value in (pair.split("=") for pair in pairs)}


def versions(records, copy):
    """Yields each record that shows a state of pair/ with that state: a cache's version, or the events up to a mark."""
    watched = {}
    for r in records:
        if r.copy != copy:
            continue
        if r.kind == "event":
            watched[r.args[0]] = int(r.args[1])
        elif r.kind == "mark":
            yield r, dict(watched)
        elif r.kind == "version":
            yield r, numbers(r.args)


def kvctl(*args):
    """Returns the output, or None after a failure."""
    done = subprocess.run(["kvctl", *args], capture_output=True, text=True)
    return done.stdout if done.returncode == 0 else None


def read_keys(prefix):
    """Returns the numbers under a prefix, or None if the cluster does not answer."""
    output = kvctl("range", "--prefix", prefix)
    if output is None:
        return None
    return {key: int(value) for key, value in map(str.split, output.splitlines())}
