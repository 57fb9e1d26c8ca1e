#!/usr/bin/python3
"""tests/e2e/bank.py - money moves between accounts by kv.txn; none comes or goes.

    bank.py SECONDS PORT[,PORT...] [PREFIX]

Each account is a key behind PREFIX: {bank}, or one without a tag for keys of many groups. A
transfer reads two of them in one transaction, and in a second one, if neither revision has
changed, writes both and counts itself. A reader sums all accounts up in one transaction all
the time. Prints "going" whenever both have got on, and at its end, which SIGTERM brings
forward, "moved=N refused=N unknown=N". Exit status 1 when a sum was wrong.
"""
import random
import signal
import sys
import threading
import time

import rpc

ACCOUNTS, EACH, WRITERS = 8, 100, 6
PREFIX = sys.argv[3].encode() if len(sys.argv) > 3 else b"{bank}"


def key(i):
    return PREFIX + b"%d" % i


class Bank:
    def __init__(self, ports, seconds):
        self.ports = ports
        self.end = time.monotonic() + seconds
        self.moved = self.refused = self.unknown = self.reads = self.told = 0
        self.lock = threading.Lock()
        self.wrong = []

    def run(self, work, seed):
        """Calls work(conn, random) until the time is over; a lost node is left."""
        chance, conn = random.Random(seed), None
        while time.monotonic() < self.end and not self.wrong:
            try:
                conn = conn or rpc.Conn(chance.choice(self.ports), timeout=1.5)
                work(conn, chance)
            except rpc.RpcError as e:
                if e.code not in ("UNKNOWN", "NO_LEADER", "TIMEOUT", "BUSY", "NOT_LEADER"):
                    self.wrong.append(str(e))
                with self.lock:
                    self.unknown += e.code == "UNKNOWN"
                time.sleep(0.02)
            except (OSError, EOFError):
                with self.lock:
                    self.unknown += 1
                conn = None
                time.sleep(0.02)

    def transfer(self, conn, chance):
        a, b = (key(i) for i in chance.sample(range(ACCOUNTS), 2))
        got = conn.call("kv.txn", [], [["get", a], ["get", b]], [], {"deadline_ms": 1000})
        one, two = got[b"results"]
        amount = chance.randint(1, 20)
        if int(one[b"value"]) < amount:
            return
        done = conn.call(
            "kv.txn",
            [["rev", a, "=", one[b"rev"]], ["rev", b, "=", two[b"rev"]]],
            [["put", a, b"%d" % (int(one[b"value"]) - amount)],
             ["incr", b, amount]],
            [["get", a]], {"deadline_ms": 1000})
        with self.lock:
            if done[b"succeeded"]:
                self.moved += 1
            else:
                self.refused += 1

    def read(self, conn, chance):
        has_tag = b"}" in PREFIX
        reads = ([["range", PREFIX, PREFIX + b"~"]] if has_tag
                 else [["get", key(i)] for i in range(ACCOUNTS)])
        got = conn.call("kv.txn", [], reads, [], {"deadline_ms": 1000})[b"results"]
        items = ([value for _, value, _ in got[0][b"items"]] if has_tag
                 else [r[b"value"] for r in got])
        total = sum(int(value or 0) for value in items)
        with self.lock:
            self.reads += 1
            if self.moved >= self.told + 5:
                self.told = self.moved
                print("going", flush=True)
        if len(items) != ACCOUNTS or total != ACCOUNTS * EACH:
            self.wrong.append(f"sum {total} of {items}")


def main(argv):
    if len(argv) not in (3, 4):
        raise SystemExit(__doc__)
    ports = [int(p) for p in argv[2].split(",")]
    conn = rpc.Conn(ports[0], timeout=60)
    conn.call("kv.txn", [], [["put", key(i), b"%d" % EACH] for i in range(ACCOUNTS)], [],
              {"deadline_ms": 60000})
    bank = Bank(ports, float(argv[1]))
    signal.signal(signal.SIGTERM, lambda *_: setattr(bank, "end", 0))
    threads = [threading.Thread(target=bank.run, args=(bank.transfer, i))
               for i in range(WRITERS)]
    threads += [threading.Thread(target=bank.run, args=(bank.read, 100 + i))
                for i in range(2)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    print(f"moved={bank.moved} refused={bank.refused} unknown={bank.unknown} "
          f"reads={bank.reads}")
    for line in bank.wrong[:5]:
        print("wrong:", line)
    return 1 if bank.wrong or bank.moved == 0 or bank.reads == 0 else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv))
