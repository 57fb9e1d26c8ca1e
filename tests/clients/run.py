#!/usr/bin/python3
"""tests/clients/run.py - runs scenarios with several clients at once, and prints TAP lines.

    run.py [--table PAGE [--sample] [--rows PATTERN] [--dns]] FILE NAME=DRIVER...

A driver reads commands from stdin and prints one line for each. The lines of FILE are:

    = SENTENCE          begins a scenario
    COMMAND -> ANSWER   each driver must give this answer; without an arrow, "ok"
    COMMAND ~> ANSWER   the command is repeated until the driver gives it
    ! SHELL             runs once, and must succeed

@ stands for a key prefix of the driver's own, "NAME/". $X is an environment variable.

With --table, the scenarios must be the rows of the table of client behavior in PAGE. Each
pair of a row and a client gets a new driver, its own prefix, and its own proxy to the nodes in
$NODE_PORTS. The pairs run concurrently. These lines are then also possible:

    % COMMAND           a method of lossy_proxy.Proxy, with or without an arrow
    ! SHELL ~> ok       is repeated until it succeeds
    N* LINE ;; LINE     runs these lines N times
    NAME: LINE          for this client only; -NAME: for the others
    limit SECONDS       the driver must answer each later command within this time
    long: LINE          not with --sample
    long                as the first line: the whole row is not run with --sample

$A, $B and $C are the proxy's links, $ALL lists them, $BALANCER is its load balancer, and $PORT
their port. After `% nodes` with as many ports, $FIVE and $SIX list five and six links.
$DIR is an empty directory, $PID the driver, and $LOG its standard error.
$LONG has 600 characters.

--sample runs each row with one of the clients. --dns serves names on 127.0.0.1:53; without it,
rows with names are skipped.
"""
import argparse
import os
import re
import resource
import select
import socket
import string
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).parent.parent / "e2e"))
import lossy_proxy

HANG_SECONDS = 120
PAIRS_AT_ONCE = 12


class Driver:
    def __init__(self, name, command, prefix, proxy=None, log=None):
        self.name, self.prefix, self.proxy = name, prefix, proxy
        self.process = subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)
        self.env = {**os.environ, "PID": str(self.process.pid)}
        self.limit = HANG_SECONDS

    def answer(self, command):
        """Returns "" if the driver has exited or exceeds its limit."""
        if command.startswith("!"):
            shell = subprocess.run(command[1:], shell=True, capture_output=True, text=True)
            return "ok" if shell.returncode == 0 else f"status {shell.returncode}: {shell.stdout}{shell.stderr}"
        if command.startswith("%"):
            method, *arguments = command[1:].split()
            return getattr(self.proxy, method)(*arguments) or "ok"
        if command.startswith("limit "):
            self.limit = float(command.split()[1])
            return "ok"
        try:
            self.process.stdin.write(f"{command}\n".encode())
        except BrokenPipeError:
            return ""
        poll = select.poll()
        poll.register(self.process.stdout, select.POLLIN)
        if not poll.poll(self.limit * 1000):
            self.process.kill()
            return ""
        return self.process.stdout.readline().decode().rstrip("\n")

    def run(self, *lines):
        """Returns the description of the first failure, or None."""
        return next(filter(None, map(self.run_line, lines)), None)

    def run_line(self, line):
        if only := re.fullmatch(r"(-?)(\w+): (.*)", line):
            return self.run(only[3]) if (only[2] == self.name) != bool(only[1]) else None
        if loop := re.fullmatch(r"(\d+)\* (.*)", line):
            return self.run(*loop[2].split(" ;; ") * int(loop[1]))
        # The @ of a URL's login follows other characters.
        line = string.Template(re.sub(r'(?<![^ {/"])@', self.prefix, line)).safe_substitute(self.env)
        command, arrow, want = (*re.split(" ([-~]>) ", line), "->", "ok")[:3]
        deadline = time.monotonic() + HANG_SECONDS
        while (got := self.answer(command)) != want:
            if arrow == "->" or not got or got.startswith("error") or time.monotonic() > deadline:
                return f"{self.name}: {command}: got {got!r}, want {want!r}"
            time.sleep(0.1)
        return None


def run_in_step(scenarios, commands):
    drivers = [Driver(name, command, f"{name}/") for name, command in commands.items()]
    with ThreadPoolExecutor() as pool:
        for sentence, lines in scenarios.items():
            failed = set()
            for line in lines:
                failures = ([drivers[0].run(line)] * len(drivers) if line.startswith("!")
                            else pool.map(Driver.run, drivers, [line] * len(drivers)))
                for name, failure in zip(commands, failures):
                    if failure:
                        print(failure)
                        failed.add(name)
            for name in commands:
                print("not ok" if name in failed else "ok", f"{name}: {sentence}", flush=True)
    for driver in drivers:
        driver.process.stdin.close()
        driver.process.wait()


