"""Judges the records of all copies against the final keys. Prints a summary and the violations, and fails if there is one."""

import bisect
import collections
import math
import os
import sys

from records import CALLS, COPIES, LONG_WAIT, PATH, TTL, load, read_keys, select, versions

TIMEOUTS = {"python": 10, "asyncio": 10, "go": 10, "c": 5, "shell": 5}  # The clients' defaults, in seconds.
LATE_SECONDS_MAX = 3  # For a busy machine. A failed wait for a lock also takes up to 1 s to leave the queue.
CLOCK_SECONDS = 0.05  # The records have the wall clock, and the clients use others.
WATCH_SECONDS_MAX = 11  # The faults of the rows that check this last 14 s.
FILES_MAX = 64


def language(records, copy):
    return select(records, "language", copy)[0].args[0]


def pauses(records, copy):
    return [(float(r.args[0]), float(r.args[1])) for r in select(records, "paused", copy)]


def check_bounds(key, value, acknowledged, unknown):
    if not acknowledged <= value <= acknowledged + unknown:
        yield f"{key} is {value} after {acknowledged} acknowledged and {unknown} unknown increments"


def check_increments(records, final):
    for copy in COPIES:
        key, acknowledged, unknown, latest = f"count/{copy}", 0, 0, 0
        for r in select(records, "incr", copy):
            unknown += r.outcome == "unknown"
            if r.outcome != "ok":
                continue
            acknowledged += 1
            value = int(r.args[0])
            if not max(acknowledged, latest + 1) <= value <= acknowledged + unknown:
                yield f"increment {acknowledged}, after {latest} and {unknown} unknown ones, returned {value}: {r.line}"
            latest = value
        yield from check_bounds(key, final.get(key, 0), acknowledged, unknown)


def check_transactions(records, final):
    allowed = {"ok": (1,), "failed": (0,), "unknown": (0, 1)}
    applied = collections.Counter()
    for r in select(records, "txn"):
        times = final.get(f"txn/{r.copy}/{r.args[0]}", 0)
        applied.update({f"pair/{r.copy}/a": times, f"pair/{r.copy}/b": times, "total": times})
        if times not in allowed[r.outcome]:
            yield f"a transaction was applied {times} times: {r.line}"
    for key, times in applied.items():
        if final.get(key, 0) != times:
            yield f"{key} is {final.get(key, 0)} after {times} applied transactions"


def check_creations(records, _final):
    for r in select(records, "create", outcome="ok"):
        if r.args[0] != "1":
            yield f"a conditional write conflicted with its own retry: {r.line}"


def check_sessions(records, _final):
    for copy in COPIES:
        reads = select(records, "session", copy, "ok")
        for earlier, later in zip(reads, reads[1:]):
            if int(later.args[0]) < int(earlier.args[0]):
                yield f"a session went back from {earlier.args[0]}: {later.line}"


def of_lock(records, kind, name, outcome=None):
    return [r for r in select(records, kind, outcome=outcome) if r.args[0] == name]


def check_updates(records, final):
    for name in "short", "long":
        written = sorted(of_lock(records, "put", name, "ok"), key=lambda r: (int(r.args[1]), r.time))
        for earlier, later in zip(written, written[1:]):
            if int(later.args[2]) <= int(earlier.args[2]):
                yield f"an update was lost: {earlier.line} and {later.line}"
        # kvctl may kill its command between a write and the record of its outcome.
        unknown = len(of_lock(records, "writing", name)) - len(written) - len(of_lock(records, "put", name, "failed"))
        yield from check_bounds(f"guarded/{name}", final.get(f"guarded/{name}", 0), len(written), unknown)


def is_excused(records, hold):
    """A paused kvctl can stop its command only after both have resumed."""
    at = float(hold.args[2])
    return language(records, hold.copy) == "shell" and any(
        begin <= at <= end + LATE_SECONDS_MAX for begin, end in pauses(records, hold.copy))


def check_exclusion(records, _final):
    for name in "short", "long":
        grants = sorted(of_lock(records, "lock", name, "ok"), key=lambda r: int(r.args[1]))
        successor_at, first = {}, math.inf  # The earliest time at which a copy had a higher token.
        for r in reversed(grants):
            if r.args[1] in successor_at:
                yield f"a token was granted twice: {r.line}"
            if first < r.began:
                yield f"a token is lower than an earlier one: {r.line}"
            successor_at[r.args[1]], first = first, min(first, r.time)
        for r in of_lock(records, "holds", name):
            overlap = float(r.args[2]) - successor_at[r.args[1]]
            if overlap > CLOCK_SECONDS and not is_excused(records, r):
                yield f"a holder did not know of its loss {overlap:.2f} s after the next grant: {r.line}"


def check_watches(records, _final):
    latest = collections.Counter()
    for r in select(records, "event"):
        key, value = (r.copy, r.args[0]), int(r.args[1])
        if value != latest[key] + 1:
            yield f"a watch went from {latest[key]} to {value}: {r.line}"
        latest[key] = value
    if not os.environ.get("FAULTS_MAY_COMPACT"):
        yield from (f"a watch lost its position: {r.line}" for r in select(records, "compacted"))


