#!/usr/bin/env python3
# scripts/mutate_reach.py - which tests there are, and which lines each of their cases reaches; for scripts/mutate.py.
#
# The sources are built once more, with a probe before each statement (scripts/mistakes.py,
# tests/lib/probe.c). What was measured stays in BUILD/mutate/reach/ while the program is the same.
import concurrent.futures
import functools
import glob
import hashlib
import os
import pickle
import re
import struct
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Callable, Iterable
from typing import NamedTuple

from mistakes import probed
from mutate_build import BUILD, House, run

OUT = f"{BUILD}/mutate"
SOURCES = ("common", "raft", "rpc", "storage", "server", "client")
CHECKS = ("raft/check.c", "server/node_check.c", "server/group/group_check.c")  # They are tests themselves.
LINES = 1024  # Of a file; tidy allows fewer.
SEEDS = {"memory": ["--seeds", "1..60"], "lmdb": ["--seeds", "1..10", "--store", "lmdb"]}
BESIDE_KVCTL = ("kvd", "kvload", "kvjepsen", "libkv.a", "libkvlayer.so", "flags")  # What scripts find in $BIN.


class Case(NamedTuple):
    seconds: float
    reached: dict[str, int]  # For each file a bit per line.


def read(path: str) -> str:
    with open(path) as stream:
        return stream.read()


def digest(paths: Iterable[str]) -> bytes:
    """One hash of what files hold."""
    return hashlib.sha256(b"".join(map(digest_of, paths))).digest()


@functools.cache
def digest_of(path: str) -> bytes:
    with open(path, "rb") as stream:
        return hashlib.sha256(stream.read()).digest()


def sources(wanted: str = "") -> list[str]:
    """The C files of a directory, or those that a pattern names; all without. main() is in no test program."""
    files = [f for directory in SOURCES for f in sorted(glob.glob(f"{directory}/**/*.c", recursive=True))]
    files = [f for f in files if os.path.basename(f) != "main.c" and "/examples/" not in f and f not in CHECKS]
    named = {f for word in wanted.split() for f in glob.glob(word) + glob.glob(f"{word.rstrip('/')}/**/*.c", recursive=True)}
    return [f for f in files if not wanted or f in named]


def directories(file: str) -> list[str]:
    """The directories below tests/ that test a source."""
    return ["common", "raft"] if file.startswith("common/base/") else [file.split("/")[0]]


def own_names(file: str) -> list[str]:
    """Patterns of a file's own tests: by its name, by tests/tested_by.tsv; one runs all of kvctl's commands."""
    stem = os.path.basename(file)[:-2]
    places = [os.path.dirname(file)] if file.startswith("server/") else directories(file)
    names = [f"{f}/test_{'kvctl_' * ('/kvctl/' in file)}{stem}{end}" for f in places for end in ("", "_*")]
    for row in read("tests/tested_by.tsv").splitlines():
        source, _, tests = row.partition("\t")
        if source == file:
            names += [os.path.splitext(test)[0] for test in tests.split() if re.search(r"/(test_|\d)", test)]
    return names + ["client/test_kvctl_golden"] * ("/kvctl/" in file)


class Test:
    """A program of unit tests (storage/test_row), seeds of the simulator (sim/lmdb), or a script that runs kvctl."""

    def __init__(self, name: str) -> None:
        self.name, self.directory = name, name.split("/")[0]
        self.cases: list[Case] = []
        self.program = {"sim": "kvsim", "e2e": "kvctl"}.get(self.directory, f"tests/{name}")

    def reaching(self, file: str, line: int) -> list[int]:
        return [number for number, case in enumerate(self.cases) if case.reached.get(file, 0) >> line & 1]

    def run(self, program: str, seconds: float, stop: Callable[[], bool], **env: str) -> str | None:
        """Runs it with that program, which is alone in its directory; returns what failed."""
        if self.directory == "sim":
            seeds = [*SEEDS[self.name[len("sim/") :]], "--time", "20s", "--quiet"]
            return run(["sh", "-c", '"$@" && echo 1..0', "sh", program, *seeds], seconds, stop, env)
        if self.directory == "e2e":
            for name in BESIDE_KVCTL:
                if not os.path.lexists(link := f"{os.path.dirname(program)}/{name}"):
                    os.symlink(os.path.abspath(f"{BUILD}/{name}"), link)
            return run([f"tests/{self.name}.sh"], seconds, stop, {"BIN": os.path.dirname(program), **env})
        # With a filter no case runs beside another. Files are in memory, unless the test would skip there.
        return run([program, "*"], seconds, stop, env, on_disk="TMPFS_MAGIC" in read(f"tests/{self.name}.c"))

    def inputs(self) -> list[str]:
        """The files that say what it does, beside its program."""
        paths = glob.glob(f"tests/{self.name}.sh")
        for source in glob.glob(f"tests/{self.name}.c"):
            for data in sorted(set(re.findall(r"tests/scenarios\b[\w/]*", read(source)))):
                paths += sorted(glob.glob(f"{data}/**/*.*", recursive=True))
        return paths


def tests_for(files: list[str], quick: bool) -> list[Test]:
    """The tests that are asked about these files."""
    wanted = sorted({directory for file in (files if quick else sources()) for directory in directories(file)})
    names = [test[len("tests/") : -2] for directory in wanted for test in sorted(glob.glob(f"tests/{directory}/**/test_*.c", recursive=True))]
    if not quick:
        names += [f"sim/{store}" for store in SEEDS]
        names += sorted({name for file in files if file.startswith("client/") for name in own_names(file) if name.startswith("e2e/")})
    return [Test(name) for name in names]


