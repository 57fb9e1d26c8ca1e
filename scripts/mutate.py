#!/usr/bin/env python3
# scripts/mutate.py - puts small mistakes into the sources, one at a time, and counts those that a test notices.
#
#   mutate.py [--count N] [--seed N] [--only N,N] [--jobs N] [--quick] [--tests PATTERN] [--unreached] [FOLDER | FILE.c]...
#
# As make: make mutate COUNT=40 SEED=123 ONLY=17 JOBS=2 QUICK=1 T=storage; make unreached T=storage
#
# A mistake turns a condition round, moves a bound by one, leaves a statement out, swaps two
# arguments, or leaves a function or loop early. Places are drawn from the functions with the
# same chance; a seed draws the same mistakes from the same sources. The changed file is linked
# before the archives, so that it replaces its original. Only cases that reach its line run,
# quick ones first, in these rounds:
#
#   own        the file's unit tests
#   directory     the others of its directory
#   above      those of other directories, which use it
#   asan       own and directory as .ci/run has them a second time: with sanitizers, in small steps
#   simulator  a few seeds
#   script     for client/: end-to-end scripts, with the mistake in kvctl
#
# Each round gives up after some seconds; --quick gives the first two fewer, and stops. A test
# has noticed a mistake if it fails twice with it, or takes three times as long and 5 s more, and
# passes without. Never changed: headers, main.c, the files of checks, assertions, log lines.
# Not counted: what make refuses to compile (drawn again), what leaves the machine code as it is, and
# the mistakes in tests/mutate.tsv, which no test could notice.
#
# Output: a line per mistake, a table per directory, the survivors' diffs; those are also in
#         build/mutate/survivors.diff and, as rows for tests/mutate.tsv, survivors.tsv.
#         Ctrl-C ends it with a report on the mistakes that are done.
#         --unreached makes no mistake and prints the statements that no test reaches.
# Env:    BUILD (build), whose objects are brought up to date first.
import argparse
import collections
import concurrent.futures
import fnmatch
import os
import random
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

sys.dont_write_bytecode = True
from mistakes import Place, places
from mutate_build import House, check_namespaces, make
from mutate_reach import OUT, SOURCES, Reach, Test, directories, own_names, read, sources, tests_for

LISTED = "tests/mutate.tsv"
# The rounds, and the seconds of tests after which each gives up.
ROUNDS = {"own": 60, "directory": 25, "above": 6, "asan": 6, "simulator": 60, "script": 45}
SURVIVED = ("SURVIVED", "UNREACHED")
NO_MISTAKE = ("same code", "listed")
QUICK = {"own": 3, "directory": 2}
SLOWEST = 10  # So many seconds more, if nothing quicker reaches the line.
START = 0.2  # Seconds to link and start a test.
SANITIZED = {"KV_PORTION": "1", "ASAN_OPTIONS": "max_allocation_size_mb=4096"}

Key = tuple[str, str, str, str]  # File, function, old text, new text.
Result = tuple[int, Place, str]  # A mistake's number, place and outcome.


class Trial(NamedTuple):
    seconds: float
    test: Test
    cases: list[int]


def key(file: str, function: str, old: str, new: str) -> Key:
    """What tests/mutate.tsv knows a mistake by: no line number, blanks do not matter."""
    return file, function, " ".join(old.split()), " ".join(new.split())


def listed() -> set[Key]:
    """The mistakes that no test could notice."""
    return {key(*row.split("\t")[:4]) for row in read(LISTED).splitlines() if row.strip() and row[0] != "#"}


def trials(tests: list[Test], file: str, line: int, seconds: float) -> Iterator[Trial]:
    """The cases that reach a line, as many as fit into so many seconds, the quickest first."""
    found = []
    for test in tests:
        cases = test.reaching(file, line)
        slow = [[number] for number in cases if test.cases[number].seconds > 1]
        for some in filter(None, [[number for number in cases if [number] not in slow], *slow]):
            found.append(Trial(START + sum(test.cases[number].seconds for number in some), test, some))
    for count, trial in enumerate(sorted(found, key=lambda trial: trial.seconds)):
        seconds -= trial.seconds
        if seconds < (0 if count else -SLOWEST):
            return
        yield trial


