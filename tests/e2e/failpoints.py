#!/usr/bin/python3
"""tests/e2e/failpoints.py - one node dies at each named point; nothing is lost.

Run by 150_failpoints.sh, in its folder and with its ports, as TAP. A cluster of three
nodes of a test build is under write load; for each chosen point of `kvd --failpoints` the
situation is made in which a node reaches it, the node ends there, and starts again. At
the end every acknowledged write is there and all nodes hold equal states. A point that is
never reached fails, and so does one for which no situation is known.

Env: KVD, KVLOAD, WORK, PORT_BASE, SEED, FAILPOINTS (a pattern; by default one point of
each situation, or all with KV_TEST_LONG=1).
"""
import contextlib
import fnmatch
import glob
import http.client
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request

import rpc

KVD, KVLOAD = os.environ["KVD"], os.environ["KVLOAD"]
WORK, BASE = os.environ["WORK"], int(os.environ["PORT_BASE"])
PATTERN = os.environ.get("FAILPOINTS") or ("*" if os.environ.get("KV_TEST_LONG") else "")
SEED = int(os.environ.get("SEED", "1"))
HANG_S = 120  # Limits waits for what must happen.
DIED, GAVE_UP = 99, 7  # Exit statuses: ended at a point; after an I/O error.
WHAT = {"panic": "dies there", "torn": "tears a write there", "error": "gives up there"}
LONG, PUTS = b"x" * 900000, 80  # More than a round of the journal.
LIVE_S = 1.0  # So long the others keep their log for a node that has ended.
COUNTERS = [b"counter-%d" % i for i in range(16)]  # Of all groups.
MARK = b"this-value-is-going-to-be-damaged"

# Which situation leads to a point. What stands in `load` is reached all the time.
SITUATIONS = {
    "full": "ballast_give ballast_given",
    "fresh": "ballast_fill open_new log_grow log_grown log_journal log_next log_taken "
             "open_log open_state open_identity_log open_identity_state notes_staged "
             "notes_copied open_new_gone identity_save identity_saved",
    "round": "log_sweep log_swept",
    "start": "open_lock open_boot open_snapshots open_verified open_done node_start "
             "hello_send hello_accept",
    "defrag": "defrag_step defrag_copied defrag_rename defrag_sync defrag_switched",
    "grow": "env_grow env_grown",
    "load": "env_commit env_committed log_write log_filled log_written log_compact "
            "log_compacted checkpoint_freeze checkpoint checkpoint_rows "
            "checkpoint_written turn_disk turn_peers turn_clients turn_done log_heard "
            "job_heard feed feed_store feed_send send_append send_append_reply "
            "send_heartbeat send_heartbeat_reply apply applied read_serve compact "
            "reply replied forward forward_reply",
    "cross": "txn_voted txn_decided txn_ended",
    "election": "log_hard log_hard_written send_pre_vote send_pre_vote_reply send_vote "
                "send_vote_reply",
    "stop": "stop stop_hand_over send_timeout_now stop_loop stop_threads stop_node "
            "stop_done",
    "make": "snap_make snap_write snap_sync snap_rename snap_made "
            "send_snapshot",
    "install": "chunk_new chunk_write chunk_sync chunk_folder chunk_stored install "
               "install_batch install_switch install_switched install_forgot log_reset "
               "log_was_reset mark_clear mark_cleared send_snapshot_reply state_sweep "
               "state_swept",
    "recover": "open_recover open_recovered",
    "truncate": "log_truncate",
    "repair": "log_repair log_repaired",
    "rebuild": "rebuild_reported rebuild_linked rebuild_renamed rebuild_set_aside "
               "rebuild_finish",
}
LOADED = ("full", "fresh", "load", "cross", "round", "start", "election", "stop", "make",
          "install", "recover", "defrag", "grow")
QUIET = ("truncate", "repair", "rebuild")  # Nobody writes but the situation itself.

numbers = iter(range(1, 10000))
failed = False