class Reach:
    """The debug build with probes."""

    def __init__(self, house: House, work: str, jobs: int) -> None:
        self.house, self.work, self.jobs = house, work, jobs
        self.files = sources()
        self.lines: dict[str, list[int]] = {}  # A file's lines with a probe.
        self.instead: dict[str, str] = {}  # Parts with probes in the place of the build's.
        members = {part: read(f"{part}.list").split() if part.endswith(".a") else [part] for part in house.parts}
        used = sorted({house.source(member) for some in members.values() for member in some} & set(self.files))
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            objects = dict(zip(used, pool.map(self.compile, used)))
        self.members: dict[str, list[str]] = {}  # The objects in each part, with probes.
        for part, some in members.items():
            others = self.members[part] = [objects.get(house.source(member), member) for member in some]
            if others != some:
                self.instead[part] = f"{work}/{os.path.basename(part)}" if part.endswith(".a") else others[0]
            if others != some and part.endswith(".a"):
                subprocess.run(["ar", "qcsT", self.instead[part], *(os.path.abspath(path) for path in others)], check=True)

    def compile(self, file: str) -> str:
        text, self.lines[file] = probed(read(file), LINES * (1 + self.files.index(file)))
        text, source, out = f'#line 1 "{file}"\n{text}', f"{OUT}/probed/{file}", f"{OUT}/probed/{file[:-2]}.o"
        plain = max(map(os.path.getmtime, glob.glob(f"{self.house.out}/{file[:-2]}.o") + glob.glob(f"{self.house.out}/pic/{file[:-2]}.o")))
        if not os.path.exists(out) or os.path.getmtime(out) < plain or read(source) != text:
            os.makedirs(os.path.dirname(out), exist_ok=True)
            with open(source, "w") as stream:
                stream.write(text)
            subprocess.run([*(w for w in self.house.compilers[file] if not re.match("-W[a-z]", w)), "-w", "-c", source, "-o", out], check=True)
        return out

    def case(self, path: str, until: float) -> tuple[float, Case]:
        """Reads what tests/lib/probe.c has noted; returns when the case began, and the case."""
        with open(path, "rb") as stream:
            noted = stream.read()
        whole, nanoseconds = struct.unpack_from("ll", noted)
        began, reached, digits = whole + nanoseconds / 1e9, {}, bytes.maketrans(b"\0\1", b"01")
        for number, file in enumerate(self.files, 1):
            if 1 in (lines := noted[LINES * number : LINES * (number + 1)]):
                reached[file] = int(lines.translate(digits)[::-1], 2)
        return began, Case(until - began, reached)

    def cases(self, test: Test, program: str) -> list[Case]:
        """Runs a test; returns its cases, none when it fails without a mistake."""
        noted = f"{os.path.dirname(program)}/noted"
        cases: list[Case] = []
        os.mkdir(noted)
        if problem := test.run(program, 600, lambda: False, PROBE_DIR=noted):
            print(f"left out: {test.name} fails without a mistake, too ({problem})", flush=True)
            return []
        until = time.monotonic()
        for number in reversed(range(len(os.listdir(noted)))):
            until, case = self.case(f"{noted}/{number}", until)
            cases.insert(0, case)
        return cases

    def measure(self, test: Test) -> None:
        """Gives a test its cases. It is linked if one of its parts is new, and run if the program is."""
        cache = f"{OUT}/reach/{test.name.replace('/', '-')}"
        known: list[bytes | None] = [None, None]
        if os.path.exists(cache):
            with open(cache, "rb") as stream:
                *known, test.cases = pickle.loads(zlib.decompress(stream.read()))
        objects = [member for word in self.house.linkers[test.program] for member in self.members.get(word, [])]
        if (parts := digest([self.house.probe, *objects, *test.inputs()])) == known[0] and test.cases:
            return
        with tempfile.TemporaryDirectory(dir=self.work) as directory:
            os.chmod(directory, 0o755)  # Scripts run kvctl as other users, too.
            program = f"{directory}/{os.path.basename(test.program)}"
            if not self.house.link(test.program, program, self.instead):
                sys.exit(f"mutate.py: {test.name} does not link; `make tests` says why")
            if (whole := digest([program, *test.inputs()])) != known[1] or not test.cases:
                test.cases = self.cases(test, program)
        os.makedirs(os.path.dirname(cache), exist_ok=True)
        with open(f"{cache}.new", "wb") as stream:
            stream.write(zlib.compress(pickle.dumps((parts, whole, test.cases)), 1))
        os.rename(f"{cache}.new", cache)

    def measure_all(self, tests: list[Test]) -> None:
        with concurrent.futures.ThreadPoolExecutor(self.jobs) as pool:
            list(pool.map(self.measure, tests))

    def print_unreached(self, files: list[str], tests: list[Test]) -> None:
        """Prints the statements that no test reaches."""
        missed = total = 0
        for file in files:
            reached, text = 0, read(file).split("\n")
            for case in (case for test in tests for case in test.cases):
                reached |= case.reached.get(file, 0)
            lines = [line for line in self.lines.get(file, []) if not reached >> line & 1]
            missed, total = missed + len(lines), total + len(self.lines.get(file, []))
            for line in lines:
                print(f"{file}:{line}: {text[line - 1].strip()}")
        print(f"no test reaches {missed} of {total} statements")
