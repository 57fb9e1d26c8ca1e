#!/usr/bin/python3
"""tests/clients/defaults/table.py - runs table.txt through all interfaces, and prints a TAP line for each row.

    table.py TABLE TABLES_H PORT

A cell is a row in one situation, with one kind of lock, through one interface. It has its own keys and locks, which
MessagePack-RPC creates and reads back. The node at PORT has two groups, and the clocks of shift_clocks.c.
"""
import itertools
import os
import re
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from holders import SITUATIONS_OF_LOCKS, SLOW_SITUATIONS, Holder
from interfaces import BARE_PROTOCOLS, HANG_SECONDS, HOUR_MS, INTERFACES, Call, methods_sent

import lossy_proxy
import rpc

SUPERSEDED = ("lost-lock", "old-variable")
RERUN_SECONDS = 23 * 3600
SLOW_CELLS_AT_ONCE = 24
RUN = f"run{time.time_ns()}/"  # Begins all keys and locks. The latest cell sorts last, so no range reaches another.
LITERALS = {"nil": None, "empty": "", "false": False, "0": 0}


@dataclass
class Difference:
    interfaces: list
    situations: list
    outcome: str
    keys: str
    reason: str
    confirmed: set = field(default_factory=set)  # The interfaces that do differ.


@dataclass
class Row:
    situations: list
    kinds: list
    before: str
    operation: str
    outcome: str
    after: str
    differences: list
    failures: list = field(default_factory=list)

    def common(self, situation):
        return ("fenced", self.before) if situation in SUPERSEDED else (self.outcome, self.after)

    def expected(self, interface, situation, kind):
        """Returns the outcome and the keys, and the differences that apply."""
        differences = [d for d in self.differences if interface in d.interfaces and
                       {situation, f"{kind}s"}.intersection(d.situations or self.situations)]
        is_fenced = situation in SUPERSEDED and not any(d.outcome == "unfenced" for d in differences)
        result = self.common(situation if is_fenced else "plain")
        for d in differences:
            if d.outcome == "absent":
                return ("absent", self.before), [d]
            if d.outcome != "unfenced" and (d.situations or not is_fenced):
                result = d.outcome, self.before if d.keys == "same" else d.keys
        if situation == "lock" and any(d.outcome == "unfenced" for d in differences):
            result = f"{result[0]}, unfenced", result[1]
        return result, differences


def read_table(path):
    """Returns the rows, all differences, and the methods without a row."""
    rows, differences, exempt = [], [], set()
    for line in Path(path).read_text().splitlines():
        columns = [column.strip() for column in line.split("|")]
        if not line or line.startswith("#"):
            continue
        if line.startswith("= "):
            situations, kinds, of_section = columns[1].split(), "".join(columns[2:]).split() or ["lock"], []
            latest = of_section
        elif line.startswith("- "):
            exempt.update(columns[0].split()[1:])
            assert columns[1], f"a reason is missing: {line}"
        elif re.match(r"  \w", line):
            interfaces, _, only_in = columns[0].partition(" in ")
            differences.append(Difference(interfaces.split(), only_in.split(), *columns[1:]))
            latest.append(differences[-1])
            assert differences[-1].reason, f"a reason is missing: {line}"
        else:
            before, operation, outcome, after = columns
            rows.append(Row(situations, kinds, before, operation, outcome, before if after == "same" else after,
                            list(of_section)))
            latest = rows[-1].differences
    return rows, differences, exempt


def methods_on_keys(path):
    """Returns the methods that clients may call and that read or write keys."""
    text = Path(path).read_text().replace("\\\n", " ").split("#define RPC_METHOD_MAP")[1]
    rows = [[column.strip() for column in row.split(",")] for row in text.split(" X(")[1:]]
    return {name.strip('"') for _, name, _, _, claims, _, _, needs, *_ in rows
            if (claims not in ("NONE", "LOCK") and needs != "NODE") or needs in ("WATCH", "HISTORY")}


def shortened(text):
    return re.sub("x{100,}", lambda match: f"{len(match[0])}x", text)