def rounds(place: Place, tests: list[Test], limits: dict[str, int]) -> Iterator[tuple[str, list[Trial]]]:
    """Yields (round, its trials) for a mistake."""
    names, of = own_names(place.file), collections.defaultdict(list)
    for test in tests:
        is_own = any(fnmatch.fnmatch(test.name, name) for name in names)
        unit = "own" if is_own else "directory" if test.directory in directories(place.file) else "above"
        of[{"sim": "simulator", "e2e": "script"}.get(test.directory, unit)].append(test)
    of["asan"] = of["own"] + of["directory"]
    own_scripts = [test for test in of["script"] if test.name in names and test.reaching(place.file, place.probe)]
    of["script"] = (own_scripts or of["script"]) if place.file.startswith("client/") else []
    for name, seconds in limits.items():
        found = list(trials(of[name], place.file, place.probe, seconds))
        if name == "asan" and not found:  # Small steps may lead there.
            found = list(trials(of[name], place.file, place.entry, seconds))
        yield name, found


class Judge:
    """Says what notices a mistake."""

    def __init__(self, houses: dict[str, House], tests: list[Test], limits: dict[str, int], work: str) -> None:
        self.houses, self.tests, self.limits, self.work = houses, tests, limits, work
        self.known, self.stop = listed(), threading.Event()
        self.originals: dict[str, bytes | None] = {}

    def fails(self, trial: Trial, mode: str, mistake: tuple[str, str], directory: str) -> str | None:
        """What fails of a trial, with an object (file, path) in the place of that file's."""
        program = f"{directory}/{os.path.basename(trial.test.program)}"
        env = {"PROBE_CASES": f",{','.join(map(str, trial.cases))},", **(SANITIZED if mode == "asan" else {})}
        if not self.houses[mode].link(trial.test.program, program, before=mistake):
            return "does not link"
        problem = trial.test.run(program, (3 * trial.seconds + 5) * (5 if mode == "asan" else 1), self.stop.is_set, **env)
        os.remove(program)
        return problem

    def notices(self, trial: Trial, mode: str, file: str, directory: str) -> str | None:
        """What fails with the mistake in a file, twice, and not without it."""
        problem = self.fails(trial, mode, (file, f"{directory}/{mode}.o"), directory)
        if not problem or not self.fails(trial, mode, (file, f"{directory}/{mode}.o"), directory):
            return None
        self.houses[mode].compile(file, read(file), f"{directory}/original.o")
        if without := self.fails(trial, mode, (file, f"{directory}/original.o"), directory):
            print(f"{trial.test.name} fails without a mistake, too ({mode}, cases {trial.cases}: {without})", flush=True)
            return None
        return problem

    def verdict(self, place: Place, directory: str) -> tuple[str, str] | None:
        """Returns (outcome, what noticed it) of a mistake, None when it does not compile."""
        text, debug, reached = read(place.file), self.houses["debug"], False
        wrong = text[: place.start] + place.put + text[place.end :]
        if (code := debug.compile(place.file, wrong, f"{directory}/debug.o")) is None:
            return None
        if place.file not in self.originals:
            self.originals[place.file] = debug.compile(place.file, text, f"{directory}/original.o")
        if code == self.originals[place.file]:
            return "same code", ""
        if key(place.file, place.function, place.old, place.new) in self.known:
            return "listed", ""
        for name, some in rounds(place, self.tests, self.limits):
            mode = "asan" if name == "asan" else "debug"
            if not some:
                continue
            if mode == "asan" and self.houses[mode].compile(place.file, wrong, f"{directory}/asan.o") is None:
                return None
            reached = reached or mode == "debug"
            for trial in some:
                if problem := self.notices(trial, mode, place.file, directory):
                    return name, f"{trial.test.name} ({problem})"
        return SURVIVED[not reached], ""

    def all(self, found: list[Place], numbers: Iterable[int], seed: int, jobs: int) -> list[Result]:
        """Returns (number, place, outcome) of each wanted mistake, when interrupted of those that are done."""
        results: list[Result] = []

        def one(number: int) -> None:
            start, place, draws = time.monotonic(), found[(number - 1) % len(found)], random.Random(f"{seed} {number}")
            with tempfile.TemporaryDirectory(dir=self.work) as directory:
                os.chmod(directory, 0o755)
                while not (verdict := self.verdict(place, directory)):
                    place = draws.choice(found)
            if not self.stop.is_set():
                results.append((number, place, verdict[0]))
                print(f"{number:4} {place.file}:{place.line} {place.kind}: {', '.join(filter(None, verdict))}"
                      f" {time.monotonic() - start:.1f} s", flush=True)

        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            try:
                list(pool.map(one, numbers))
            except (KeyboardInterrupt, SystemExit):
                self.stop.set()
                pool.shutdown(cancel_futures=True)
        return sorted(results)


