#!/usr/bin/python3
"""tests/clients/run.py - runs scenarios with both clients at once, and prints TAP lines.

    run.py FILE NAME=DRIVER...

A driver reads commands from stdin and prints one line for each. The lines of FILE are:

    = SENTENCE          begins a scenario
    COMMAND -> ANSWER   each driver must give this answer
    COMMAND ~> ANSWER   the command is repeated until the driver gives it
    ! SHELL             runs once, and must succeed

@ stands for "NAME/", so that the drivers use different keys. $X is an environment variable.
"""
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

HANG_SECONDS = 120


def ask(name, line):
    command, arrow, want = re.split(" ([-~]>) ", os.path.expandvars(line).replace("@", "\0"))
    # The @ of a URL's login follows other characters.
    command, want = (re.sub(r"(?<![^ {/])\0", f"{name}/", text).replace("\0", "@") for text in (command, want))
    deadline = time.monotonic() + HANG_SECONDS
    while True:
        print(command, file=drivers[name].stdin, flush=True)
        got = drivers[name].stdout.readline().rstrip("\n")
        if got == want:
            return
        if arrow == "->" or not got or time.monotonic() > deadline:
            print(f"{name}: {command}: got {got!r}, want {want!r}")
            failed.add(name)
            return
        time.sleep(0.05)


drivers = {
    name: subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    for name, command in (word.split("=", 1) for word in sys.argv[2:])
}
with open(sys.argv[1]) as file, ThreadPoolExecutor() as pool:
    for scenario in file.read().split("\n= ")[1:]:
        sentence, *lines = scenario.strip().splitlines()
        failed = set()
        for line in lines:
            if not line.startswith("!"):
                list(pool.map(ask, drivers, [line] * len(drivers)))
            elif (shell := subprocess.run(line[1:], shell=True, capture_output=True, text=True)).returncode != 0:
                print(line, shell.stdout, shell.stderr)
                failed.update(drivers)
        for name in drivers:
            print("not ok" if name in failed else "ok", f"{name}: {sentence}", flush=True)
for driver in drivers.values():
    driver.stdin.close()
    driver.wait()
