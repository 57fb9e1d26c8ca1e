"""tests/e2e/terminal.py KVCTL ENDPOINTS - control characters in data never reach a terminal.

Prints one "ok" or "not ok" line per row, for run_clients of lib.sh."""
import concurrent.futures
import contextlib
import json
import os
import pty
import re
import subprocess
import sys

KVCTL = [sys.argv[1], "--endpoints", sys.argv[2], "--timeout", "1m"]
# ESC, CSI as a C1 control, BEL, CR and DEL.
EVIL = "\x1b[1m\x9b2J\a\r\x7fmark"
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def piped(*words, stdin=b""):
    return subprocess.run([*KVCTL, *words], input=stdin, capture_output=True, check=False).stdout


def read_until_closed(master):
    out = b""
    with contextlib.suppress(OSError):  # EIO: the command has closed the terminal.
        while piece := os.read(master, 65536):
            out += piece
    return out


def shown(*words):
    """What the command writes to a terminal that is both its stdout and its stderr."""
    master, slave = pty.openpty()
    with subprocess.Popen([*KVCTL, *words], stdin=subprocess.DEVNULL, stdout=slave,
                          stderr=slave) as process:
        os.close(slave)
        out = read_until_closed(master)
    # A read that overlaps the command's exit can fail with EIO before the last output.
    out += read_until_closed(master)
    os.close(master)
    assert 0 <= process.returncode < 128, (process.returncode, out)
    return out.replace(b"\r\n", b"\n")


def stays_text(words):
    out = shown(*words).decode()
    out = re.sub(r"\r(?=\d+ keys)", "", out)  # kvctl's own progress line.
    assert "mark" in out and not CONTROL.search(out), out


def under(*holder):
    """Runs the rest of the words while kvctl holds a lock."""
    return (*holder, "--", *KVCTL)


def check_text(words):
    return lambda: stays_text(words)


def check_value(name, value, wanted):
    def check():
        piped("put", name, "-", stdin=value)
        assert shown("get", name) == wanted + b"\n", shown("get", name)[:200]
        assert piped("get", name) == value + b"\n"
        assert shown("get", "--raw", name) == value

    return check


def check_json():
    assert json.loads(shown("get", "-o", "json", EVIL))["value"] == EVIL
    assert "\x9b".encode() in piped("get", "-o", "json", EVIL)


def checks():
    for output in "simple", "json", "table":
        piped("put", "getset/" + output, EVIL)
        for name, words in {
            "get": ("get", EVIL),
            "getset": ("getset", "getset/" + output, "v"),
            "a failed cas": ("cas", EVIL, "other", "v"),
            "range": ("range", "", "!"),
            "txn": ("txn", "then", "get", EVIL),
            "export": ("export", EVIL),
            "cache": ("cache", "cache/" + output, "--ttl", "1h", "--", "echo", EVIL),
            "a hit of cache": ("cache", EVIL, "--ttl", "1h", "--", "false"),
            "follow": ("follow", "jobs", "--count", "1"),
            "a missing key": ("get", "missing" + EVIL),
            "an error of the server": ("incr", EVIL),
            "an unknown command": (EVIL,),
            "election": (*under("election", "e" + output, EVIL), "election", "e" + output),
            "lock info": (*under("election", "i" + output, EVIL), "lock", "info", "i" + output),
            "locks": (*under("lock", output + EVIL), "locks", output),
        }.items():
            yield f"{name} -o {output}", check_text((*words, "-o", output))
    for name, value, wanted in [
        ("lines and tabs", b"a\tb\nc\\d", b"a\tb\nc\\d"),
        ("UTF-8 longer than a buffer", "aé€😀".encode() * 9000, "aé€😀".encode() * 9000),
        ("C0 controls", b"\x1b\r\0" * 9000, rb"\x1b\x0d\x00" * 9000),
        ("DEL and C1", b"\x7f\xc2\x9b\xc2\xa0", rb"\u007f\u009b" + b"\xc2\xa0"),
        ("invalid UTF-8", b"\x9b\xf0\x9f\x98\x1b\xc0\x9b\xe2", rb"\x9b\xf0\x9f\x98\x1b\xc0\x9b\xe2"),
    ]:
        yield f"get of {name}; pipes and --raw are exact", check_value(name, value, wanted)
    yield "JSON on a terminal has the same value", check_json


def run(row):
    try:
        row[1]()
    except (AssertionError, ValueError) as error:
        return f"{error!r}\nnot ok {row[0]}"
    return f"ok {row[0]}"


piped("put", EVIL, EVIL)
piped("queue", "push", "jobs", EVIL)
with concurrent.futures.ThreadPoolExecutor(4) as pool:
    print("\n".join(pool.map(run, list(checks()))))
