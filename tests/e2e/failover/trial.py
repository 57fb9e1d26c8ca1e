"""tests/e2e/failover/trial.py - the table's rows, and the trial of one row in one situation.

A trial lists the nodes that cannot serve its row first. Its methods kvctl, libkv, python and wire
make the calls under test, each with a new client, and check what holds for all rows.
"""
import contextlib
import dataclasses
import enum
import functools
import itertools
import json
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import kvd
import msgpack
import rpc
from cluster import BIN, GROUPS, HANG_S, HEALTHY, META, ROUND_TRIP_S, SLOW, SPLIT, WORK, Cluster, decoded, port_of, spawn, until, user_row

TIMEOUT_S = 45
# A client that waits out a node's silence, instead of being told, needs a part of its timeout.
DELAY_MAX_S = TIMEOUT_S / 3
REFUSAL_TIMEOUT_S = 8  # For calls that no node can serve, and that therefore last this long.
LEVEL_FAIL_FAST = 18
HOUR_MS = 3600_000

OPS = {name: number for number, name in enumerate(re.findall(
    r"^    KV_OP_(\w+)", Path("client/kv.h").read_text().split("enum kv_op {")[1].split("};")[0], re.M), 1)}


class Needs(enum.Enum):
    GROUP = "the leader of one data group"
    META = "the leader of meta"
    ALL = "the leaders of all data groups, which at a split no single node reaches"
    NODE = "any node"
    NOTHING = "no cluster"
    PEER = "a node as its sender"


Body = Callable[["Trial"], None]


@dataclasses.dataclass
class Row:
    kind: str  # "kvctl" or "method"
    name: str  # The command with its subcommand, or the method.
    needs: Needs
    body: Body | None
    variant: str = ""
    op: str = ""  # The KV_OP_* that sends the method.
    is_alone: bool = False  # It changes what other rows rely on, and so gets its own cluster.
    prepare: Callable[[Cluster], None] | None = None  # Runs on that cluster before the fault.
    reason: str = ""  # Why it needs NOTHING or a PEER.

    def __str__(self) -> str:
        return f"{self.kind} {self.name}" + (f" ({self.variant})" if self.variant else "")


ROWS: list[Row] = []


def _row(kind: str, name: str, needs: Needs, **options: Any) -> Callable[[Body], Body]:
    def add(body: Body) -> Body:
        ROWS.append(Row(kind, name, needs, body, **options))
        return body
    return add


command = functools.partial(_row, "kvctl")
method = functools.partial(_row, "method")


class RightlyRefused(Exception):
    """Ends a trial whose call has failed as it must in this situation."""


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def equal(got: object, want: object) -> None:
    assert got == want, f"got {got!r}, want {want!r}"


def matches(text: str, pattern: str) -> re.Match[str]:
    found = re.search(pattern, text, re.M)
    assert found, f"{pattern!r} does not match {text!r}"
    return found


@functools.cache
def _seed_for_first_endpoint(count: int, tls_dir: Path) -> int:
    """libkv starts at a random endpoint. Finds a seed with which that is the first one."""
    with contextlib.ExitStack() as stack:
        closed = [stack.enter_context(socket.socket()) for _ in range(count)]
        for each in closed:
            each.bind(("127.0.0.1", 0))
        names = [f"127.0.0.1:{each.getsockname()[1]}" for each in closed]
        for seed in range(1, 200):
            output = subprocess.run([WORK / "call", ",".join(names), tls_dir, str(seed), "0", str(OPS["GET"]), "key=6b",
                                     "deadline_ms=60000"], capture_output=True, check=True).stdout
            if json.loads(output)["endpoint"] == names[0]:
                return seed
    raise AssertionError("libkv never starts at the first endpoint")


