#!/usr/bin/python3
"""tests/e2e/failover/run.py - runs the failover table; 262_failover.sh calls it.

    run.py check             the rows match kvctl's commands, the methods and libkv's operations
    run.py list [PATTERN]    prints the trials whose names match, or the sample
    run.py run [PATTERN]     runs them, and prints "ok" or "not ok" for each
"""
import collections
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import rows_backup
import rows_changes
import rows_commands
import rows_local
import rows_methods
from cluster import BIN, HEALTHY, SITUATIONS, Cluster, kill_all
from trial import OPS, ROWS, Needs, RightlyRefused, Row, Trial

MODULES_WITH_ROWS = rows_backup, rows_changes, rows_commands, rows_local, rows_methods
CLUSTERS_AT_ONCE = int(os.environ.get("CLUSTERS", 4))
TRIALS_AT_ONCE = 8  # In one cluster.

SAMPLE = "|".join([
    r"^two-cut: kvctl (put|range|count|txn|lock|locks|export|backup|ring|status|user add|node add)( \((?!follow)|$)",
    r"^two-cut: method (kv\.(put|range|count|txn)|lock\.\w+|sem.info|bf.add|user.set)\b",
    r"^one-cut: kvctl cluster set-heal$",
    r"^split: (kvctl (range|queue push)|method (lock.info|user.set))( \(|$)",
    r"^slow: (kvctl get|method kv.put)$",
])


# ---- completeness ----

def kvctl_help(*words: str) -> str:
    return subprocess.run([BIN / "kvctl", "help", *words], capture_output=True, check=True, text=True).stdout


def commands() -> set[str]:
    """As in kvctl's completion, the lowercase words of a usage line are subcommands."""
    names = set()
    for name in re.findall(r"^  ([a-z][a-z-]*)  ", kvctl_help().split("\noptions")[0], re.M):
        usage = kvctl_help(name).splitlines()[0].split(f" {name}", 1)[1].strip()
        names |= {f"{name} {word}" for word in re.split(r"[][ |]", usage) if re.fullmatch("[a-z][a-z-]*", word)}
        if not all(form[:1].islower() for form in usage.split(" | ")):
            names.add(name)
    return names


def methods() -> dict[str, str]:
    """Returns the column `needs` by method."""
    table = Path("rpc/tables.h").read_text().split("#define RPC_METHOD_MAP(X)")[1].replace("\\\n", "")
    rows = [[column.strip() for column in row.split(",")] for row in re.split(r"\bX\(", table)[1:]]
    return {row[1].strip('"'): row[7] for row in rows}


def gaps(rows: list[Row]) -> list[str]:
    needs = methods()
    pairs = {
        "kvctl ": (commands(), {row.name for row in rows if row.kind == "kvctl"}),
        "method ": (set(needs), {row.name for row in rows if row.kind == "method"}),
        "KV_OP_": (set(OPS), {row.op for row in rows if row.op}),
        "the node-only method ": ({name for name in needs if needs[name] == "NODE"},
                                  {row.name for row in rows if row.needs == Needs.PEER and not row.body}),
    }
    found = [f"{row} gives no reason" for row in rows if row.needs in (Needs.NOTHING, Needs.PEER) and not row.reason]
    for kind, (existing, covered) in pairs.items():
        found += [f"{kind}{name} has no row" for name in sorted(existing - covered)]
        found += [f"{kind}{name} has a row, but does not exist" for name in sorted(covered - existing)]
    return found


def check() -> list[str]:
    """Also checks itself, with a table that lacks two rows and has a surplus one."""
    damaged = [row for row in ROWS if row.name not in ("user cut", "kv.incr")] + [Row("kvctl", "nap", Needs.NODE, None)]
    found = gaps(ROWS)
    if len(set(gaps(damaged)) - set(found)) != 4:
        found.append("the check misses the gaps of a damaged table")
    return found


# ---- trials ----

def selected(pattern: str) -> list[tuple[str, Row]]:
    trials = [(situation, row) for row in ROWS if row.body
              for situation in ([HEALTHY] if row.needs in (Needs.NOTHING, Needs.PEER) else SITUATIONS)]
    return [(situation, row) for situation, row in trials if re.search(pattern, f"{situation}: {row}")]