def run_pair(lines, name, command, prefix):
    proxy = lossy_proxy.Proxy()
    proxy.open(os.environ["NODE_PORTS"].split())
    links = [f"{host}:{proxy.port}" for host in proxy.HOSTS]
    with tempfile.TemporaryDirectory() as directory, tempfile.NamedTemporaryFile() as log:
        driver = Driver(name, command, prefix, proxy, log)
        driver.env.update(zip("ABC", links), ALL=",".join(links[:3]), FIVE=",".join(links[:5]), SIX=",".join(links),
                          BALANCER=f"{proxy.BALANCER}:{proxy.port}",
                          PORT=str(proxy.port), DIR=directory, LOG=log.name, LONG="x" * 600)
        try:
            failure = driver.run(*lines)
            if not failure and any(proxy.planned.values()):
                failure = f"{name}: some faults never occurred: {proxy.planned}"
            return failure and "\n  ".join([failure, *Path(log.name).read_text().splitlines()[-5:]])
        finally:
            driver.process.kill()
            driver.process.wait()
            proxy.close()


def read_table(page):
    """Returns (name, text) for each row."""
    section = Path(page).read_text().split("\n## Client behavior\n")[1].split("\n## ")[0]
    rows = [line for line in section.splitlines() if line.lstrip().startswith("|")][2:]
    return [(row.split("|")[1].strip(" †"), row) for row in rows]


def lines_of_tier(lines, is_sample):
    if not is_sample:
        return [line.removeprefix("long: ") for line in lines if line != "long"]
    return [] if lines[0] == "long" else [line for line in lines if not line.startswith("long: ")]


def run_table(scenarios, commands, options):
    rows = read_table(options.table)
    if [row for row, _ in rows] != [row for row, lines in scenarios.items() if lines]:
        sys.exit(f"not ok the rows of {options.table} and the scenarios differ: {set(dict(rows)) ^ set(scenarios) or 'in order'}")
    if options.dns:
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(("127.0.0.1", 53))
        lossy_proxy.spawn(lossy_proxy.serve_names, server)
    cells = {row: {name: "n/a" if name == "libkv" and "†" in text else "-" for name in commands} for row, text in rows}
    runs = {}
    with ThreadPoolExecutor(PAIRS_AT_ONCE) as pool:
        for number, (row, lines) in enumerate(scenarios.items()):
            names = [name for name in commands if cells[row][name] == "-"]
            lines = lines_of_tier(lines, options.sample)
            if not lines or not re.search(options.rows, row) or (not options.dns and ".test:" in "".join(lines)):
                names = []
            elif options.sample and names:
                names = [names[number % len(names)]]
            # All proxies share this process, so several bursts would delay other scenarios past their deadlines.
            runs_alone = len(names) > 1 and re.search("start burst|flood", "".join(lines))
            if runs_alone:
                wait([future for futures in runs.values() for future in futures.values()])
            runs[row] = {name: pool.submit(run_pair, lines, name, commands[name], f"{name}/{number}/") for name in names}
            if runs_alone:
                wait(runs[row].values())
        for row, futures in runs.items():
            for name, future in futures.items():
                if failure := future.result():
                    print(failure)
                cells[row][name] = "FAIL" if failure else "pass"
            print("not ok" if "FAIL" in cells[row].values() else "ok", row,
                  f"({', '.join(futures)})" if futures else "# SKIP not selected, or needs namespaces", flush=True)
    for row, results in [("", commands), *((row, cells[row].values()) for row in cells)]:
        print(f"{row:{max(map(len, cells))}}", *(f"{result:>6}" for result in results))


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    parser = argparse.ArgumentParser(usage=__doc__.replace("%", "%%"))
    parser.add_argument("--table")
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("--rows", default="")
    parser.add_argument("--dns", action="store_true")
    parser.add_argument("file")
    parser.add_argument("drivers", nargs="+")
    options = parser.parse_args()
    blocks = [block.strip().splitlines() for block in Path(options.file).read_text().split("\n= ")[1:]]
    scenarios = {sentence: [line for line in lines if not line.startswith("#")] for sentence, *lines in blocks}
    commands = dict(word.split("=", 1) for word in options.drivers)
    if options.table:
        run_table(scenarios, commands, options)
    else:
        run_in_step(scenarios, commands)


main()
