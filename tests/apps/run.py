#!/usr/bin/env python3
"""Runs the applications of apps.tsv under kvjepsen's default faults, and prints how often
each bug was found and each corrected twin was valid.

The exit status is 0 if each bug was found in four of five runs, and each run of a twin
was valid. Other runs stay in the directory --keep, without the data of their nodes.
"""
import argparse
import concurrent.futures
import dataclasses
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading

HERE = pathlib.Path(__file__).resolve().parent
CHECKOUT = HERE.parent.parent
LANGUAGES = {"python": "Python", "go": "Go", "c": "C", "shell": "shell"}
VERDICTS = {0: "valid", 1: "invalid", 2: "unknown"}

stopping = threading.Event()  # Set when the remaining runs are to be ended.


@dataclasses.dataclass(frozen=True)
class App:
    """A row of apps.tsv."""

    source: pathlib.Path
    copies: int
    has_check: bool  # Whether `APP check` is the final check.
    reason: str  # A pattern for the line with which the bug ends the program or the check.

    @property
    def name(self):
        return self.source.stem

    @property
    def language(self):
        return LANGUAGES[self.source.parent.name]


@dataclasses.dataclass(frozen=True)
class Run:
    app: App
    variant: str  # "bug" or "fixed"
    seed: int

    @property
    def name(self):
        return f"{self.app.name}-{self.variant}-{self.seed}"

    @property
    def expected(self):
        return "found" if self.variant == "bug" else "valid"


def read_apps():
    lines = (HERE / "apps.tsv").read_text().splitlines()
    rows = [line.split("\t") for line in lines if not line.startswith("#")]
    return [App(HERE / source, int(copies), check == "yes", reason) for source, copies, check, reason in rows]


def build(app, libkv, directory):
    """Returns the command that starts the application."""
    program = directory / app.name
    if app.language == "Python":
        return [sys.executable, str(app.source)]
    if app.language == "shell":
        return [str(app.source)]
    if app.language == "Go":
        subprocess.run(["go", "build", "-buildvcs=false", "-o", program], cwd=app.source, check=True)
    else:
        libraries = ["-luv", "-lmsgpackc", "-lssl", "-lcrypto", "-lpthread"]
        sources = [app.source, HERE / "c/app.c", libkv]
        subprocess.run(["cc", "-I", CHECKOUT, "-I", CHECKOUT / "client", "-o", program, *sources, *libraries], check=True)
    return [str(program)]


def outcome(status, program_output, reason):
    """An invalid run has found the bug only if the program has given the bug's reason."""
    if status == 1 and re.search(reason, program_output):
        return "found"
    return VERDICTS.get(status, f"exit status {status}")


def wait_for(process):
    """Returns the exit status of kvjepsen, which gets SIGTERM if this script is stopped."""
    while process.poll() is None:
        if stopping.wait(0.5):
            process.terminate()
            process.wait()
            raise InterruptedError
    return process.returncode


def execute(run, program, options, directory):
    """Runs kvjepsen once, and returns the outcome."""
    store = directory / run.name
    store.mkdir()
    command = [options.kvjepsen, "--store", store, "--seed", str(run.seed), "--copies", str(run.app.copies)]
    if run.app.has_check:
        command += ["--check", shlex.join([*program, "check"])]
    command += [*shlex.split(options.options), "--", *program, run.variant]
    # Without a cache, each restart would compile the Python client again.
    environment = dict(os.environ, PYTHONPATH=str(CHECKOUT / "client/python"), PYTHONPYCACHEPREFIX=str(directory / "pyc"))
    environment["PATH"] = f"{options.kvjepsen.parent}:{os.environ['PATH']}"  # Before an installed kvctl.
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    with (store / "output").open("w") as output:
        status = wait_for(subprocess.Popen(command, env=environment, stdout=output, stderr=output))
    log = store / "latest/program.log"
    result = outcome(status, log.read_text(errors="replace") if log.exists() else "", run.app.reason)
    line = f"# {run.name}: {result}"
    if result != run.expected:
        kept = options.keep / run.name
        shutil.rmtree(kept, ignore_errors=True)
        shutil.copytree(store, kept, symlinks=True, ignore=shutil.ignore_patterns("data"))
        line += f", but should be {run.expected}; see {kept}/output"
    print(line + "\n", end="", flush=True)  # One write, because other threads print too.
    shutil.rmtree(store)
    return result


