#!/usr/bin/python3
"""tests/e2e/bad_blocks.py - each fault in each kind of block; run by 512_bad_blocks.sh.

Three nodes store a few versions of some keys, and crash. Each trial puts those files back,
damages one block of node 1, and restarts that node whenever it exits. Node 3 lacks the last
writes, so they are lost if node 1 forgets them and votes. Prints TAP and a table of outcomes.

Env: KVD, WORK, PORT_BASE; BLOCKS (1) of each kind; SEED (1); HANG_SECONDS (120).
"""
import collections
import contextlib
import glob
import http.client
import os
import random
import re
import shutil
import signal
import struct
import subprocess
import sys
import time

import rpc

PAGE = 4096
STATE, LOG = "state/data.mdb", "log/data.mdb"
FAULTS = ["zeros", "previous bytes", "misdirected", "flipped bit", "unreadable"]
PAGE_KINDS = ["leaf", "branch", "overflow", "freelist", "catalog", "meta"]
KINDS = ["journal block", "journal end"] + [f"{f} {k}" for f in ("log", "state") for k in PAGE_KINDS]
KEYS = [b"k/%03d" % i for i in range(200)]
VERSIONS = 6
EXITS_MAX = 5
EXIT_DATA, EXIT_REPLACE = 7, 8  # The unit restarts a node after the first, but not after the second.
HANG_SECONDS = int(os.environ.get("HANG_SECONDS", 120))
HANG_CPU_SECONDS = 10
ALONE_SECONDS = 5  # For nodes 1 and 3 to elect a leader, if they are going to.
RPC_ERRORS = (OSError, EOFError, rpc.RpcError)


class Outcome(Exception):
    """Ends a trial. The arguments are a word for the table, and details."""


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, data, offset=0):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
        file.seek(offset)
        file.write(data)


def block_of(data, number):
    return data[number * PAGE:(number + 1) * PAGE]


