"""tests/e2e/hints.py - follows the hints of kvctl and kvd.

hints.py BIN DIRECTORY ENDPOINT. Options are tried with a few commands, or with all if
KV_TEST_LONG=1.
"""
import functools
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

BIN, HOME, ENDPOINT = Path(sys.argv[1]).absolute(), sys.argv[2], sys.argv[3]
SOURCE = Path("client/kvctl/hints.c").read_text(encoding="utf-8")
REJECTED = re.compile("unknown (option|command)|has no (option|subcommand)|takes no value")


def kvctl(words, endpoint="no-port"):
    return subprocess.run([BIN / "kvctl", *words], cwd=HOME, stdin=subprocess.DEVNULL,
                          env={"HOME": HOME, "KVCTL_ENDPOINTS": endpoint},
                          capture_output=True, text=True, timeout=120, check=False)


COMMANDS = re.findall(r"^  ([a-z]+)  ", kvctl(["help"]).stdout, re.MULTILINE)
SUBCOMMANDS = re.search(r'with_subcommands\[\] =\s*"(.*)"', SOURCE)[1].split()


@functools.cache
def rejection(*words):
    """Returns kvctl's complaint about a command or an option, or None."""
    # An invalid timeout stops a command after parsing. Subcommands are parsed later.
    stop = [] if words[0] in [*SUBCOMMANDS, "help"] else ["--timeout", "0"]
    said = kvctl([*stop, *words]).stderr
    return f"kvctl {shlex.join(words)}: {said}" if REJECTED.search(said) else None


def names(table):
    rows = SOURCE.split(f"{table}[] = {{")[1].split("};")[0]
    return " ".join(re.findall(r'\{" ([^"]*)"', rows)).split()


def follow(words):
    said = kvctl(["--timeout", "0", *words]).stderr
    hint = re.search(r"(?:use|did you mean|see): ([^(\n]*)", said)
    if hint is None:
        return None if not REJECTED.search(said) else f"no hint: {said}"
    new = shlex.split(re.sub(r"[][]|\|\S*", "", hint[1]))
    return rejection(*new[1:]) if new[0] == "kvctl" else rejection(words[0], *new)


def option_hints():
    commands = COMMANDS if os.getenv("KV_TEST_LONG") == "1" else ["get", "node"]
    for command in commands:
        for name in [*names("option_others"), "tll", "rwa", "prefx", "keys-only", "wiat"]:
            yield follow([command, f"--{name}"])
        yield follow([command, "-w", "json"])


def message_hints():
    """Finds the command lines in all string literals of the two programs."""
    code = "".join(path.read_text(encoding="utf-8") for top in ("client/kvctl", "rpc", "server")
                   for path in Path(top).rglob("*.[ch]"))
    texts = "".join(re.findall('".*"', re.sub(r'"\s*\n\s*"', "", code)))
    for line in sorted(set(re.findall(": kvctl ([a-z][-a-zA-Z0-9%/ ]*)", texts))):
        words = re.split(" (?:or|and|on|with) ", line)[0].split()
        if not re.search("%|COMMAND", " ".join(words[:2])):  # Known only at run time.
            yield rejection(*[re.sub("%[a-z]+", "1", word) for word in words])


def prefix_hints():
    for key in "a b/1", "a b/2", "other":
        assert kvctl(["--timeout", "1m", "put", key, "v"], ENDPOINT).returncode == 0
    for line in ["get P --prefix", "get --prefix P", "get --recurse P", "get -recurse P",
                 "get P --prefix --keys-only", "range P --prefix", "--recurse get P"]:
        said = kvctl([word.replace("P", "a b/") for word in line.split()], ENDPOINT).stderr
        hint = shlex.split(said.partition("use: kvctl ")[2])
        listed = kvctl(["--timeout", "1m", *hint]).stdout.replace("\tv", "")
        yield None if listed == "a b/1\na b/2\n" else f"{line}: {said}"


def paste(line):
    """Runs a line in a shell whose default cluster is another one."""
    return subprocess.run(["bash", "-c", line], cwd=HOME, stdin=subprocess.DEVNULL,
                          env={"HOME": HOME, "PATH": f"{BIN}:{os.environ['PATH']}",
                               "KVCTL_ENDPOINTS": "no-port"},
                          capture_output=True, text=True, timeout=120, check=False)


def pasted_hints():
    """A hint deletes exactly its prefix in the chosen cluster, unless it was restricted."""
    patient = ["--timeout", "1m"]
    for prefix in "it's $HOME; *", "-a\\b\n\x1b\udcff'", "kvctl del x":
        assert kvctl([*patient, "put", "--", f"{prefix}/1", "v"], ENDPOINT).returncode == 0
        typed = ["del", "--recurse", "--", prefix]
        for options, endpoint, left in [(["--dry-run"], ENDPOINT, "1"),
                                        (["--fence", "no token"], ENDPOINT, "1"),
                                        ([], ENDPOINT, "0"),
                                        (["--endpoints", ENDPOINT], "no-port", "0")]:
            said = kvctl([*patient, *options, *typed], endpoint).stderr
            pasted = paste(said.partition("; use: ")[2])
            count = kvctl([*patient, "count", f"--prefix={prefix}"], ENDPOINT).stdout.strip()
            is_right = count == left and (pasted.returncode == 0) == (left == "0")
            yield None if is_right else f"{said}: {pasted.stderr}"
            assert kvctl([*patient, "put", "--", f"{prefix}/1", "v"], ENDPOINT).returncode == 0


def report(sentence, results, least):
    results = list(results)
    failures = [result for result in results if result is not None]
    print("not ok" if failures or len(results) < least else "ok", len(results), sentence)
    for failure in failures:
        print("#", failure.strip())


report("hints for other stores' commands", (follow([n]) for n in names("command_others")), 100)
report("hints for wrong options", option_hints(), 80)
report("commands in messages", message_hints(), 80)
report("ways to list a prefix lead to its keys", prefix_hints(), 7)
report("pasted hints keep the cluster, the fence and the dry run", pasted_hints(), 12)