def execute_all(apps, options):
    """Returns a dict from each run to its outcome."""
    counts = {"fixed": options.twins, "bug": options.bugs}  # The twins take longest, so they begin.
    runs = [Run(app, variant, options.seed + i) for variant in counts for i in range(counts[variant]) for app in apps]
    with tempfile.TemporaryDirectory(prefix="kvd-apps.") as name:
        directory = pathlib.Path(name)
        programs = {app: build(app, options.libkv, directory) for app in apps}
        pool = concurrent.futures.ThreadPoolExecutor(options.jobs)
        try:
            results = pool.map(lambda run: execute(run, programs[run.app], options, directory), runs)
            return dict(zip(runs, results))
        finally:
            stopping.set()
            pool.shutdown(cancel_futures=True)


def report(apps, results):
    """Prints the table as TAP, and returns whether all rows have passed."""
    all_passed = True
    print(f"1..{len(apps)}")
    for number, app in enumerate(apps, 1):
        bugs = [result for run, result in results.items() if (run.app, run.variant) == (app, "bug")]
        twins = [result for run, result in results.items() if (run.app, run.variant) == (app, "fixed")]
        found, valid = bugs.count("found"), twins.count("valid")
        passed = 5 * found >= 4 * len(bugs) and valid == len(twins)
        all_passed = all_passed and passed
        label = f"{'ok' if passed else 'not ok'} {number} -"
        print(f"{label:<11} {app.name:<10} {app.language:<7} bug found {found}/{len(bugs)}, twin valid {valid}/{len(twins)}")
    return all_passed


def parse_options(names):
    programs = pathlib.Path(os.environ.get("BIN", CHECKOUT / "build"))
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("apps", nargs="*", metavar="APP", help=f"default: all, which are {', '.join(names)}")
    add("--bugs", type=int, default=5, metavar="N", help="runs of each bug (default: 5)")
    add("--twins", type=int, default=2, metavar="N", help="runs of each twin (default: 2)")
    add("--jobs", type=int, default=15, metavar="N", help="runs at a time (default: 15)")
    add("--seed", type=int, default=os.environ.get("KV_TEST_SEED", "1"), help="the first seed (default: $KV_TEST_SEED, or 1)")
    add("--kvjepsen", type=pathlib.Path, default=programs / "kvjepsen", metavar="FILE", help="default: in $BIN, or build/")
    add("--libkv", type=pathlib.Path, default=programs / "libkv.a", metavar="FILE", help="default: in $BIN, or build/")
    add("--options", default="", metavar="TEXT", help="further options of kvjepsen, as in --options='--nemesis none'")
    add("--keep", type=pathlib.Path, default=programs / "log/apps-kept", metavar="DIR", help="default: log/apps-kept in $BIN, or build/")
    options = parser.parse_args()
    for name in options.apps:
        if name not in names:
            parser.error(f"there is no application {name}; choose from: {', '.join(names)}")
    if min(options.bugs, options.twins) < 0 or options.bugs + options.twins == 0 or options.jobs < 1:
        parser.error("nothing would run; give --jobs, and --bugs or --twins, a positive number")
    for file in options.kvjepsen, options.libkv:
        if not file.is_file():
            parser.error(f"{file} does not exist; run: make")
    options.kvjepsen = options.kvjepsen.absolute()
    return options


def main():
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    apps = read_apps()
    options = parse_options([app.name for app in apps])
    apps = [app for app in apps if app.name in options.apps or not options.apps]
    return 0 if report(apps, execute_all(apps, options)) else 1


if __name__ == "__main__":
    sys.exit(main())