class Trial:
    _numbers = itertools.count(1)

    def __init__(self, row: Row, cluster: Cluster) -> None:
        self.row, self.cluster, self.situation = row, cluster, cluster.situation
        self.id = f"t{next(self._numbers):04}"
        self.dir = WORK / self.id
        self.dir.mkdir()
        self.transcript: list[str] = []
        self.seconds: float | None = None  # Of the slowest call under test.
        self.cleanups = contextlib.ExitStack()
        # At a split, the group is on the side without meta, where a client would not look first.
        self.group = max(GROUPS, key=lambda group: cluster.sides[group] != cluster.sides[META])
        self.serving = cluster.sides[self.group if row.needs == Needs.GROUP else META]
        self.order = sorted(cluster.nodes, key=lambda node: node in self.serving)
        self.endpoints = ",".join(cluster.address(node) for node in self.order)
        self.is_unservable = row.needs == Needs.ALL and self.situation == SPLIT
        self.timeout_s = REFUSAL_TIMEOUT_S if self.is_unservable else TIMEOUT_S
        self.key = f"{cluster.tags[self.group]}{self.id}/k"
        self.prefix = f"{self.id}/"
        self.keys = sorted(self.prefix + tag for tag in cluster.tags.values())  # One in each group.

    # ---- preparation and inspection, past the fault ----

    def ask(self, method: str, key: str, *params: object) -> Any:
        return self.cluster.ask(self.cluster.group_of(key), method, key, *params)

    def get(self, key: str) -> str | None:
        value: str | None = self.ask("kv.get", key)["value"]
        return value

    def put(self, *keys: str, value: str = "old") -> None:
        for key in keys:
            self.ask("kv.put", key, value)

    def hold(self, name: str, method: str = "lock.acquire", *params: object) -> int:
        return int(self.ask(method, name, *params, {"owner": "holder", "ttl_ms": HOUR_MS})["token"])

    def holders(self, name: str) -> list[str]:
        return [holder["owner"] for holder in self.ask("lock.info", name)["holders"]]

    def name_in_group(self, tag_format: str) -> str:
        """Returns a name for a queue or service whose keys, with this tag, are in the trial's group."""
        names = (f"{self.id}-{number}" for number in itertools.count())
        return next(name for name in names if self.cluster.group_of(tag_format % name) == self.group)

    def report(self, node: int = 0) -> Any:
        packed = self.cluster.ask_node(node or self.cluster.sides[META][0], "cluster.facts")["value"]
        return decoded(msgpack.unpackb(packed.encode("latin-1"), raw=True))

    def await_note(self, name: str, since_ms: int) -> None:
        until(f"the cluster has noted the {name}",
              lambda: any(note[0] == name and note[1] >= since_ms for note in self.report().get("notes", [])[1:]))

    def add_waiter(self, name: str) -> None:
        self.hold(name)
        conn = self.cluster.connect(self.cluster.sides[self.cluster.group_of(name)][0])
        self.cleanups.callback(conn.close)
        conn.send("lock.acquire", [name, {"owner": "waiter", "ttl_ms": HOUR_MS, "wait_ms": HOUR_MS}])
        until("the waiter is queued", lambda: self.ask("lock.info", name)["waiting"])

    def stored_user(self, name: str) -> bytes | None:
        """Returns the row from the leader of meta, which has applied every acknowledged change."""
        leader = until("meta has a leader", lambda: self.cluster.meta_leader(self.cluster.sides[META][0]))
        table = self.cluster.ask_node(leader, "user.list", name)["value"]
        return table.encode("latin-1")[1 + len(name) + 8 + 4:] if table else None

    def add_user(self, name: str, secret: str = "") -> None:
        self.cluster.ask(META, "user.set", name, user_row(secret))

    def keep_writing(self, key: str) -> None:
        """Writes the key until the trial ends, because the start of a watch is not visible."""
        def write() -> None:
            while not done.wait(0.2):
                self.put(key, value="new")

        done, writer = threading.Event(), threading.Thread(target=write)
        writer.start()
        self.cleanups.callback(writer.join)
        self.cleanups.callback(done.set)

    def environment(self, endpoints: str) -> dict[str, str]:
        context = self.dir / f"context{next(self._numbers)}"
        context.mkdir()
        for name in "ca.crt", "tls.crt", "tls.key":
            (context / name).symlink_to(self.cluster.pki / "root" / name)
        (context / "url").write_text(f"kvds://{endpoints}\n")
        return dict(os.environ, KVCTL_CONTEXT=str(context), XDG_CONFIG_HOME=str(self.dir / "config"))

    def direct_environment(self) -> dict[str, str]:
        return self.environment(",".join(f"{self.cluster.direct_host}:{port_of(node)}" for node in self.serving))

    def admin(self, *words: object) -> str:
        """Runs kvctl with only the nodes that serve."""
        status, output, _ = self._run([BIN / "kvctl", "--timeout", "60s", *words], self.direct_environment())
        equal(status, 0)
        return output

    def _run(self, words: list[object], environment: dict[str, str], stdin: str = "") -> tuple[int, str, str]:
        pipe = subprocess.PIPE
        process = spawn(*words, env=environment, cwd=self.dir, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        try:
            output, errors = process.communicate(stdin, timeout=HANG_S)
        except subprocess.TimeoutExpired:
            process.kill()
            output, errors = process.communicate()
        line = " ".join(map(str, [Path(str(words[0])).name, *words[1:]]))
        readable = re.sub(r"\\u00([2-7].)", lambda escape: chr(int(escape[1], 16)), output)
        self.transcript += [f"$ {line}", readable, errors, f"exit status {process.returncode}"]
        return process.returncode, output, errors

    # ---- the calls under test ----

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        start = time.monotonic()
        yield
        seconds = time.monotonic() - start
        self.seconds = max(self.seconds or 0, seconds)
        assert self.situation != SLOW or seconds >= ROUND_TRIP_S, "the call got around the slow link"

    def check_delay(self) -> None:
        assert self.seconds is not None, "the row made no call"
        # A row shortens the timeout for a call that is meant to last until then.
        is_bounded = self.situation not in (SLOW, HEALTHY) and self.timeout_s == TIMEOUT_S
        assert not is_bounded or self.seconds < DELAY_MAX_S, f"a call took {self.seconds:.0f} s of its {TIMEOUT_S} s"

    def _end_unserved(self, message: str, before: list[str | None], is_unknown: bool) -> None:
        matches(message, "(?i)no.leader|quorum|cut off")
        assert is_unknown or [self.get(key) for key in self.keys] == before, "keys have changed despite the refusal"
        raise RightlyRefused

    def kvctl(self, *words: object, status: int | tuple[int, ...] = 0, stdin: str = "", may_be_partial: bool = False) -> str:
        """Returns stdout, and keeps stderr in `errors`.

        `may_be_partial` marks a write that works group by group. At a split, its attempts on both
        sides may apply a part of it, or together all of it.
        """
        assert set(self.row.name.split()) <= set(words), "the row runs another command"
        before = [self.get(key) for key in self.keys if self.is_unservable]
        with self.timed():
            got, output, self.errors = self._run([BIN / "kvctl", "--timeout", f"{self.timeout_s}s", *words],
                                                 self.environment(self.endpoints), stdin)
        if self.is_unservable and not (may_be_partial and got == 0):
            assert got == 4 or (got == 5 and may_be_partial), f"exit status {got}, although no node can serve"
            assert "rescue" not in self.errors, "kvctl suggests a rescue, although every group has a leader"
            self._end_unserved(self.errors, before, got == 5)
        assert got in (status if isinstance(status, tuple) else [status]), f"exit status {got}, want {status}"
        return output

    def kvctl_json(self, *words: object, status: int = 0) -> Any:
        return json.loads(self.kvctl(*words, "-o", "json", status=status))

    def libkv(self, error: str = "", may_be_partial: bool = False, **fields: int | str | list[str]) -> Any:
        """Executes the row's KV_OP_*, or without one a watch. See call.c."""
        words = [f"deadline_ms={self.timeout_s * 1000}"]
        for name, values in fields.items():
            for value in values if isinstance(values, list) else [values]:
                words.append(f"{name}={value.encode('latin-1').hex() if isinstance(value, str) else value}")
        root = self.cluster.pki / "root"
        seed = _seed_for_first_endpoint(len(self.order), root)
        before = [self.get(key) for key in self.keys if self.is_unservable]
        with self.timed():
            status, output, _ = self._run([WORK / "call", self.endpoints, root, seed, -1, OPS.get(self.row.op, 0), *words],
                                          dict(os.environ))
        equal(status, 0)
        result = {name: value[:-1] if isinstance(value, list) else value for name, value in json.loads(output).items()}
        if self.is_unservable and not (may_be_partial and not result["error"]):
            assert result["error"], "the call succeeded, although no node can serve"
            assert may_be_partial or not result["is_unknown"], "the outcome is unknown"
            self._end_unserved(result["text"], before, result["is_unknown"])
        assert result["error"] == error, f"want {error or 'success'}, got: {result['text'] or 'success'}"
        return result

    def python(self, **params: object) -> Any:
        """Calls a method that libkv lacks with the Python client."""
        context = self.environment(self.endpoints)["KVCTL_CONTEXT"]
        self.transcript.append(f"kvd.Client({self.endpoints!r}).call({self.row.name!r}, {params})")
        with self.timed(), kvd.Client(context=context, timeout=self.timeout_s, ordered=True) as client:
            return client.call(self.row.name, params)

    def wire(self, *params: object) -> Any:
        """Calls a method that no client offers. Each node that cannot serve must say that it is cut off."""
        for node in (node for node in self.order if node not in self.cluster.down):
            self.transcript.append(f"node {node}: {self.row.name} {params}")
            with self.timed(), contextlib.closing(self.cluster.connect(node, self.cluster.host)) as conn:
                options: dict[str, object] = {} if self.row.needs == Needs.NODE else {"deadline_ms": TIMEOUT_S * 1000}
                if decoded(conn.call("hello")).get("level", 0) >= LEVEL_FAIL_FAST:
                    options["fail_fast"] = True
                if node in self.serving or self.row.needs == Needs.NODE:
                    return decoded(conn.call(self.row.name, *params, options))
                try:
                    conn.call(self.row.name, *params, options)
                except rpc.RpcError as error:
                    matches(str(error), r"^NO_LEADER .*\d+ ms without a quorum")
                else:
                    raise AssertionError(f"node {node} has served without a quorum")
        raise AssertionError("no node serves")
