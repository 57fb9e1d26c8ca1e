#!/usr/bin/env python3
# scripts/mutate.py - puts small mistakes into the sources, one at a time, and counts those that a unit test notices.
#
#   mutate.py [--count N] [--seed N] [--only N] [--jobs N] [FOLDER | FILE.c]
#
# As make: make mutate COUNT=40 SEED=123 ONLY=17 JOBS=2 T=storage
#
# A mistake turns a condition round, moves a bound by one, leaves a statement out, swaps two
# arguments, or leaves a function or loop early. Places are drawn from all functions with the
# same chance; a seed draws the same mistakes from the same sources. Each is compiled in a copy
# of the tree and linked before the archives, so that it replaces its original in the test
# programs. Of those that reach its line, the file's own tests run first, then its folder's,
# at last the simulator with a few seeds.
#
# Not counted: what does not compile (drawn again), what leaves the machine code as it is, and
# the mistakes in tests/mutate.tsv, which no test could notice.
#
# Output: a line per mistake, a table per folder, the survivors' diffs; those are also in
#         build/mutate/survivors.diff and, as rows for tests/mutate.tsv, survivors.tsv.
#         Ctrl-C ends it with a report on the mistakes that are done.
# Env:    BUILD (build), whose debug test programs are brought up to date first.
import argparse
import bisect
import collections
import concurrent.futures
import glob
import hashlib
import json
import os
import queue
import random
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.dont_write_bytecode = True
from mistakes import places

BUILD = os.environ.get("BUILD") or "build"
OUT = f"{BUILD}/mutate"
SOURCES = ("raft", "rpc", "tls", "storage", "server", "client")
CHECKS = ("raft/check.c", "server/node_check.c", "server/group/group_check.c")  # They are tests themselves.
LISTED = "tests/mutate.tsv"
SLOW = 60  # Seconds; a folder's test that takes longer is left out.
SIMULATED = ("raft", "rpc", "storage", "server")
SEEDS = (["--seeds", "1..60"], ["--seeds", "1..10", "--store", "lmdb"])
TESTS_AT_ONCE = 3  # Per worker: many tests wait for most of their time.
GIVES_BACK = re.compile(r"free|close")  # The tests of such a line, or of one before it, look for leaks.
BYTES_MAX = 8 << 30  # Of memory or of a file, for a mistake that never stops.


class Test(collections.namedtuple("Test", "name seconds reached lines")):
    """A test program: which lines of each file it reaches, among those that have code."""

    def reaches(self, place):
        """Whether it reaches a place; a long statement counts where it begins."""
        lines = self.lines.get(place.file, [])
        at = bisect.bisect_right(lines, place.line)
        return at > 0 and lines[at - 1] in self.reached.get(place.file, ())


def key(file, old, new):
    """What tests/mutate.tsv knows a mistake by: no line number, blanks do not matter."""
    return file, " ".join(old.split()), " ".join(new.split())


def gives_back(place):
    """Whether something is given back at a place, or in the line behind it, which it may guard."""
    with open(place.file) as source:
        behind = source.read().split("\n")[place.line:place.line + 1]
    return GIVES_BACK.search("\n".join([place.old, *behind])) is not None


def listed():
    """The mistakes that no test could notice."""
    with open(LISTED) as rows:
        cells = [row.rstrip("\n").split("\t") for row in rows if row.strip() and row[0] != "#"]
    return {key(*row[:3]) for row in cells}


# ---- the tests of a file --------------------------------------------------------------


def folders(file):
    """The folders below tests/ that test a source."""
    return ["base", "raft"] if file.startswith("raft/base/") else [file.split("/")[0]]


def own_names(file):
    """Patterns of the tests that are a file's own; one runs all of kvctl's commands."""
    return named(file) + (["client/test_kvctl_book"] if "/kvctl/" in file else [])


def named(file):
    """The same by its name, else by the table in tests/README.md."""
    stem = os.path.basename(file)[:-2]
    names = [f"{folder}/test_{part}{stem}{end}" for folder in folders(file)
             for part in (("kvctl_",) if "/kvctl/" in file else ("",)) for end in ("", "_*")]
    if any(glob.glob(f"tests/{name}.c") for name in names):
        return names
    with open("tests/README.md") as readme:
        rows = [row.split("|") for row in readme if re.search(rf"[| ]{re.escape(file)}[, ]", row)]
    names, folder = [], folders(file)[0]
    for match in re.finditer(r"(?:(\w+)/)?(test_\w*\*?)\.c", rows[0][2] if rows else ""):
        folder = match.group(1) or folder
        names.append(f"{folder}/{match.group(2)}")
    return names


