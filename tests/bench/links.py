"""tests/bench/links.py - selects the rows of links.sh, and runs each in its own namespaces."""

import concurrent.futures
import fnmatch
import os
import re
import shutil
import subprocess
import sys
from typing import NamedTuple

from links_load import KINDS

FAULTS = """cut-node cut-link
    loss-5-link loss-20-link loss-50-link loss-20-oneway loss-5-node loss-20-node loss-50-node
    mtu-1400-oneway mtu-1400-out mtu-1400-in narrow-1-link narrow-1-node delay-800-link delay-800-node
    catchup-2-node catchup-10-node""".split()
HARMLESS = """overload-10-all hotkey-10-all regions-150-all regions-300-node pauses-400-node
    overload-all starved-node snapshot-100-all snapshot-100-node""".split()
NAME = re.compile(r"(?:(cut|overload|starved|idle)|(loss|mtu|narrow|delay|catchup|flap|overload|hotkey|regions|pauses|snapshot)"
                  r"-([1-9][0-9]*))-(oneway|link|out|in|node|all)")


class Row(NamedTuple):
    """FAULT-AMOUNT-PLACE, as README.md describes it."""

    name: str
    fault: str
    amount: int
    place: str

    @staticmethod
    def parse(name: str) -> "Row":
        match = NAME.fullmatch(name)
        if not match:
            raise ValueError(f"ROWS: {name} is unknown; see tests/bench/README.md#slow-and-lossy-links")
        return Row(name, match[1] or match[2], int(match[3] or 0), match[4])

    @property
    def is_harmless(self) -> bool:
        return self.fault in ("overload", "hotkey", "regions", "pauses", "starved", "snapshot")

    @property
    def restarts(self) -> bool:
        return self.fault in ("catchup", "snapshot")

    @property
    def saturates(self) -> bool:
        return self.fault in ("overload", "hotkey")

    @property
    def moves_leaders(self) -> bool:
        """A node that misses its heartbeats loses its groups. With spread leaders, one that has restarted gets them back."""
        return self.fault in ("pauses", "starved", "snapshot")

    @property
    def needs_the_machine(self) -> bool:
        return self.fault in ("starved", "snapshot", "idle") or self.name == "overload-all"


def select(words: list[str]) -> list[Row]:
    groups = {"all": FAULTS + HARMLESS, "faults": FAULTS, "harmless": HARMLESS}
    names = [name for word in words for name in groups.get(word) or fnmatch.filter(groups["all"], word) or [word]]
    return [Row.parse(name) for name in dict.fromkeys(names)]


def run(row: Row) -> tuple[int, str]:
    logs = f"{os.environ['LOGS']}/{row.name}"
    shutil.rmtree(logs, ignore_errors=True)
    os.makedirs(logs)
    # The parent-death signals end the row's processes however this process ends.
    command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--mount-proc", "--kill-child",
               sys.executable, "-B", f"{os.path.dirname(__file__)}/links_row.py", row.name, logs]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    if not done.stdout:
        return 2, f"| {row.name} | no result |\n"
    return done.returncode, done.stdout


def main() -> int:
    is_etcd = os.environ.get("SYSTEM") == "etcd"
    try:
        rows = select(os.environ.get("ROWS", "").split() or ["faults" if is_etcd else "all"])
        if is_etcd and any(row.is_harmless for row in rows):
            raise ValueError("ROWS: the harmless rows are for kvd only; use ROWS=faults")
    except ValueError as error:
        print(f"links: {error}", file=sys.stderr)
        return 2
    columns = ["Row", *(f"Late: {kind}, %" for kind in KINDS), "Locks lost", "Last late request, s", "Leader changes",
               "Tunnels", "Impairments", "Verdict"]
    print("| " + " | ".join(columns) + " |\n" + "|---" * len(columns) + "|", flush=True)
    worst = 0
    for is_alone, jobs in (False, int(os.environ.get("AT_ONCE", 4))), (True, 1):
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            for status, line in pool.map(run, [row for row in rows if row.needs_the_machine == is_alone]):
                print(line, end="", flush=True)
                worst = max(worst, status)
    return worst


if __name__ == "__main__":
    sys.exit(main())