def report(results: list[Result]) -> None:
    """Prints the share that was noticed per directory, and the survivors."""
    outcomes = (*ROUNDS, *SURVIVED, *NO_MISTAKE)
    count = collections.Counter((place.file.split("/")[0], outcome) for _, place, outcome in results)
    print("\nthe round that noticed it; SURVIVED the tests that reach it; UNREACHED by any; no mistake")
    print(f"{'':8}" + "".join(f"{word:>10}" for word in (*outcomes, "noticed")))
    for directory in (*SOURCES, "all"):
        row = [sum(count[f, outcome] for f in SOURCES if directory in (f, "all")) for outcome in outcomes]
        if tried := sum(row[: -len(NO_MISTAKE)]):
            print(f"{directory:8}" + "".join(f"{n:10}" for n in row) + f"{sum(row[: len(ROUNDS)]) / tried:10.1%}")
    with open(f"{OUT}/survivors.diff", "w") as diffs, open(f"{OUT}/survivors.tsv", "w") as rows:
        for number, place, outcome in (result for result in results if result[2] in SURVIVED):
            lines = ["-" + line for line in place.old.split("\n")]
            lines += ["+" + line for line in place.new.split("\n") if line.strip()]
            diffs.write(f"\n{number} {place.file}:{place.line} {place.kind}: {outcome}\n" + "\n".join(lines) + "\n")
            rows.write("\t".join((*key(place.file, place.function, place.old, place.new), "")) + "\n")
    print(read(f"{OUT}/survivors.diff"))


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Puts small mistakes into the sources and counts those that tests notice.")
    parser.add_argument("where", nargs="*", help="directories or C files; all without")
    parser.add_argument("--count", type=int, default=40)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10**6))
    parser.add_argument("--only", type=lambda text: [int(n) for n in text.split(",")], help="repeat these mistakes of a seed")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("--quick", action="store_true", help="ask only the unit tests of the file's directory")
    parser.add_argument("--tests", default="*", help="ask only the tests with such a name: 'client/test_kvctl*'")
    parser.add_argument("--unreached", action="store_true", help="print the statements that no test reaches")
    given = parser.parse_args()
    given.where = " ".join(given.where)
    for word in given.where.split():
        if not sources(word):
            sys.exit(f"mutate.py: {word} is no directory or C file that a unit test contains; try T=storage or T=rpc/ring.c")
    return given


def main() -> None:
    given = options()
    files = sources(given.where)
    found = [] if given.unreached else [place for file in files for place in places(file, read(file))]
    random.Random(given.seed).shuffle(found)
    if not given.unreached:
        again = f"make mutate SEED={given.seed}" + f" T='{given.where}'" * bool(given.where) + " QUICK=1" * given.quick
        print(f"{again} COUNT={given.count} repeats this, {again} ONLY=N the N-th mistake")
    print("builds, and runs the tests that are new without a mistake", flush=True)
    check_namespaces()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    tests = [test for test in tests_for(files, given.quick) if fnmatch.fnmatch(test.name, given.tests)]
    if any(test.directory == "e2e" for test in tests):
        make("release", f"-j{given.jobs}", "all")
    houses = {"debug": House("debug", sorted({test.program for test in tests}), given.jobs)}
    if not given.quick and not given.unreached:
        wanted = {directory for file in files for directory in directories(file)}
        houses["asan"] = House("asan", [test.program for test in tests if test.directory in wanted], given.jobs)
    with tempfile.TemporaryDirectory(prefix="mutate-", dir="/dev/shm") as work:
        os.chmod(work, 0o755)
        reach = Reach(houses["debug"], work, given.jobs)
        reach.measure_all(tests)
        if given.unreached:
            return reach.print_unreached(files, tests)
        numbers = given.only or range(1, min(given.count, len(found)) + 1)
        judge = Judge(houses, tests, QUICK if given.quick else ROUNDS, work)
        return report(judge.all(found, numbers if found else [], given.seed, given.jobs))


if __name__ == "__main__":
    main()