def tap(good, sentence, why=""):
    global failed
    failed = failed or not good
    for line in str(why).splitlines()[:30] if not good else []:
        print("#", line)
    print("ok" if good else "not ok", next(numbers), "-", sentence, flush=True)


def until(limit_s, done):
    """Tries until it is true; the last value."""
    end = time.monotonic() + limit_s
    while True:
        value = done()
        if value or time.monotonic() >= end:
            return value
        time.sleep(0.01)


class Node:
    def __init__(self, number):
        self.number, self.process = number, None
        self.dir = f"{WORK}/n{number}"
        self.client = BASE + 10 * number
        self.http = self.client + 2
        self.log = self.dir + ".log"
        self.armed_error = False

    def start(self, armed="", checkpoint_ms=6000):
        self.armed_error = "=error" in armed
        cluster = ",".join(f"{i}=127.0.0.1:{BASE + 10 * i}:{BASE + 10 * i + 1}"
                           for i in (1, 2, 3))
        # A large delta that is quiet is checkpointed after a 30th of that.
        args = [KVD, "--id", str(self.number), "--data-dir", self.dir,
                "--initial-cluster", cluster, "--groups", "4", "--log-window",
                "64", "--checkpoint-ms", str(checkpoint_ms), "--reserve-bytes", "1M",
                "--journal-bytes", "32M", "--election-timeout-ms", "150"]
        env = dict(os.environ, KVD_FAILPOINTS=armed)
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(args, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=env)

    def signal(self, number):
        if self.process.poll() is None:
            self.process.send_signal(number)

    def kill(self):
        self.signal(signal.SIGKILL)
        self.process.wait()

    def get(self, path):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.http}{path}",
                                    timeout=HANG_S) as r:
            return r.read().decode()

    def ready(self):
        try:
            return self.get("/readyz").startswith("ok")
        except (OSError, urllib.error.URLError):
            status = self.process.poll()
            if status == DIED or status == GAVE_UP and self.armed_error:
                self.start()  # It reached its point after the attempt was given up.
            elif status is not None:
                raise RuntimeError(f"node {self.number} ended with status "
                                   f"{self.process.returncode}:\n{self.tail()}")
            return False

    def arm(self, armed):
        if not armed.endswith("=off"):
            self.armed_error = "=error" in armed
        try:
            self.get("/debug/failpoints?" + armed)
        except (OSError, urllib.error.URLError):
            pass  # It may have died of it before it answered.

    def hits(self, name):
        """How often it has reached a point."""
        lines = self.get("/debug/failpoints").splitlines()
        return next(int(line.split()[1]) for line in lines if line.split()[0] == name)

    def state_bytes(self):
        """What the state on disk uses; 0 if the node does not answer."""
        try:
            lines = self.get("/metrics").splitlines()
        except (OSError, http.client.HTTPException):
            return 0
        return next(int(line.split()[1]) for line in lines
                    if line.startswith('kvd_store_used_bytes{env="state"}'))

    def dies(self, name, limit_s):
        """Does it end at this point, within a time? By itself after an error."""
        try:
            status = self.process.wait(limit_s)
        except subprocess.TimeoutExpired:
            return False
        # Other threads may have said something since.
        if not (status == DIED and f"failpoint {name}: " in self.tail()
                or status == GAVE_UP and self.armed_error):
            raise RuntimeError(f"node {self.number} ended with status {status}:\n"
                               + self.tail())
        return True

    def tail(self, lines=12):
        with open(self.log, errors="replace") as log:
            return "".join(log.readlines()[-lines:])


