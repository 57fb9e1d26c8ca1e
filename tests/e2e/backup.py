#!/usr/bin/python3
"""tests/e2e/backup.py - generates load during a backup and reads backups without kvctl; for 221, 340 and 342.

    backup.py rows N                     lines for kvctl import: k00000, k00001, ...
    backup.py write ENDPOINTS            changes those keys until SIGTERM; a line for each change
    backup.py judge BACKUP CHANGES       checks the backup against those changes at its barrier
    backup.py move ENDPOINTS             moves money between accounts of all groups until SIGTERM; a line for each transfer
    backup.py shuffle ENDPOINTS PREFIX   renames and increments keys at both ends of PREFIX until SIGTERM; a line for each transaction
    backup.py whole EXPORT COUNT         checks that an export is sorted, has COUNT keys, and no part of such a transaction
    backup.py money FILE...              the sums of the accounts in backups or exports, each one once
    backup.py sum FILE                   how many keys a backup or export holds, and their hash
    backup.py ending BACKUP SECONDS      the keys with a TTL, which must expire about SECONDS after the barrier
    backup.py knows BACKUP USER SECRET   checks that the user's record has the hash of SECRET
    backup.py redis PORT COMMAND...      commands in RESP, whose answers have one line
    backup.py catch FILE COMMAND...      runs it, stops it once FILE is there; prints its pid, later its status
"""
import base64
import datetime
import hashlib
import json
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import time

from rpc import Conn, RpcError

KEYS, WRITERS, FIRST = 6000, 3, "v" * 500
MOVERS, ACCOUNTS = 8, 6  # Each mover has its own accounts, so movers never conflict.


def rows(count):
    for i in range(int(count)):
        print(json.dumps({"key": f"k{i:05}", "value": FIRST}))


def write(endpoints):
    """Each key has one writer, so its changes are in order. One with an unknown outcome is its last."""
    ports = [int(e.rsplit(":", 1)[1]) for e in endpoints.split(",")]
    over, lock = threading.Event(), threading.Lock()

    def writer(number):
        dice, conn, mine = random.Random(number), None, list(range(number, KEYS, WRITERS))
        while not over.wait(0.002):
            try:
                conn = conn or Conn(dice.choice(ports), timeout=60)
            except OSError:
                continue
            i = dice.choice(mine[:100] if dice.random() < 0.5 else mine)
            key, value = f"k{i:05}", None if dice.random() < 0.25 else f"{dice.random()}"
            began, acked = time.time(), None
            try:
                conn.call("kv.del", key) if value is None else conn.call("kv.put", key, value)
                acked = time.time()
            except (OSError, EOFError, RpcError):
                conn = None
                mine.remove(i)
            with lock:
                print(json.dumps([key, value, began, acked]), flush=True)

    run_until_sigterm(over, writer, WRITERS)


def move(endpoints):
    ports = [int(e.rsplit(":", 1)[1]) for e in endpoints.split(",")]
    over = threading.Event()

    def mover(number):
        dice, conn = random.Random(number), None
        while not over.is_set():
            names = dice.sample([f"acc/{number}/{i}" for i in range(ACCOUNTS)], ACCOUNTS)
            amounts = [1 - ACCOUNTS] + [1] * (ACCOUNTS - 1)
            try:
                conn = conn or Conn(dice.choice(ports), timeout=60)
                conn.call("kv.txn", [], [["incr", *pair] for pair in zip(names, amounts)], [])
                os.write(1, b"moved\n")
            except (OSError, EOFError, RpcError):
                conn = None
                over.wait(0.05)

    run_until_sigterm(over, mover, MOVERS)


def shuffle(endpoints, prefix):
    over = threading.Event()

    def shuffler(number):
        conn = Conn(int(endpoints.split(",")[0].rsplit(":", 1)[1]), timeout=60)
        turn = 0
        while not over.wait(0.002):
            old, new = (f"{prefix}{'az'[t % 2]}/name/{number}/{t}" for t in (turn, turn + 1))
            conn.call("kv.txn", [], [["del", old], ["put", new, "x"], ["incr", f"{prefix}a/sum/{number}", -1],
                                     ["incr", f"{prefix}z/sum/{number}", 1]], [])
            turn += 1
            os.write(1, b"shuffled\n")

    run_until_sigterm(over, shuffler, 2)