def tests_of(place, tests):
    """Returns (own, others): the tests that reach the line of a mistake, quick ones first."""
    name = "test_" + os.path.basename(place.file)[:-2]
    patterns = re.compile("|".join(re.escape(own).replace(r"\*", ".*") for own in own_names(place.file)) or "-")
    reaching = sorted((t for t in tests if t.reaches(place) or os.path.basename(t.name) == name), key=lambda t: t.seconds)
    own = [t for t in reaching if patterns.fullmatch(t.name)]
    others = [t for t in reaching if t not in own and t.name.split("/")[0] in folders(place.file)]
    return own, [t for t in others if t.seconds <= SLOW]


# ---- building and running -------------------------------------------------------------


def make(*arguments):
    """Runs make for the debug build, without what the make above it was told."""
    env = {k: v for k, v in os.environ.items() if k not in ("MAKEFLAGS", "MFLAGS", "MAKELEVEL", "MODE", "T", "C", "LADDER")}
    command = ["make", "MODE=debug", f"BUILD={BUILD}", *arguments]
    return subprocess.run(command, env=env, check=True, stdout=subprocess.PIPE, text=True).stdout


class House:
    """The debug build: how its objects are compiled and its test programs linked."""

    def __init__(self, names, jobs, work):
        programs = [f"{BUILD}/debug/{name}" for name in ("kvsim", *(f"tests/{name}" for name in names))]
        make(f"-j{jobs}", *programs)
        self.compilers, self.linkers = {}, {}
        for line in make("-n", "-B", "V=1", *programs).splitlines():
            words = shlex.split(line) if " -o " in line else []
            if "-c" in words:
                self.compilers.setdefault(words[words.index("-c") + 1], self.compiler(words))
            elif words:
                self.linkers[words[words.index("-o") + 1]] = words
        self.work, self.originals, self.stop = work, {}, threading.Event()
        self.fast = ["-fuse-ld=gold"] if shutil.which("ld.gold") else []
        os.mkdir(f"{work}/plain")
        for archive in glob.glob(f"{BUILD}/debug/lib*.a"):  # Links are faster without debug information.
            subprocess.run(["objcopy", "-g", archive, f"{work}/plain/{os.path.basename(archive)}"], check=True)

    @staticmethod
    def compiler(words):
        kept = [w for w in words if not re.match(r"-W[a-z]|-g$|-MM?[DP]$", w)]
        # The compiler refuses such arguments: they are no mistake that is ever committed.
        refused = ("int-conversion", "incompatible-pointer-types", "format", "memset-transposed-args")
        return kept[: kept.index("-c")] + [f"-Werror={w}" for w in refused]

    def compile(self, tree, file, out, *options):
        """Compiles a file of a tree; returns the object's bytes, None when it does not compile."""
        command = [*self.compilers[file], *options, "-c", file, "-o", out]
        if subprocess.run(command, cwd=tree, capture_output=True).returncode != 0:
            return None
        with open(out, "rb") as stream:
            return stream.read()

    def link(self, name, out, libraries, objects, options=()):
        """Links a test with other archives, and objects in place of those of the same files."""
        words = self.linkers[f"{BUILD}/debug/{name}"]
        words = [f"{libraries}/{os.path.basename(w)}" if w.endswith(".a") else w for w in words]
        words[words.index("-o") + 1] = out
        first = next(i for i, w in enumerate(words) if w.endswith(".a"))
        # Parts of kvctl are not in an archive.
        own = [objects.pop(w[len(f"{BUILD}/debug/") : -2] + ".c", w) for w in words[:first]]
        words = own + [*objects.values()] + words[first:]
        return subprocess.run([*words, *self.fast, "-Wl,-S", *options], capture_output=True).returncode == 0


def failure(log, code):
    """What a log and an exit code say against a test; None when it passed."""
    match = re.search(rb"\[  FAILED  \] (?!\d+ test)(\w+)", log)
    if match or code is None:
        return match and match.group(1).decode()
    if code < 0:
        return signal.Signals(-code).name
    return "leak" if code == 23 else f"exit {code}" if code else None if b"[  PASSED  ]" in log else "ended early"


