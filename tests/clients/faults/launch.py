"""Runs one copy: starts the program of its language, and ends it once it has recovered from the faults.

Usage: launch.py DIRECTORY LANGUAGE,...   DIRECTORY has the built programs `go` and `c`. The copies take the languages in turn.

Each wait lasts until kvjepsen sends SIGTERM at the end of --quiet. The copy then says what it was waiting for, and fails.
"""

import os
import signal
import subprocess
import sys
import threading
import time

from records import COPIES, COPY, DIRECTORY, TTL, kvctl, load, read_keys, record, select, versions

HERE = os.path.dirname(os.path.abspath(__file__))
TICK = 0.1
PAUSE_SECONDS_MIN = 0.5
healed_at = time.time() + int(os.environ["KVJEPSEN_SECONDS"]) + 1
awaited, program = "the start", None


def record_pauses():
    """This process is paused together with the program."""
    before = time.time()
    while True:
        time.sleep(TICK)
        now = time.time()
        if now - before > PAUSE_SECONDS_MIN:
            record("paused", before, now)
        before = now


def wait_for(what, condition, interval=0.3):
    global awaited
    awaited = what
    while not condition():
        if program and program.poll() is not None:
            sys.exit(f"the program exited with status {program.returncode} before {what}")
        time.sleep(interval)


def take_position():
    """The first copy stores the position of the empty cluster, from which all watches start."""
    path = f"{DIRECTORY}/position"
    if COPY == 1:
        wait_for("a snapshot", lambda: kvctl("txn", "--token", f"{path}.new", "then", "range", "pair/", "pair0") is not None)
        os.rename(f"{path}.new", path)
    wait_for("the first copy's position", lambda: os.path.exists(path), TICK)
    with open(path) as file:
        return file.read().strip()


def has_succeeded(kind):
    return any(r.began > healed_at for r in select(load(), kind, COPY, "ok"))


def has_converged():
    final, records = read_keys("pair/"), load()
    watched = {r.args[0]: int(r.args[1]) for r in select(records, "event", COPY)}
    states = [state for _, state in versions(records, COPY)]
    if select(records, "compacted", COPY):
        # The watch has ended, and check.py decides whether it may. A cache reads its keys again.
        return not select(records, "fresh", COPY) or states[-1:] == [final]
    return watched == final and states[-1:] == [final]


def is_fresh():
    return all(float(r.args[0]) > healed_at for r in select(load(), "fresh", COPY)[-1:])


def are_locks_free():
    return kvctl("locks", "-o", "json") == ""


def main():
    global program
    built, languages = sys.argv[1], sys.argv[2].split(",")
    language = languages[(COPY - 1) % len(languages)]
    command = {"python": [sys.executable, f"{HERE}/program.py"], "asyncio": [sys.executable, f"{HERE}/program_aio.py"],
               "go": [f"{built}/go"], "c": [f"{built}/c"], "shell": ["bash", f"{HERE}/program.sh"]}[language]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(f"{language} was still waiting for {awaited}"))
    record("language", language)
    threading.Thread(target=record_pauses, daemon=True).start()
    stop = f"{DIRECTORY}/stop.{COPY}"
    settings = {"FAULTS_POSITION": take_position(), "FAULTS_STOP": stop, "FAULTS_TTL": str(TTL)}
    program = subprocess.Popen(command, env={**os.environ, **settings})
    try:
        wait_for("the end of the faults", lambda: time.time() > healed_at)
        for kind in "incr", "txn", "create", "session", "lock", "get", "put":
            wait_for(f"a successful {kind} after the faults", lambda: has_succeeded(kind))
        open(stop, "w").close()
        wait_for("the last calls of all copies", lambda: len(select(load(), "done")) == len(COPIES))
        wait_for("the final state in the watch and the cache", has_converged)
        wait_for("a low age of the cache", is_fresh)
        # The programs still run, so a lock that one of them renews by mistake stays held.
        wait_for("the release of all locks", are_locks_free)
        record("files", len(os.listdir(f"/proc/{program.pid}/fd")))
        wait_for("the other copies", lambda: len(select(load(), "files")) == len(COPIES))
    finally:
        program.terminate()
        program.wait()


main()