class Node:
    """The path that prepares and observes all cells."""

    def __init__(self, port):
        self.port, self.of_thread = port, threading.local()
        tags = {self.call("kv.get", f"{{{tag}}}")["at"][0]: tag for tag in "abcdefghijklmnop"}
        self.near, self.far = [f"{{{tag}}}" for tag in tags.values()]
        self.near_group = next(iter(tags))
        self.lease = self.acquire(f"{RUN}{self.near}lease", "observer")
        current, old = [self.acquire(RUN + self.far + name, "holder") for name in ("current", "old")]
        self.supersede(old[0])
        self.variables = {"variable": "{}:{}".format(*current), "old-variable": "{}:{}".format(*old)}

    def call(self, method, *params):
        if not hasattr(self.of_thread, "connection"):
            self.of_thread.connection = rpc.Conn(self.port)
        return rpc.text(self.of_thread.connection.call(method, *params))

    def acquire(self, name, owner):
        reply = self.call("lock.acquire", name, {"owner": owner, "ttl_ms": 48 * HOUR_MS})
        assert reply["acquired"], reply
        return [name, reply["token"]]

    def holder(self, name):
        return next(iter(self.call("lock.info", name)["holders"]), None)

    def release(self, name):
        self.call("lock.release", name, self.holder(name)["token"])

    def show(self, fence):
        """Shows a token to both groups."""
        self.call("kv.count", None, None, {"prefix": "none", "fence": fence})

    def supersede(self, name):
        """Passes a lock to a successor, which reads in both groups. The former holder is not told."""
        self.release(name)
        self.show(self.acquire(name, "successor"))

    def key(self, prefix, name):
        return prefix if name == "*" else prefix + (self.far if name == "z" else self.near) + name

    def create(self, prefix, keys):
        for name, value, lifetime in re.findall(r"(\w+)=([\w:]+)/?(\w*)", keys):
            if value.startswith("filter:"):
                self.call("bf.add", self.key(prefix, name), value.removeprefix("filter:"))
                continue
            options = {"": {}, "1h": {"ttl_ms": HOUR_MS}, "lease": {"lease": self.lease}}[lifetime]
            self.call("kv.put", self.key(prefix, name), "x" * int(value[:-1]) if value.endswith("x") else value, options)

    def observe(self, prefix):
        keys = []
        for key, value, _, *lifetime in self.call("kv.range", None, None, {"prefix": prefix, "leased": True})["items"]:
            if not value.isalnum():
                value = "filter:" + ("5" if self.call("bf.exists", key, "5")["found"] else "")
            suffix = "" if not lifetime else "/lease" if len(lifetime) == 2 else f"/{round(lifetime[0] / HOUR_MS)}h"
            keys.append(f"{re.sub('[0-9a-f]{18}', '#', key.split('}')[1])}={shortened(value)}{suffix}")
        return " ".join(sorted(keys))

    def let_time_pass(self):
        """Returns when a key with a TTL of almost that time has expired in each group, and the node takes writes."""
        for tag in (self.near, self.far):
            self.call("kv.put", f"clock/{tag}", "5", {"ttl_ms": (RERUN_SECONDS - 60) * 1000})
        with open(os.environ["KV_SHIFT_FILE"], "w") as file:
            file.truncate(RERUN_SECONDS)
        deadline = time.monotonic() + HANG_SECONDS
        while self.observe("clock/"):
            assert time.monotonic() < deadline, "the node's time has not advanced"
            time.sleep(0.05)