class Worker:
    """A copy of the tree, in which one mistake at a time is made and tested."""

    def __init__(self, house, number):
        self.house = house
        self.tree = f"{house.work}/{number}"
        for folder in (*SOURCES, "tests"):
            shutil.copytree(folder, f"{self.tree}/{folder}")
        memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
        self.scratch = tempfile.TemporaryDirectory(prefix="mutate-", dir=memory)
        os.chmod(self.scratch.name, 0o755)  # A test looks into its folder as another user.

    def run(self, program, limit, done, **env):
        """Runs a test program up to its first failure; returns what failed, None when it passed."""
        end = time.monotonic() + limit
        env = {**os.environ, "TMPDIR": self.scratch.name, **env}
        with tempfile.TemporaryFile() as log:
            test = subprocess.Popen([os.path.abspath(program)], cwd=self.tree, env=env, stdin=subprocess.DEVNULL,
                                    stdout=log, stderr=log, start_new_session=True)
            problem = None
            while test.returncode is None and not problem and not done.is_set() and not self.house.stop.is_set():
                try:
                    test.wait(0.1)
                except subprocess.TimeoutExpired:
                    problem = "time limit" if time.monotonic() > end else None
                log.seek(0)
                problem = problem or failure(log.read(), test.returncode)
            try:
                os.killpg(test.pid, signal.SIGKILL)  # With what it started.
            except ProcessLookupError:
                pass
            test.wait()
        return problem

    def notice(self, place, tests):
        """Runs tests side by side until one notices the mistake at a place; returns which, or None."""
        options, patience = (["-fsanitize=leak"], 3) if gives_back(place) else ([], 1)
        found, todo, done = [], collections.deque(tests), threading.Event()

        def work():
            while todo and not done.is_set():
                try:
                    test = todo.popleft()
                except IndexError:
                    return
                program = f"{self.tree}/{test.name.replace('/', '_')}"
                objects = {place.file: f"{self.tree}/mistake.o"}
                if self.house.link(f"tests/{test.name}", program, f"{self.house.work}/plain", objects, options):
                    problem = self.run(program, patience * (3 * test.seconds + 5), done)
                    if problem:
                        found.append(f"{test.name} ({problem})")
                        done.set()
                    os.remove(program)

        threads = [threading.Thread(target=work) for _ in range(min(TESTS_AT_ONCE, len(tests)))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        for name in os.listdir(self.scratch.name):
            shutil.rmtree(f"{self.scratch.name}/{name}", ignore_errors=True)
        return found[0] if found else None

    def simulate(self, place):
        """Whether the simulator notices the mistake at a place within a few seeds."""
        program, objects = f"{self.tree}/kvsim", {place.file: f"{self.tree}/mistake.o"}
        if place.file.split("/")[0] not in SIMULATED or not self.house.link("kvsim", program, f"{self.house.work}/plain", objects):
            return False
        env = {**os.environ, "TMPDIR": self.scratch.name}
        for seeds in SEEDS:
            try:
                if subprocess.run([program, *seeds, "--time", "20s", "--quiet"], env=env, capture_output=True, timeout=120).returncode:
                    return True
            except subprocess.TimeoutExpired:
                return True
        return False

    def build(self, place):
        """Compiles a mistake; returns its code, None when it does not compile."""
        path = f"{self.tree}/{place.file}"
        with open(path) as stream:
            text = stream.read()
        with open(path, "w") as stream:
            stream.write(text[: place.start] + place.put + text[place.end :])
        code = self.house.compile(self.tree, place.file, f"{self.tree}/mistake.o")
        with open(path, "w") as stream:
            stream.write(text)
        return code

    def judge(self, place, tests, known):
        """Returns (outcome, what noticed it) of a mistake, None when it does not compile."""
        code = self.build(place)
        if code is None:
            return None
        if place.file not in self.house.originals:
            self.house.originals[place.file] = self.house.compile(self.tree, place.file, f"{self.tree}/original.o")
        if code == self.house.originals[place.file]:
            return "same code", ""
        if key(place.file, place.old, place.new) in known:
            return "listed", ""
        own, others = tests_of(place, tests)
        for outcome, some in (("own", own), ("folder", others)):
            if test := self.notice(place, some):
                return outcome, test
        if self.simulate(place):
            return "simulator", ""
        return "SURVIVED" if any(test.reaches(place) for test in own + others) else "UNREACHED", ""


# ---- a whole run ----------------------------------------------------------------------


class Cover:
    """Test programs that note which lines they reach (gcov), also in children that end with _exit()."""

    EXIT = "void __gcov_dump(void); void __real__exit(int); void __wrap__exit(int rc) { __gcov_dump(); __real__exit(rc); }"

    def __init__(self, house, worker, names, jobs):
        self.house, self.worker, self.folder = house, worker, f"{house.work}/cover"
        shutil.copytree(f"{house.work}/plain", self.folder)
        tested = {name.split("/")[0] for name in names}
        self.objects = {file: f"{self.folder}/{file[:-2]}.o" for file in house.compilers
                        if file.split("/")[0] in SOURCES and tested & set(folders(file))}
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            list(pool.map(self.compile, self.objects))
        for name in ("base", *SOURCES):
            members = [out for file, out in self.objects.items() if "/kvctl/" not in file and folders(file)[0] == name]
            if members:
                subprocess.run(["ar", "r", f"{self.folder}/lib{name}.a", *members], capture_output=True, check=True)
        compiler = next(iter(house.compilers.values()))[0]
        self.options = ["--coverage", "-Wl,--wrap=_exit", f"{self.folder}/exit.o"]
        subprocess.run([compiler, "-x", "c", "-c", "-", "-o", self.options[-1]], input=self.EXIT, text=True, check=True)

    def compile(self, file):
        os.makedirs(os.path.dirname(self.objects[file]), exist_ok=True)
        # Optimized code has lines that look as if nobody reached them.
        self.house.compile(self.worker.tree, file, self.objects[file], "--coverage", "-O0")

    def measure(self, name):
        """Runs a test; returns its seconds, the lines it reaches and all lines, or None when it fails."""
        program, out = f"{self.folder}/{name.replace('/', '_')}", f"{self.folder}/of/{name}"
        parts = {file: path for file, path in self.objects.items() if "/kvctl/" in file} if "kvctl" in name else {}
        self.house.link(f"tests/{name}", program, self.folder, parts, self.options)
        start = time.monotonic()
        problem = self.worker.run(program, 300, threading.Event(), GCOV_PREFIX=out, GCOV_PREFIX_STRIP=str(self.folder.count("/")))
        if problem:
            print(f"left out: {name} fails without a mistake, too ({problem})", flush=True)
            return None
        return time.monotonic() - start, *self.lines(out)

    def lines(self, out):
        """Returns (reached lines, lines with code) of each file, from what a test left in a folder."""
        counts = glob.glob(f"{out}/**/*.gcda", recursive=True)
        for path in counts:
            os.link(self.folder + path[len(out) : -5] + ".gcno", path[:-5] + ".gcno")
        command = ["gcov", "--json-format", "--stdout", *counts]
        told = subprocess.run(command, capture_output=True, text=True).stdout if counts else ""
        reached, lines = {}, {}
        for source in (source for row in told.splitlines() for source in json.loads(row)["files"]):
            if source["file"].endswith(".c"):
                lines[source["file"]] = sorted({line["line_number"] for line in source["lines"]})
                reached[source["file"]] = sorted({line["line_number"] for line in source["lines"] if line["count"]})
        return reached, lines


def digest(path):
    with open(path, "rb") as stream:
        return hashlib.sha256(stream.read()).hexdigest()


def measure(house, worker, names, jobs):
    """Returns the tests, as an earlier run measured them where the program is still the same."""
    cache, known, cover = f"{OUT}/tests.json", {}, None
    if os.path.exists(cache):
        with open(cache) as stream:
            known = json.load(stream)
    stamps = {name: digest(f"{BUILD}/debug/tests/{name}") for name in names}
    new = [name for name in names if known.get(name, [0])[0] != stamps[name]]
    if new:
        print(f"runs {len(new)} tests without a mistake first; later runs know their times and lines", flush=True)
        cover = Cover(house, worker, new, jobs)
        with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
            for name, measured in zip(new, pool.map(cover.measure, new)):
                known[name] = [stamps[name], *measured] if measured else [0]
        with open(cache, "w") as stream:
            json.dump(known, stream)
    return [Test(name, *known[name][1:]) for name in names if known[name][0]]


def sources(wanted):
    """The C files of a folder, or the one that is wanted; all without. main() is in no test program."""
    files = [f for folder in SOURCES for f in sorted(glob.glob(f"{folder}/**/*.c", recursive=True))]
    files = [f for f in files if os.path.basename(f) != "main.c" and "/examples/" not in f and f not in CHECKS]
    return [f for f in files if not wanted or f == wanted or f.startswith(wanted.rstrip("/") + "/")]


def report(results):
    """Prints the share that was noticed per folder, and the survivors."""
    outcomes = ("own", "folder", "simulator", "SURVIVED", "UNREACHED", "same code", "listed")
    count = collections.Counter((place.file.split("/")[0], outcome) for _, place, (outcome, _) in results)
    print("\nnoticed by the file's own tests, others of its folder or the simulator; SURVIVED tests that reach it; UNREACHED by any")
    print(("{:10}" + "{:>11}" * 8).format("", *outcomes, "noticed"))
    for folder in (*SOURCES, "all"):
        row = [sum(count[f, o] for f in SOURCES if folder in (f, "all")) for o in outcomes]
        if tried := sum(row[:5]):
            print(("{:10}" + "{:11}" * 7 + "{:10.1f}%").format(folder, *row, 100 * sum(row[:3]) / tried))
    survivors = [(n, place, outcome) for n, place, (outcome, _) in results if outcome in outcomes[3:5]]
    with open(f"{OUT}/survivors.diff", "w") as diffs, open(f"{OUT}/survivors.tsv", "w") as rows:
        for n, place, outcome in survivors:
            lines = ["-" + line for line in place.old.split("\n")]
            lines += ["+" + line for line in place.new.split("\n") if line.strip()]
            diffs.write(f"\n{n} {place.file}:{place.line} {place.kind}: {outcome}\n" + "\n".join(lines) + "\n")
            rows.write("\t".join((*key(place.file, place.old, place.new), "")) + "\n")
    with open(f"{OUT}/survivors.diff") as diffs:
        print(diffs.read())


def draw(where, seed):
    """Returns all mistakes of the wanted sources in the order of a seed."""
    found = []
    for file in sources(where):
        with open(file) as stream:
            found += places(file, stream.read())
    if not found:
        sys.exit(f"mutate.py: {where} is no folder or C file that a unit test contains")
    random.Random(seed).shuffle(found)
    return found


def prepare(house, jobs, names):
    """Returns workers in a queue, and the tests."""
    workers = queue.SimpleQueue()
    for number in range(jobs):
        worker = Worker(house, number)
        workers.put(worker)
    tests = measure(house, worker, names, jobs)
    for test in tests:
        if test.seconds > SLOW:
            print(f"slow, only for its own files: {test.name} ({test.seconds:.0f} s)", flush=True)
    return workers, tests


def judge_all(found, options, seed):
    """Makes the wanted mistakes; returns (number, place, verdict) of each, when interrupted of those that are done."""
    numbers = [options.only] if options.only else range(1, min(options.count, len(found)) + 1)
    known, results = listed(), []
    wanted = sorted({folder for place in found for folder in folders(place.file)})
    names = [test[len("tests/") : -2] for folder in wanted for test in sorted(glob.glob(f"tests/{folder}/test_*.c"))]

    def one(number):
        start, worker, draws = time.monotonic(), workers.get(), random.Random(f"{seed} {number}")
        place = found[(number - 1) % len(found)]
        try:
            while not (verdict := worker.judge(place, tests, known)):
                place = draws.choice(found)
        finally:
            workers.put(worker)
        if not house.stop.is_set():
            results.append((number, place, verdict))
            print(f"{number:4} {place.file}:{place.line} {place.kind}: {', '.join(filter(None, verdict))}"
                  f" {time.monotonic() - start:.1f} s", flush=True)

    with tempfile.TemporaryDirectory(prefix="mutate-") as work:
        house = House(names, options.jobs, work)
        workers, tests = prepare(house, options.jobs, names)
        with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
            try:
                list(pool.map(one, numbers))
            except (KeyboardInterrupt, SystemExit):
                house.stop.set()
                pool.shutdown(cancel_futures=True)
    return sorted(results)


def main():
    parser = argparse.ArgumentParser(description="Puts small mistakes into the sources and counts those that tests notice.")
    parser.add_argument("where", nargs="?", default="", help="a folder or C file; all without")
    parser.add_argument("--count", type=int, default=40)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--only", type=int, help="repeat one mistake of a seed")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    options = parser.parse_args()
    seed = random.SystemRandom().randrange(10**6) if options.seed is None else options.seed
    again = f"make mutate SEED={seed}" + (f" T={options.where}" if options.where else "")
    print(f"{again} COUNT={options.count} repeats this, {again} ONLY=N the N-th mistake", flush=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    for limit in (resource.RLIMIT_DATA, resource.RLIMIT_FSIZE):
        resource.setrlimit(limit, (BYTES_MAX, resource.getrlimit(limit)[1]))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.makedirs(OUT, exist_ok=True)
    report(judge_all(draw(options.where, seed), options, seed))


if __name__ == "__main__":
    main()