def lmdb_pages(data):
    """Returns the numbers of the pages in use, by kind. `catalog` has the small databases."""
    pages = collections.defaultdict(list)

    def visit(number, kind):
        page = block_of(data, number)
        flags, lower = struct.unpack_from("<HH", page, 10)
        pages[kind or ("branch" if flags & 1 else "leaf")].append(number)
        for offset in struct.unpack_from(f"<{(lower - 16) // 2}H", page, 16):
            size, node_flags, key_bytes = struct.unpack_from("<IHH", page, offset)
            value = offset + 8 + key_bytes
            if flags & 1:
                visit(size, kind)
            elif node_flags & 1:
                first = struct.unpack_from("<Q", page, value)[0]
                pages[kind or "overflow"] += range(first, first + (size + 15) // PAGE + 1)
            elif node_flags & 2:
                is_large = page[offset + 8:value] in (b"rows", b"entries")
                visit_root(page, value, None if is_large else "catalog")

    def visit_root(page, offset, kind):
        root = struct.unpack_from("<q", page, offset + 40)[0]
        if root >= 0:
            visit(root, kind)

    newer = max((0, 1), key=lambda n: struct.unpack_from("<Q", data, n * PAGE + 144))
    pages["meta"] = [newer, 1 - newer]
    visit_root(block_of(data, newer), 40, "freelist")
    visit_root(block_of(data, newer), 88, "catalog")
    return pages


class Node:
    def __init__(self, number):
        self.number = number
        self.port = int(os.environ["PORT_BASE"]) + 10 * number
        self.dir = f"{os.environ['WORK']}/n{number}"
        self.log = self.dir + ".log"
        self.process = None
        self.env = {}
        self.checkpoint_ms = 300
        self.log_start = 0
        self.saved = {}
        self.saved_place = None

    def start(self):
        members = ",".join(f"{n.number}=127.0.0.1:{n.port}:{n.port + 1}" for n in NODES)
        with open(self.log, "ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(
                [os.environ["KVD"], "--id", str(self.number), "--data-dir", self.dir,
                 "--initial-cluster", members, "--groups", "2", "--reserve-bytes", "1M",
                 "--journal-bytes", "2M", "--log-window", "100", "--checkpoint-ms", str(self.checkpoint_ms)],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={**os.environ, **self.env})

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def output(self):
        """Returns what the latest process has logged."""
        return read(self.log)[self.log_start:].decode(errors="replace")

    def cpu_seconds(self):
        fields = read(f"/proc/{self.process.pid}/stat").rsplit(b")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def call(self, method, *params):
        with contextlib.closing(rpc.Conn(self.port, timeout=3)) as conn:
            return conn.call(method, *params)

    def http(self, path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port + 2, timeout=3)) as conn:
            conn.request("GET", path)
            response = conn.getresponse()
            return response.read().decode() if response.status == 200 else ""

    def metric(self, name):
        found = re.search(rf"^{name} (\d+)", self.http("/metrics"), re.M)
        return int(found[1]) if found else None

    def rows(self, level):
        result = self.call("kv.range", None, None, {"level": level, "limit": 1000, "deadline_ms": 500})
        return {key: value for key, value, *_ in result[b"items"]}

    def files(self):
        return [f"{top}/{name}" for top, _, names in os.walk(self.dir) for name in names]

    def wipe(self):
        shutil.rmtree(self.dir, ignore_errors=True)
        with contextlib.suppress(FileNotFoundError):
            os.remove(self.dir + ".state")
        self.reset()

    def reset(self):
        self.process, self.env, self.checkpoint_ms = None, {}, 300
        open(self.log, "wb").close()

    def place(self):
        return [os.stat(path).st_ctime_ns for path in glob.glob(f"{self.dir}/PLACE")]

    def save(self):
        self.saved = {path: read(path) for path in self.files() if not path.endswith("/PLACE")}
        self.saved_place = self.place()
        os.link(f"{self.dir}/{STATE}", self.dir + ".state")

    def restore(self):
        """Keeps PLACE and the state's inode, by which kvd would recognize a copied directory."""
        for path in self.files():
            if not path.endswith("/PLACE"):
                os.remove(path)
        os.link(self.dir + ".state", f"{self.dir}/{STATE}")
        for path, data in self.saved.items():
            write(path, data)
            os.truncate(path, len(data))
        self.reset()


NODES = [Node(number) for number in (1, 2, 3)]
VICTIM, HOLDER, LAGGARD = NODES


class Supervisor:
    """Waits for conditions, and meanwhile restarts the victim as its systemd unit would."""

    def __init__(self):
        self.exits = []  # Whether each gave the advice to replace the node.

    def check(self):
        for node in (HOLDER, LAGGARD):
            if node.process is not None and node.process.poll() not in (None, -signal.SIGKILL):
                raise Outcome("HARMS PEER", node.output()[-300:])
        if VICTIM.process is None:
            return
        if VICTIM.process.poll() is None:
            if VICTIM.cpu_seconds() > HANG_CPU_SECONDS:
                raise Outcome("HANG", "the node spins")
            return
        last_line = VICTIM.output().strip().rsplit("\n", 1)[-1]
        status = VICTIM.process.returncode
        self.exits.append(status in (EXIT_DATA, EXIT_REPLACE) and "kvctl node replace" in last_line)
        if status == EXIT_REPLACE or self.exits[-2:] == [True, True]:
            is_clear = self.exits[-1] and re.search(r"\b(log|state|journal)\b", last_line)
            raise Outcome("advice" if is_clear else "VAGUE ADVICE", last_line)
        if len(self.exits) == EXITS_MAX:
            raise Outcome("LOOP", f"status {status}: {last_line}")
        VICTIM.start()

    def holds_within(self, seconds, condition):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.check()
            with contextlib.suppress(*RPC_ERRORS, http.client.HTTPException):
                if condition():
                    return True
            time.sleep(0.05)
        return False

    def until(self, what, condition):
        if not self.holds_within(HANG_SECONDS, condition):
            raise Outcome("HANG", f"waiting for {what}: {VICTIM.output()[-300:]}")

    def put(self, rows):
        ops = [["put", key, value] for key, value in rows.items()]
        self.until("a write", lambda: HOLDER.call("kv.txn", None, ops, None))

    def restart(self):
        """A clean stop commits to both LMDB files, and so uses their freelists."""
        VICTIM.process.terminate()
        try:
            if VICTIM.process.wait(HANG_SECONDS) in (0, -signal.SIGTERM):
                VICTIM.start()
        except subprocess.TimeoutExpired:
            raise Outcome("HANG", "the node ignores SIGTERM") from None


def rows_of(version, keys):
    """Every 25th value needs overflow pages."""
    return {key: b"%s=%03d " % (key, version) * (600 if int(key[2:]) % 25 == 0 else 15) for key in keys}


class Image:
    """The crashed cluster: its rows, and the blocks of the victim with their earlier contents."""

    def restore(self):
        if any(node.place() != node.saved_place for node in NODES):
            self.create()
        for node in NODES:
            node.restore()

    def create(self):
        self.rows = {}
        self.history = collections.defaultdict(list)
        supervisor = Supervisor()
        for node in NODES:
            node.wipe()
            node.start()
        for version in range(VERSIONS):
            for first in range(0, len(KEYS), 5):
                self.put(supervisor, rows_of(version, KEYS[first:first + 5]))
            if version == VERSIONS - 1:
                VICTIM.checkpoint_ms = 600000  # Only its journal will have the last writes.
            supervisor.restart()
            supervisor.until("a restart", lambda: VICTIM.http("/readyz"))
        supervisor.until("equal replicas", lambda: all(n.rows("stale") == self.rows for n in NODES))
        LAGGARD.kill()
        self.journal = glob.glob(f"{VICTIM.dir}/log/*.journal")[0]
        for key in KEYS[1:9]:
            self.put(supervisor, rows_of(VERSIONS, [key]))
        for node in NODES:
            node.kill()
            node.save()
        self.record()

    def put(self, supervisor, rows):
        supervisor.put(rows)
        self.rows.update(rows)
        self.record()

    def record(self):
        for path in [f"{VICTIM.dir}/{STATE}", f"{VICTIM.dir}/{LOG}", *glob.glob(f"{VICTIM.dir}/log/*.journal")]:
            data = read(path)
            for number in range(len(data) // PAGE):
                versions = self.history[path, number]
                if versions[-1:] != [block_of(data, number)]:
                    versions.append(block_of(data, number))

    def previous(self, path, number):
        return ([bytes(PAGE)] + self.history[path, number])[-2]

    def blocks(self, kind):
        """Returns the file and the numbers of its blocks of that kind."""
        name, part = kind.split()
        if name != "journal":
            path = f"{VICTIM.dir}/{STATE if name == 'state' else LOG}"
            return path, lmdb_pages(VICTIM.saved[path])[part]
        data = VICTIM.saved[self.journal]
        places = {n: struct.unpack_from("<Q", data, n * PAGE + 496)[0] for n in range(len(data) // PAGE)}
        last = max(places.values())
        if part == "end":
            return self.journal, [n for n in places if places[n] == last]
        return self.journal, [n for n in places if places[n] != last and b"=%03d " % VERSIONS in block_of(data, n)]

    def sample(self, kind, fault, index, rng):
        """Returns the file and number of the index-th block to try. A rare kind repeats its blocks."""
        path, numbers = self.blocks(kind)
        assert numbers, f"the victim has no {kind}"
        if not kind.endswith("meta"):  # The newer meta page stays the first.
            rng.shuffle(numbers)
        if fault == "previous bytes" and path != self.journal:  # An older page of the same type is the hardest to notice.
            numbers.sort(key=lambda n: self.previous(path, n)[10:12] != self.history[path, n][-1][10:12])
        return path, numbers[index % len(numbers)]

    def damage(self, path, number, kind, fault, rng):
        data = VICTIM.saved[path]
        block = bytearray(PAGE)
        if fault == "previous bytes":
            block = self.previous(path, number)
        elif fault == "misdirected":
            others = [n for n in self.blocks(kind)[1] if n != number] or [number - 1]
            block = block_of(data, rng.choice(others))
        elif fault == "flipped bit":
            block = bytearray(block_of(data, number))
            block[rng.choice([at for at in range(PAGE) if block[at] != 0])] ^= 1 << rng.randrange(8)
        elif fault == "unreadable":
            block = b"an unreadable block".ljust(PAGE)
            VICTIM.env = {"LD_PRELOAD": f"{os.environ['WORK']}/unreadable.so",
                          "KV_UNREADABLE_OFFSET": str(number * PAGE)}
        write(path, block, number * PAGE)


def serves(node, rows):
    """Raises an RPC error if the node does not serve, and never accepts wrong rows."""
    found = node.rows("linearizable")
    if found != rows:
        wrong = [key for key in KEYS if found.get(key) != rows[key]]
        raise Outcome("WRONG DATA", f"node {node.number} returns {len(wrong)} wrong rows: {wrong[:3]}")
    return True


def is_healthy(rows):
    return (VICTIM.http("/readyz") and serves(VICTIM, rows) and VICTIM.metric("kvd_scrub_rounds_total")
            and VICTIM.metric("kvd_replicas_damaged") == 0 and VICTIM.rows("stale") == rows)


def trial(image, kind):
    """Runs the damaged cluster, and always raises its Outcome."""
    supervisor, rows = Supervisor(), dict(image.rows)
    LAGGARD.start()
    if kind == "journal end":  # Nothing reveals a lost last commit, so node 3 must get it from node 2.
        HOLDER.start()
        supervisor.until("node 3", lambda: LAGGARD.rows("stale") == rows)
        VICTIM.start()
    else:
        VICTIM.start()
        if not kind.startswith("state"):
            supervisor.holds_within(ALONE_SECONDS, lambda: serves(LAGGARD, rows))
        HOLDER.start()
    supervisor.until("the repair", lambda: is_healthy(rows))
    damages = VICTIM.metric("kvd_damages_found_total")

    # Some damage shows only when the node writes, or at the next start.
    rows.update(rows_of(VERSIONS + 1, KEYS[::10]))
    supervisor.put(rows_of(VERSIONS + 1, KEYS[::10]))
    supervisor.until("new writes", lambda: is_healthy(rows))
    supervisor.restart()
    supervisor.until("the restart", lambda: is_healthy(rows))
    supervisor.until("the peers", lambda: all(serves(n, rows) and n.rows("stale") == rows for n in NODES))
    is_noticed = damages or supervisor.exits or re.search(rb"damage|rebuil", read(VICTIM.log))
    raise Outcome("repaired" if is_noticed else "no effect", "")


def run_cell(image, kind, fault):
    """Returns the outcomes of one fault in one kind of block, and whether all are acceptable."""
    seed = f"{os.environ.get('SEED', 1)} {kind} {fault}"
    allowed = ["no effect", "repaired"] + ([] if kind.startswith("state") else ["advice"])
    words = []
    for index in range(int(os.environ.get("BLOCKS", 1))):
        image.restore()
        path, number = image.sample(kind, fault, index, random.Random(seed))
        image.damage(path, number, kind, fault, random.Random(f"{seed} {index}"))
        try:
            trial(image, kind)
        except Outcome as outcome:
            word, details = outcome.args
        for node in NODES:
            node.kill()
        assert b"data=copied" not in read(HOLDER.log), "the nodes take the restored files for copies"
        words.append(word)
        print(f"# block {number}: {word} {details}".replace("\n", "\n# "))
        if word not in allowed:
            print("\n".join("#   " + line for line in read(VICTIM.log).decode(errors="replace").splitlines()[-15:]))
    return words, all(word in allowed for word in words)


def table_print(outcomes):
    print("# | block | " + " | ".join(FAULTS) + " |\n# |" + "---|" * (len(FAULTS) + 1))
    for kind in KINDS:
        counts = [collections.Counter(outcomes.get((kind, fault), [])) for fault in FAULTS]
        cells = [", ".join(f"{n} {word}" for word, n in sorted(c.items())) for c in counts]
        print(f"# | {kind} | " + " | ".join(cells) + " |")


def main(pattern=""):
    cells = [(kind, fault) for kind in KINDS for fault in FAULTS if re.search(pattern, f"{kind}: {fault}")]
    print(f"1..{len(cells)}")
    image, outcomes, failures = Image(), {}, 0
    for number, (kind, fault) in enumerate(cells, 1):
        outcomes[kind, fault], is_ok = run_cell(image, kind, fault)
        failures += not is_ok
        print(f"{'ok' if is_ok else 'not ok'} {number} - {kind}: {fault}", flush=True)
    table_print(outcomes)
    return 1 if failures or not cells else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        sys.exit(main(*sys.argv[1:]))
    finally:
        for each in NODES:
            each.kill()