class Cluster:
    def __init__(self):
        self.random = random.Random(SEED)
        self.nodes = [Node(i) for i in (1, 2, 3)]
        self.turn = 0
        self.counted = 0
        self.loaded_bytes = 0
        self.stopping = threading.Event()
        self.threads = []

    def next(self):
        self.turn += 1
        return self.nodes[self.turn % 3]

    def others(self, node):
        return [n for n in self.nodes if n is not node]

    def start_all(self):
        for n in self.nodes:
            if n.process is None or n.process.poll() is not None:
                ended = 0 if n.process is None else n.process.returncode
                if ended not in (0, -signal.SIGKILL, DIED, GAVE_UP):
                    raise RuntimeError(f"node {n.number} ended with {ended}:\n{n.tail()}")
                n.start()

    def wait_ready(self):
        for n in self.nodes:
            if not until(HANG_S, n.ready):
                raise RuntimeError(f"node {n.number} is not ready:\n{n.tail()}")

    def endpoints(self):
        return ",".join(f"127.0.0.1:{n.client}" for n in self.nodes)

    # ---- load ----

    def write(self):
        """Few: a follower that is away must catch up with a log of 64 entries."""
        while not self.stopping.is_set():
            subprocess.run([KVLOAD, "write", "--endpoints", self.endpoints(), "--acked",
                            WORK + "/acked", "--writers", "2", "--seconds", "3",
                            "--deadline-ms", "1500", "--bytes", "100"],
                           stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                           stderr=subprocess.DEVNULL)

    def read(self):
        """Reads through every node: other groups' keys make it forward."""
        conns, i = {}, 0
        while not self.stopping.is_set():
            i += 1
            node = self.nodes[i % 3]
            try:
                if node.client not in conns:
                    conns[node.client] = rpc.Conn(node.client, timeout=1.0)
                conns[node.client].call("kv.get", b"read-%d" % (i % 40))
            except (OSError, EOFError, rpc.RpcError):
                if node.client in conns:
                    conns.pop(node.client).close()
            time.sleep(0.003)

    def load_begin(self):
        self.stopping.clear()
        self.threads = [threading.Thread(target=f) for f in (self.write, self.read)]
        for t in self.threads:
            t.start()

    def load_end(self):
        self.stopping.set()
        for t in self.threads:
            t.join()

    # ---- situations: each makes `node` reach the point, or says False ----

    def fresh(self, name, how="panic", more=""):
        """A new directory, or one that is being made, in a cluster that forms."""
        node = self.nodes[0]
        for n in self.others(node):
            if n.process is None:
                n.start()
        node.start(f"{name}={how}{more}")
        return node.dies(name, HANG_S)

    def full(self, name, how="panic"):
        """No space while the directory is made: the node's identity is urgent.

        What it has written of itself stays for the next start, so the next point gets a
        new directory.
        """
        hit = self.fresh(name, how, ",env_grow=nospace@1..")
        shutil.rmtree(self.nodes[0].dir)
        return hit

    def load(self, name, how="panic"):
        """Waits while the node comes by; a leader of all groups acknowledges to nobody."""
        node = self.next()
        old, new = -1, node.hits(name)
        node.arm(f"{name}={how}@{self.random.randint(1, 20)}")
        while new != old:
            if node.dies(name, 2.5):
                return True
            try:
                old, new = new, node.hits(name)
            except OSError:
                old = -1  # It was just ending.
        node.arm(f"{name}=off")
        return False

    def ask(self, node, method, *params):
        """Until it has an answer."""
        end = time.monotonic() + 60
        while True:
            try:
                with contextlib.closing(rpc.Conn(node.client)) as conn:
                    return conn.call(method, *params)
            except (OSError, EOFError, rpc.RpcError) as e:
                if time.monotonic() >= end or str(e).startswith("BAD_REQUEST"):
                    raise RuntimeError(f"{method}: {e}") from e
                time.sleep(0.02)

    def cross(self, name, how="panic"):
        """Transactions count on keys of all groups, each key first in turn.

        The one that the node dies in is whole or not at all while that node is down, and
        counts once when it is sent again.
        """
        node = max(self.nodes, key=self.leads)
        other = self.others(node)[0]
        node.arm(f"{name}={how}@{self.random.randint(1, 3)}")
        for _ in range(4 * len(COUNTERS)):
            self.counted += 1
            at = self.counted % len(COUNTERS)
            txn = ([], [["incr", k, 1] for k in COUNTERS[at:] + COUNTERS[:at]], [],
                   {"idem": b"count-%d" % self.counted,
                    "stamp": self.ask(other, "hello")[b"time"]})
            with contextlib.suppress(OSError, EOFError, rpc.RpcError):
                with contextlib.closing(rpc.Conn(other.client)) as conn:
                    conn.call("kv.txn", *txn)
            read = self.ask(other, "kv.txn", [], [["get", k] for k in COUNTERS], [])
            seen = {int(r[b"value"] or 0) for r in read[b"results"]}
            self.ask(other, "kv.txn", *txn)
            then = {int(self.ask(other, "kv.get", k)[b"value"] or 0) for k in COUNTERS}
            if seen not in ({self.counted - 1}, {self.counted}) or then != {self.counted}:
                raise RuntimeError(f"transaction {self.counted} left {seen}, then {then}")
            if node.dies(name, 0):
                return True
        node.arm(f"{name}=off")
        return node.dies(name, 0.5)

    def fill(self, name, how, key, value):
        """Puts values until the node ends, however slow the machine is."""
        node = self.next()
        node.arm(f"{name}={how}")
        for i in range(PUTS):
            try:
                rpc.Conn(self.others(node)[0].client).call("kv.put", key(i), value)
            except (OSError, EOFError, rpc.RpcError):
                pass  # It was being written to the node that died, say.
            if node.dies(name, 0):
                return True
        if node.dies(name, 10):
            return True
        node.arm(f"{name}=off")
        return False

    def grow(self, name, how="panic"):
        """New keys make the state's file grow, by 16 MiB at once when it is large."""
        turn = self.turn
        return self.fill(name, how, lambda i: b"new-%d-%d" % (turn, i), LONG)

    def defrag(self, name, how="panic"):
        """Most of the state is deleted. The restart ends the pause between two runs."""
        node = self.next()
        other = self.others(node)[0]
        # The state must shrink by half, and the load has been adding keys to it.
        self.loaded_bytes = self.loaded_bytes or node.state_bytes()
        count = 24 + 2 * self.loaded_bytes // len(LONG)
        node.arm(f"{name}={how}")
        for i in range(count):
            self.ask(other, "kv.put", b"defrag-%d" % i, LONG)
        until(HANG_S, lambda: node.dies(name, 0) or node.state_bytes() > count * len(LONG))
        for i in range(count):
            self.ask(other, "kv.del", b"defrag-%d" % i)
        if not node.dies(name, 0):
            node.kill()
            node.start(f"{name}={how}")
        if node.dies(name, 10):
            return True
        node.arm(f"{name}=off")
        return False

    def round(self, name, how="panic"):
        """Long values fill the journal; the state has them, so old ones go."""
        return self.fill(name, how, lambda i: b"long", LONG)

    def start(self, name, how="panic"):
        node = self.next()
        node.kill()
        node.start(f"{name}={how}")
        return node.dies(name, HANG_S)

    def election(self, name, how="panic"):
        node = self.next()
        node.arm(f"{name}={how}")
        for other in self.others(node):
            if node.dies(name, 0.01):
                return True
            other.kill()
            if node.dies(name, 1.5):
                return True
            other.start()
            until(HANG_S, other.ready)
        node.arm(f"{name}=off")
        return False

    def stop(self, name, how="panic"):
        node = self.next()
        node.arm(f"{name}={how}")
        node.signal(signal.SIGTERM)
        status = node.process.wait(HANG_S)
        if status == 0:
            return False  # It led nothing, perhaps.
        return node.dies(name, 0)

    def leads(self, node):
        groups = json.loads(node.get("/v1/status"))["groups"]
        return sum(g["leader"] == node.number for g in groups)

    def leave_behind(self, node):
        """It ends, until the others' logs have gone past what it holds."""
        other = self.others(node)[0]
        node.kill()
        time.sleep(LIVE_S)
        then = other.hits("log_compacted")
        until(HANG_S, lambda: other.hits("log_compacted") >= then + 8)

    def make(self, name, how="panic"):
        """Another node stays away for a while; the node that leads most is armed."""
        away = self.next()
        self.leave_behind(away)
        maker = max(self.others(away), key=self.leads)
        maker.arm(f"{name}={how}")
        away.start()
        if maker.dies(name, 5):
            return True
        maker.arm(f"{name}=off")
        return False

    def install(self, name, how="panic"):
        node = self.next()
        self.leave_behind(node)
        node.start(f"{name}={how}")
        return node.dies(name, 10)

    def recover(self, name, how="panic"):
        """Dead between switching in and resetting the log; then again at the start."""
        if not self.install("install_switched"):
            return False
        node = self.nodes[self.turn % 3]
        node.start(f"{name}={how}")
        return node.dies(name, 10)

    def truncate(self, name, how="panic"):
        """A leader that is alone stores entries; those of its successors replace them.

        Nothing else writes, so the log grows by these entries only, and its successors
        still have what stands before them.
        """
        node = max(self.nodes, key=self.leads)
        conn = rpc.Conn(node.client)
        for n in self.others(node):
            n.kill()
        written = node.hits("log_written")
        for i in range(40):
            conn.send("kv.put", [b"alone-%d" % i, b"x"])
        stored = until(2, lambda: node.hits("log_written") > written)
        node.kill()
        conn.close()
        for n in self.others(node):
            n.start()
        for n in self.others(node):
            until(HANG_S, n.ready)
        node.start(f"{name}={how}")
        return node.dies(name, 10 if stored else 0.1)

    def repair(self, name, how="panic"):
        """An entry of node 3 is damaged while it is down; its neighbours have it.

        The entry must not be in a checkpoint, or the node would not need it. And node 3
        must not lead its group, or the next leader's first entries would overwrite it.
        Another commit must follow, or the entry would count as a torn write.
        """
        node = self.nodes[2]
        if node.process.poll() is None:
            node.kill()
            node.start(checkpoint_ms=3600000)
            self.wait_ready()
            for i in range(64):
                value = MARK + b"-%d" % self.random.randint(1, 1 << 30)
                at = self.ask(self.nodes[0], "kv.put", b"damage-%d" % i, value)[b"at"]
                group, leader = at[0], at[3]
                if leader != node.number:
                    break
            until(60, lambda: self.equal() == "")
            self.ask(self.nodes[0], "kv.put", b"damage-%d" % i, b"next")
            until(60, lambda: self.equal() == "")
            groups = json.loads(node.get("/v1/status"))["groups"]
            if any(g["id"] == group and g["leader"] == node.number for g in groups):
                return False
            node.kill()
            found = 0
            journals = glob.glob(node.dir + "/log/*.journal")
            for path in journals + [node.dir + "/log/data.mdb"]:
                with open(path, "r+b") as f:
                    data = f.read()
                    at = data.find(value)
                    while at >= 0:
                        found += 1
                        f.seek(at + 3)
                        f.write(bytes([data[at + 3] ^ 1]))
                        at = data.find(value, at + 1)
            if found == 0:
                return False  # It came by a snapshot.
        node.start(f"{name}={how}")
        return node.dies(name, 15)

    # ---- one point, and the end ----

    def rebuild(self, name, how="panic"):
        """A node loses LMDB's meta pages, and completes one rebuild despite the crash."""
        node = self.next()
        node.kill()
        with open(node.dir + "/state/data.mdb", "r+b") as f:
            f.write(bytes(2 * os.sysconf("SC_PAGE_SIZE")))
        node.start(f"{name}={how}")
        if not node.dies(name, HANG_S):
            return False
        node.start()
        self.wait_ready()
        if not until(HANG_S, lambda: not glob.glob(node.dir + "/state/damaged-*")):
            raise RuntimeError(f"the damaged file remains:\n{node.tail()}")
        with open(node.dir + "/REPAIRED") as f:
            if len(f.readlines()) != 1:
                raise RuntimeError("the rebuild does not count once")
        os.remove(node.dir + "/REPAIRED")
        return True

    def point(self, name, situation, how="panic"):
        sentence = f"{name}: a node {WHAT[how]}"
        forms = situation in ("full", "fresh")
        try:
            make = getattr(self, situation)
            for _ in range(1 if forms else 8):
                hit = make(name, how)
                if not forms:
                    self.start_all()
                    self.wait_ready()
                if hit:
                    break
            tap(hit, sentence, "it was not reached")
        except (RuntimeError, OSError, subprocess.SubprocessError) as e:
            tap(False, sentence, e)
            if not forms:
                self.start_all()
                self.wait_ready()

    def equal(self):
        """"" when all groups have equal states at equal indexes everywhere."""
        seen = {}
        for n in self.nodes:
            status = json.loads(n.get("/v1/status"))
            for g in status["groups"] + [status["meta"]]:
                place = (g.get("state_index"), g.get("state_hash"))
                if seen.setdefault(g["id"], place) != place:
                    return f"group {g['id']}: {seen[g['id']]}, node {n.number}: {place}"
        return "" if len(seen) == 5 else f"groups: {sorted(seen)}"

    def finish(self):
        for n in self.nodes:
            if n.process is not None:
                n.kill()


