#!/usr/bin/env python3
# scripts/mutate_build.py - compiles, links and runs programs with one source changed; for scripts/mutate.py.
#
# How things are built is asked of make. A program with a mistake may delete or kill what it
# should not, and nodes outlive a script that is ended. So each runs in namespaces of its own:
# its own processes, network and /tmp, the root read-only.
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable

BUILD = os.environ.get("BUILD") or "build"
BYTES_MAX = 4 << 30  # Of memory or of a file, for a mistake that never stops.
UNSHARE = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
# The shell stays process 1, which would not die of its own signals.
INSIDE = 'ip link set lo up && mount $1 "$TMPDIR" && mount -o remount,bind,ro / && shift && env --default-signal "$@"; exit $?'
LINKER = [f"-fuse-ld={name}" for name in ("lld", "gold") if shutil.which(f"ld.{name}")][:1]


def make(mode: str, *arguments: str) -> str:
    """Runs make, without what the make above it was told."""
    env = {k: v for k, v in os.environ.items() if k not in ("MAKEFLAGS", "MFLAGS", "MAKELEVEL", "MODE", "T", "C", "LADDER")}
    done = subprocess.run(["make", f"MODE={mode}", f"BUILD={BUILD}", *arguments], env=env, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"mutate.py: the {mode} build fails without a mistake; `make MODE={mode} tests` says why")
    return done.stdout


class House:
    """A build: how its objects are compiled and its programs linked. Brings the objects up to date."""

    def __init__(self, mode: str, programs: Iterable[str], jobs: int) -> None:
        self.mode, self.out = mode, f"{BUILD}/{mode}"
        self.compilers: dict[str, list[str]] = {}
        self.linkers: dict[str, list[str]] = {}
        self.probe = f"{self.out}/tests/lib/probe.o"
        for line in make(mode, "-n", "-B", "V=1", *(f"{self.out}/{name}" for name in programs)).splitlines():
            words = shlex.split(line) if " -o " in line else []
            if "-c" in words:
                at = words.index("-c")
                self.compilers.setdefault(words[at + 1], [w for w in words[:at] if not re.match(r"-g$|-MM?[DP]$", w)])
            elif words:
                self.linkers[words[words.index("-o") + 1][len(self.out) + 1 :]] = words
        self.parts = sorted({w for words in self.linkers.values() for w in words if w.endswith((".o", ".a"))})
        make(mode, f"-j{jobs}", self.probe, *self.parts)

    def source(self, path: str) -> str:
        """The source of an object of this build."""
        return re.sub(r"^pic/", "", path[len(self.out) + 1 : -2]) + ".c"

    def compile(self, file: str, text: str, out: str) -> bytes | None:
        """Compiles a text in the place of a file; returns the object's bytes, None when it does not compile."""
        command = [*self.compilers[file], "-x", "c", "-c", "-", "-o", out]
        if subprocess.run(command, input=f'#line 1 "{file}"\n{text}'.encode(), capture_output=True).returncode != 0:
            return None
        with open(out, "rb") as stream:
            return stream.read()

    def link(self, program: str, out: str, instead: dict[str, str] | None = None, before: tuple[str, str] | None = None) -> bool:
        """Links a program with other parts `instead` of some, and an object `before` the archives: (file, path)."""
        words = [(instead or {}).get(w, w) for w in self.linkers[program]]
        words[words.index("-o") + 1] = out
        first = next(i for i, w in enumerate(words) if w.endswith(".a"))
        if before:  # Parts of kvctl are in no archive.
            words = [w for w in words[:first] if w != f"{self.out}/{before[0][:-2]}.o"] + [before[1]] + words[first:]
        words += [self.probe, "-Wl,--wrap=_cmocka_run_group_tests", "-Wl,-S", *LINKER]
        return subprocess.run(words, capture_output=True).returncode == 0


def failure(log: bytes, code: int | None) -> str | None:
    """What a log of cmocka or TAP and an exit code say against a test; None when nothing does."""
    if match := re.search(rb"\[  FAILED  \] ([a-z]\w*|\d+_\w+)|^not ok \d+ - (?!.*# SKIP)(.{1,60}).*\n", log, re.M):
        return (match.group(1) or match.group(2)).decode(errors="replace")
    if code is None:
        return None
    if match := re.search(rb"SUMMARY: \w+Sanitizer: (\S+)", log):
        return match.group(1).decode()
    if code:
        return signal.Signals(code - 128).name if 128 < code < 160 else f"exit {code}"
    plan = re.search(rb"^1\.\.(\d+)", log, re.M)
    whole = len(re.findall(rb"^ok \d", log, re.M)) >= int(plan.group(1)) if plan else b"[  PASSED  ]" in log
    return None if whole else "ended early"


def run(command: list[str], seconds: float, stop: Callable[[], bool], env: dict[str, str], on_disk: bool = False) -> str | None:
    """Runs a test up to its first failure; returns what failed, None when it passed or stop() said so."""
    tmp = "/var/tmp" if os.path.abspath(BUILD).startswith("/tmp/") or os.getcwd().startswith("/tmp/") else "/tmp"
    limits = ["prlimit", "--core=0", f"--fsize={BYTES_MAX}", *([] if "ASAN_OPTIONS" in env else [f"--data={BYTES_MAX}"])]
    end, pause, problem = time.monotonic() + seconds, 0.01, None
    with tempfile.TemporaryFile("a+b") as log, tempfile.TemporaryDirectory(dir=BUILD, ignore_cleanup_errors=True) as disk:
        mount = f"--bind {disk}" if on_disk else "-t tmpfs none"
        test = subprocess.Popen([*limits, *UNSHARE, "sh", "-c", INSIDE, "sh", mount, *command], env={**os.environ, "TMPDIR": tmp, **env},
                                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        while test.returncode is None and not problem and not stop():
            time.sleep(pause)
            pause = min(1.3 * pause, 0.2)
            code = test.poll()
            problem = failure(os.pread(log.fileno(), 1 << 22, 0), code)
            if code is None and not problem and time.monotonic() > end:
                problem = "time limit"
        test.kill()
        test.wait()
    return problem


def check_namespaces() -> None:
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode != 0:
        sys.exit("mutate.py: unshare cannot make the namespaces in which mistakes do no harm; run it as root")