class Cell:
    numbers = itertools.count()

    def __init__(self, node, row, situation, kind, interface):
        self.node, self.row, self.situation, self.kind, self.interface = node, row, situation, kind, interface
        self.prefix = f"{RUN}{next(self.numbers):05}/"
        node.create(self.prefix, row.before)

    def word(self, text):
        return self.node.key(self.prefix, text) if re.fullmatch(r"[a-z*]", text) else LITERALS.get(text, text)

    def call(self):
        operation, name, value = re.fullmatch(r"(.*?)(?: (\w+)=(\w+))?", self.row.operation).groups()
        verb, _, arguments = operation.partition(" ")
        if verb == "txn":
            words = [[*map(self.word, step.split()), "-"][:3] for step in arguments.split(",")]
        else:
            words = [self.word(text) for text in arguments.split()]
        call = Call(f"127.0.0.1:{self.node.port}", verb, words, {name: LITERALS.get(value, value)} if name else {})
        call.variable = self.node.variables.get(self.situation, "")
        call.loses_response = self.situation == "lost-response"
        if self.situation == "rerun":
            call.options["idem"] = self.prefix
        return call

    def perform(self, lossy):
        call = self.call()
        uses_proxy = call.loses_response and self.interface not in BARE_PROTOCOLS
        if uses_proxy:
            call.endpoints = "{}:{}".format(*lossy.listener.getsockname())
            lossy.proxy.lost_count = 0
        if self.situation in SITUATIONS_OF_LOCKS:
            return Holder(self.node, self.prefix, self.kind, self.interface, call).perform(self.situation)
        outcome = shortened(INTERFACES[self.interface](call))
        if uses_proxy and outcome != "absent" and lossy.proxy.lost_count == 0:
            return f"{outcome}, but no response was lost"
        return outcome

    def judge(self, outcome):
        got = outcome, self.node.observe(self.prefix)
        want, differences = self.row.expected(self.interface, self.situation, self.kind)
        common = self.row.common(self.situation)
        if got != common:
            for difference in differences:
                difference.confirmed.add(self.interface)
        if got == want:
            return "common" if got == common else "absent" if outcome == "absent" else "explained"
        verdict = "a reason without a difference" if got == common else "a difference without a reason"
        where = self.situation if self.kind == "lock" else f"{self.situation}, {self.kind}"
        self.row.failures.append(f"{self.interface}, {where}: {verdict}: got {' | '.join(got)}; want {' | '.join(want)}")
        return "wrong"


class Proxy(lossy_proxy.Proxy):
    lost_count = 0

    def is_retry(self, request):
        is_retry = super().is_retry(request)
        self.lost_count += not is_retry
        return is_retry


def report(sentence, failures):
    for failure in failures:
        print(failure)
    print("not ok" if failures else "ok", sentence, flush=True)


def main(table, tables_h, port):
    rows, differences, exempt = read_table(table)
    node = Node(int(port))
    lossy = lossy_proxy.Link(Proxy(), ("127.0.0.1", 0), node.port)
    lossy.set("lossy")
    verdicts, slow, reruns = Counter(), [], []
    for row in rows:
        for situation, kind, interface in itertools.product(row.situations, row.kinds, INTERFACES):
            if situation == "rerun":
                reruns.append((row, situation, kind, interface))
            elif situation in SLOW_SITUATIONS:
                slow.append((row, situation, kind, interface))
            else:
                cell = Cell(node, row, situation, kind, interface)
                verdicts[cell.judge(cell.perform(lossy))] += 1
    with ThreadPoolExecutor(SLOW_CELLS_AT_ONCE) as pool:
        cells = [Cell(node, *coordinates) for coordinates in slow]
        verdicts.update(map(Cell.judge, cells, pool.map(lambda cell: cell.perform(lossy), cells)))
    if reruns:  # They come last, because all TTLs and locks expire.
        cells = [Cell(node, *rerun) for rerun in reruns]
        firsts = [cell.perform(lossy) for cell in cells]
        node.let_time_pass()
        for cell, first in zip(cells, firsts):
            second = cell.perform(lossy)
            verdicts[cell.judge(second if second == first else f"{first}, then {second}")] += 1

    for row in rows:
        kinds = "" if row.kinds == ["lock"] else f" ({' '.join(row.kinds)})"
        report(f"{row.operation}, with {row.before or 'no key'}: {' '.join(row.situations)}{kinds}", row.failures)
    report("each reason has its difference",
           [f"{interface}: a reason without a difference: {d.reason}"
            for d in differences for interface in d.interfaces if interface not in d.confirmed])
    methods = methods_on_keys(tables_h)
    report("each method on keys has a row",
           [f"{method} has no row" for method in sorted(methods - methods_sent - exempt)] +
           [f"{method} needs no exemption" for method in sorted(exempt - (methods - methods_sent))])
    print(f"{verdicts.total()} cells:", ", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))


main(*sys.argv[1:])
