"""tests/bench/churn.py PORT PID ranges|expiry|write - run by churn.sh."""
import glob
import multiprocessing
import os
import re
import sys
import time
import urllib.request

import msgpack
from rpc import Conn

PORT, PID = map(int, sys.argv[1:3])
JOBS = 20000
RESULTS = 300_000
DAY_MS = 86_400_000
conn = Conn(PORT)


def many(calls):
    """Sends the calls in one write, and waits for their replies."""
    conn.send_raw(b"".join(msgpack.packb([0, i, c[0], c[1:]]) for i, c in enumerate(calls)))
    for _ in calls:
        if (error := conn.receive()[2]) is not None:
            raise SystemExit(f"churn: {error!r}")


def cpu_us(thread="*"):
    total = 0
    for path in glob.glob(f"/proc/{PID}/task/{thread}/schedstat"):
        with open(path) as file:
            total += int(file.read().split()[0])
    return total / 1000


def poll(prefix):
    return ("kv.range", prefix, None, {"prefix": True, "limit": 1})


def first_key_us(prefix):
    """The mean CPU time of the event loop for the next 1,000 polls, 50 at a time."""
    before = cpu_us(PID)
    for _ in range(20):
        many([poll(prefix)] * 50)
    return (cpu_us(PID) - before) / 1000


def jobs_pass(prefix, is_stored):
    parts = [[f"{prefix}{n:09}" for n in range(first, first + 100)] for first in range(0, JOBS, 100)]
    many([("kv.txn", None, [["put", key, "job"] for key in part], None) for part in parts])
    if is_stored:
        time.sleep(3)  # A group that is idle for a second writes a checkpoint.
    many([("kv.txn", None, [["del", key] for key in part], None) for part in parts])


def ping_forever(longest_us):
    """Records the most CPU time that the event loop used while one ping waited."""
    own = Conn(PORT)
    while True:
        before = cpu_us(PID)
        own.call("session.open")
        longest_us.value = max(longest_us.value, cpu_us(PID) - before)


def longest_wait_ms(calls):
    longest_us = multiprocessing.Value("d", 0.0, lock=False)
    pinger = multiprocessing.get_context("fork").Process(target=ping_forever, args=(longest_us,))
    pinger.start()
    time.sleep(0.1)
    longest_us.value = 0
    many(calls)
    time.sleep(0.1)
    pinger.terminate()
    pinger.join()
    return longest_us.value / 1000


def ranges():
    for name, is_stored in (("memory", False), ("LMDB", True)):
        prefix = f"{{{name}}}"
        conn.call("kv.put", prefix + "z", "job")
        fresh = min(first_key_us(prefix) for _ in range(3))
        jobs_pass(prefix, is_stored)
        first, later = first_key_us(prefix), first_key_us(prefix)
        print(f"| First key after {JOBS:,} deletes of keys in {name} | {first / fresh:.1f} times a fresh "
              f"prefix's {fresh:.1f} µs for the first 1,000 polls, then {later / fresh:.1f} times |")
    jobs_pass("{empty}", True)
    ms = longest_wait_ms([poll("{empty}")] * 900)
    print(f"| Longest wait of a client under 900 polls of an empty queue | {ms:.1f} ms of CPU time |")


def expired_count():
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    metrics = opener.open(f"http://127.0.0.1:{PORT + 2}/metrics").read().decode()
    return sum(map(int, re.findall(r"^kvd_group_receipts_expired_total\S* (\d+)", metrics, re.M)))


def expiry():
    """Stores day-long results, of which a quarter has reached the end of its day 20 s later."""
    due = time.time() + 20
    before = cpu_us()
    for first in range(0, RESULTS, 100):
        left_ms = max(1, int((due - time.time()) * 1000))
        many([("kv.put", f"paid/{n % 10000}", b"v" * 256,
               {"idem": os.urandom(16).hex(), "idem_ttl_ms": DAY_MS if n % 4 else left_ms})
              for n in range(first, first + 100)])
    time.sleep(3)  # For the checkpoints.
    put_us = (cpu_us() - before) / RESULTS
    before = cpu_us()
    if expired_count() > 0:
        raise SystemExit("churn: results expired during the puts")
    # A group that had no results looks for them five minutes after its start.
    while True:
        time.sleep(1)
        used = cpu_us()
        if expired_count() > 0:
            break
        before = used
    while expired_count() < 0.9 * RESULTS / 4:
        time.sleep(1)
    time.sleep(3)
    expiry_us = (cpu_us() - before) / expired_count()
    print(f"| Expiry of one of {RESULTS:,} day-long idempotency keys | {expiry_us:.1f} µs of CPU time; "
          f"its put took {put_us:.1f} µs |")


if sys.argv[3] == "ranges":
    ranges()
elif sys.argv[3] == "expiry":
    expiry()
else:
    many([("kv.put", "config", b"v" * 100000)] * 30)