def names_of(situation):
    return SITUATIONS.get(situation, "").split()


def choose(names):
    if PATTERN:
        return fnmatch.filter(names, PATTERN)
    chance = random.Random(SEED)
    return [chance.choice(names_of(s)) for s in SITUATIONS]


def run(cluster, kinds):
    names = list(kinds)
    chosen = choose(names)
    if not chosen:
        raise SystemExit(f"no failpoint matches {PATTERN}")
    hows = {n: {"ERROR": ["panic", "error"], "WRITE": ["panic", "torn"]}.get(
        kinds[n], ["panic"]) if n in chosen else [] for n in names}
    known = {n for s in SITUATIONS for n in names_of(s)}
    print(f"1..{sum(len(h) for h in hows.values()) + 6}")
    print(f"# seed {SEED}")
    tap(set(names) == known, "every point has a situation",
        f"differ: {sorted(set(names) ^ known)}")
    for situation in LOADED:
        if situation == "load":
            cluster.start_all()
            cluster.wait_ready()
            cluster.load_begin()
        for name in names_of(situation):
            for how in hows.get(name, []):
                cluster.point(name, situation, how)
    cluster.load_end()
    cluster.wait_ready()
    for situation in QUIET:
        for name in names_of(situation):
            for how in hows.get(name, []):
                cluster.point(name, situation, how)
    cluster.start_all()
    cluster.wait_ready()
    why = "" if until(HANG_S, lambda: cluster.equal() == "") else cluster.equal()
    tap(why == "", "all nodes hold equal states", why)
    verify = subprocess.run([KVLOAD, "verify", "--endpoints", cluster.endpoints(),
                             "--acked", WORK + "/acked"], capture_output=True, text=True)
    print("#", verify.stdout.strip())
    tap(verify.returncode == 0, "every acknowledged write is there",
        verify.stdout + verify.stderr)
    counts = {int(cluster.ask(n, "kv.get", k)[b"value"] or 0)
              for n in cluster.nodes for k in COUNTERS}
    tap(counts == {cluster.counted}, "each transaction over groups counts once in all",
        f"{counts}, not {cluster.counted}")
    why = [line for n in cluster.nodes for line in open(n.log, errors="replace")
           if "ASSERT" in line or "SIGBUS" in line or (" ERROR " in line and "disk" not in line
                                   and "damaged" not in line and "halt" not in line)]
    tap(not why, "no node found anything else wrong", "".join(why))
    for n in cluster.nodes:
        n.signal(signal.SIGTERM)
    status = [n.process.wait(HANG_S) for n in cluster.nodes]
    tap(status == [0, 0, 0], "all nodes stop cleanly", status)


def main():
    def end(number, frame):
        raise SystemExit(128 + number)

    signal.signal(signal.SIGTERM, end)
    listed = subprocess.run([KVD, "--failpoints"], capture_output=True, text=True,
                            check=True)
    cluster = Cluster()
    try:
        run(cluster, dict(line.split()[:2] for line in listed.stdout.splitlines()))
    finally:
        cluster.stopping.set()
        cluster.finish()
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