counts: collections.Counter[tuple[str, bool]] = collections.Counter()
printing, admission = threading.Lock(), threading.Lock()


def report(situation: str, row: Row, is_ok: bool, remark: str = "", details: str = "") -> None:
    with printing:
        counts[situation, is_ok] += 1
        for line in filter(None, details.splitlines()):
            print(f"  {line[:500]}")
        print(f"{'ok' if is_ok else 'not ok'} {situation}: {row}{remark}", flush=True)


def await_cpu(seconds_max: float) -> None:
    """Most trials only wait, so many run at once. This staggers their starts while the CPUs are busy."""
    with admission:
        deadline = time.monotonic() + seconds_max
        while time.monotonic() < deadline:
            time.sleep(0.02)
            runnable = int(Path("/proc/loadavg").read_text().split()[3].split("/")[0])
            if runnable <= 2 * len(os.sched_getaffinity(0)):
                break


def run_body(trial: Trial) -> None:
    assert trial.row.body
    if trial.row.needs != Needs.NOTHING:
        return trial.row.body(trial)
    with socket.create_server(("127.0.0.1", 0)) as trap:
        trial.endpoints = f"127.0.0.1:{trap.getsockname()[1]}"
        trial.row.body(trial)
        trap.setblocking(False)
        try:
            trap.accept()
        except BlockingIOError:
            return
    raise AssertionError("the command has connected to its endpoint")


def run_trial(row: Row, cluster: Cluster) -> None:
    if not row.is_alone:
        await_cpu(0.2)
    trial, remark = Trial(row, cluster), ""
    try:
        with trial.cleanups:
            try:
                run_body(trial)
            except RightlyRefused:
                remark = "rightly refused, "
        trial.check_delay()
    except Exception as error:
        places = [frame for frame in traceback.extract_tb(error.__traceback__) if "/rows_" in frame.filename]
        place = f"{Path(places[-1].filename).name}:{places[-1].lineno}: " if places else ""
        details = [f"endpoints: nodes {trial.order}, of which {trial.serving} serve", *trial.transcript,
                   f"{place}{type(error).__name__}: {error}"]
        report(cluster.situation, row, False, details="\n".join(details))
    else:
        report(cluster.situation, row, True, f" [{remark}{trial.seconds:.1f} s]")


def run_cluster(situation: str, rows: list[Row]) -> None:
    await_cpu(1)
    cluster = Cluster(situation)
    try:
        cluster.start(rows[0].prepare)
    except Exception:
        logs = [line for log in sorted(cluster.dir.glob("n*.log")) for line in log.read_text().splitlines()[-3:]]
        report(situation, rows[0], False, details="\n".join([traceback.format_exc(), *logs]))
        for row in rows[1:]:
            report(situation, row, False, details="the cluster did not start")
    else:
        with ThreadPoolExecutor(TRIALS_AT_ONCE) as pool:
            list(pool.map(lambda row: run_trial(row, cluster), rows))
    finally:
        cluster.close()


def run(trials: list[tuple[str, Row]]) -> bool:
    shared = collections.defaultdict(list)
    for situation, row in trials:
        if not row.is_alone:
            shared[situation].append(row)
    plans = [*shared.items(), *[(situation, [row]) for situation, row in trials if row.is_alone]]
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        list(pool.map(lambda plan: run_cluster(*plan), plans))
    for situation in *SITUATIONS, HEALTHY:
        print(f"{situation}: {counts[situation, True]} passed, {counts[situation, False]} failed")
    return all(is_ok for _, is_ok in +counts)


def interrupt(*_: object) -> None:
    kill_all()
    os._exit(143)


def main(verb: str = "", pattern: str = "") -> int:
    for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
        signal.signal(number, interrupt)
    trials = selected(pattern or SAMPLE)
    if verb == "check":
        found = check()
        print(*found, sep="\n")
        return bool(found)
    if verb == "list":
        print(*(f"{situation}: {row}" for situation, row in trials), sep="\n")
        return not trials
    if verb == "run":
        try:
            return not run(trials)
        finally:
            kill_all()
    sys.exit(__doc__)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