def whole(path, count):
    with open(path, encoding="utf-8") as file:
        lines = [json.loads(line) for line in file]
    keys = [line["key"] for line in lines]
    assert keys == sorted(set(keys)), "the keys are not sorted, or repeat"
    for number in range(2):
        sums = [int(line["value"]) for line in lines if line["key"].endswith(f"/sum/{number}")]
        turns = [int(key.rsplit("/", 1)[1]) for key in keys if f"/name/{number}/" in key]
        assert len(turns) == 1 and sums == [-turns[0], turns[0]], f"sums {sums} with names {turns}"
    assert len(keys) == int(count), f"{len(keys)} keys"


def run_until_sigterm(over, work, count):
    signal.signal(signal.SIGTERM, lambda *_: over.set())
    threads = [threading.Thread(target=work, args=(n,)) for n in range(count)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()


def money(*paths):
    accounts = [[int(line["value"]) for key, line in read(p)[0].items() if key.startswith(b"acc/")] for p in paths]
    print(*sorted({str(sum(a)) if a else "none" for a in accounts}))


def read(path):
    """Returns the last line of each key that exists, and the file's last line."""
    keys, line = {}, None
    with open(path, encoding="utf-8") as lines:
        for line in map(json.loads, lines):
            if "again" in line:
                keys = {}
            elif "key" in line or "key_b64" in line:
                keys[bytes_of(line, "key")] = line
    return {k: v for k, v in keys.items() if "gone" not in v}, line


def bytes_of(line, name):
    return line[name].encode() if name in line else base64.b64decode(line[name + "_b64"])


def moment_of(end):
    return datetime.datetime.strptime(end["moment"], "%Y-%m-%dT%H:%M:%S.%f%z").timestamp()


def judge(backup, changes):
    keys, end = read(backup)
    first = moment_of(end)
    last = first + end["took_us"] / 1e6 + 0.002  # The barrier time is truncated to a millisecond.
    may = {f"k{i:05}".encode(): {FIRST} for i in range(KEYS)}
    certain = 0
    with open(changes, encoding="utf-8") as lines:
        for key, value, began, acked in map(json.loads, lines):
            if acked is not None and acked < first:
                may[key.encode()] = {value}
                certain += 1
            elif began < last:
                may[key.encode()].add(value)
    wrong = [k for k in {*may, *keys} if keys.get(k, {}).get("value") not in may.get(k, ())]
    print(f"{certain} changes before the barrier; wrong keys: {len(wrong)} {wrong[:5]}")
    return 1 if wrong or certain < 100 else 0


def sum_of(path):
    pairs = sorted((k, bytes_of(line, "value")) for k, line in read(path)[0].items())
    print(len(pairs), hashlib.sha256(repr(pairs).encode()).hexdigest())


def ending(backup, seconds):
    keys, end = read(backup)
    left = {k.decode(): line["until"] / 1000 - moment_of(end) for k, line in keys.items() if "until" in line}
    print(*(k if -1800 < s - int(seconds) < 10 else f"{k}:{s}" for k, s in sorted(left.items())))


def knows(backup, user, secret):
    with open(backup, encoding="utf-8") as lines:
        row = next(bytes_of(line, "row") for line in map(json.loads, lines) if line.get("user") == user)
    salt, hashed = row[27:43], row[43:75]  # Of the first secret: rpc/user.h.
    return 0 if hashlib.sha256(salt + secret.encode()).digest() == hashed else 1


def redis(port, *commands):
    with socket.create_connection(("127.0.0.1", int(port)), timeout=60) as sock:
        answers = sock.makefile("rb")
        for words in (c.encode().split() for c in commands):
            sock.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))
            answer = answers.readline()
            if answer[:1] not in (b"+", b":"):
                sys.exit(f"{words}: {answer}")


def catch(path, *command):
    """Runs the command in short steps, so that it cannot finish unnoticed."""
    child = subprocess.Popen(command, stdout=sys.stderr)
    while child.poll() is None:
        child.send_signal(signal.SIGSTOP)
        if os.path.exists(path) and os.path.getsize(path) > 0:
            break
        child.send_signal(signal.SIGCONT)
        time.sleep(0.001)
    print(child.pid, flush=True)
    print(child.wait())


if __name__ == "__main__":
    verbs = {f.__name__: f for f in (rows, write, move, shuffle, whole, money, judge, ending, knows, redis, catch)}
    sys.exit({**verbs, "sum": sum_of}[sys.argv[1]](*sys.argv[2:]))