def check_states(records, _final):
    began = {copy: [r.began for r in select(records, "txn", copy) if r.outcome != "failed"] for copy in COPIES}
    for copy in COPIES:
        previous = {}
        for r, state in versions(records, copy):
            for writer in COPIES:
                a, b = state.get(f"pair/{writer}/a", 0), state.get(f"pair/{writer}/b", 0)
                if a != b or a > bisect.bisect(began[writer], r.time):
                    yield f"a cache shows a state that never existed, {a} and {b} for copy {writer}: {r.line}"
            if any(state.get(key, 0) < value for key, value in previous.items()):
                yield f"a cache went back: {r.line}"
            previous = state


def check_ages(records, _final):
    acknowledged = {copy: [r.time for r in select(records, "txn", copy, "ok")] for copy in COPIES}
    for copy in COPIES:
        states = list(versions(records, copy))
        times = [r.time for r, _ in states]
        for r in select(records, "fresh", copy):
            count = bisect.bisect(times, r.time)
            state = states[count - 1][1] if count else {}
            for writer in COPIES:
                due = bisect.bisect(acknowledged[writer], float(r.args[0]) - CLOCK_SECONDS)
                if state.get(f"pair/{writer}/a", 0) < due:
                    yield f"a cache is older than its age, and lacks transaction {due} of copy {writer}: {r.line}"


def duration(call, paused):
    return call.time - call.began - sum(max(min(end, call.time) - max(begin, call.began), 0) for begin, end in paused)


def check_durations(records, _final):
    for copy in COPIES:
        timeout, paused = TIMEOUTS[language(records, copy)], pauses(records, copy)
        for r in (r for r in records if r.copy == copy and r.kind in CALLS):
            limit = timeout + LATE_SECONDS_MAX
            if r.kind == "lock":
                limit += LONG_WAIT if r.args[0] == "long" else math.inf
            if duration(r, paused) > limit:
                yield f"a call with a timeout of {timeout} s took {duration(r, paused):.1f} s: {r.line}"


def check_files(records, _final):
    yield from (f"a program has leaked files: {r.line}" for r in select(records, "files") if int(r.args[0]) > FILES_MAX)


def watch_delay(records, copy):
    """The longest time from the end of a transaction to its event. Unknown transactions before it only make that shorter."""
    acknowledged = {f"pair/{writer}/a": select(records, "txn", writer, "ok") for writer in COPIES}
    delays = [0]
    for r in select(records, "event", copy):
        for txn in acknowledged.get(r.args[0], [])[int(r.args[1]) - 1:int(r.args[1])]:
            delays.append(r.time - txn.time)
    return max(delays)


def check_failover(records, _final):
    """While only one node is affected, a program must notice nothing but delays."""
    if not os.environ.get("FAULTS_MUST_FAIL_OVER"):
        return
    for r in records:
        # A wait for a lock may end because another copy holds it.
        if r.kind == "lost" or r.kind != "lock" and r.outcome in ("failed", "unknown"):
            yield f"a client did not fail over: {r.line}"
    for copy in COPIES:
        if (delay := watch_delay(records, copy)) > WATCH_SECONDS_MAX:
            yield f"a watch did not fail over: an event took {delay:.1f} s to reach copy {copy}"


CHECKS = (check_increments, check_transactions, check_creations, check_sessions, check_updates, check_exclusion,
          check_watches, check_states, check_ages, check_durations, check_files, check_failover)


def summarize(records):
    for copy in COPIES:
        calls = [r for r in records if r.copy == copy and r.kind in CALLS and r.kind != "lock"]
        outcomes, paused = collections.Counter(r.outcome for r in calls), pauses(records, copy)
        print(f"{language(records, copy)}: {outcomes['ok']} ok, {outcomes['failed']} failed, {outcomes['unknown']} unknown,",
              f"longest {max(duration(r, paused) for r in calls):.1f} s; {len(select(records, 'lock', copy, 'ok'))} locks",
              f"of {TTL} s, {len(select(records, 'lost', copy))} lost; {len(select(records, 'event', copy))} events",
              f"within {watch_delay(records, copy):.1f} s, {len(list(versions(records, copy)))} versions; {len(paused)} pauses")


def read_final(prefix):
    for _ in range(10):
        if (keys := read_keys(prefix)) is not None:
            return keys
    sys.exit(f"cannot read the final keys under {prefix}; see the nodes' logs")


def main():
    records, final = load(), {}
    for prefix in "count/", "txn/", "pair/", "total", "guarded/":  # Some nemeses write keys of their own.
        final.update(read_final(prefix))
    with open(f"{PATH}.final", "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in final.items())
    summarize(records)
    violations = [text for check in CHECKS for text in list(check(records, final))[:3]]
    if violations:
        sys.exit("\n".join(violations))


if __name__ == "__main__":
    main()
