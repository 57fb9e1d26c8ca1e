"""The program for the blocking Python client; see README.md.

FAULTS_BUG=retry repeats an increment whose outcome is unknown, and FAULTS_BUG=no-token writes without the lock's token.
"""

import os
import threading
import time
import traceback

import kvd
from kvd import op

from python_common import COPY, LOCKS, PACE, POSITION, TTL, Call, is_stopped, record, record_version

BUG = os.environ.get("FAULTS_BUG")
kv = kvd.Client()


def increment():
    while BUG == "retry":
        try:
            # With a second address, the client's own retry would usually hide a lost response.
            with kvd.Client(os.environ["KVCTL_ENDPOINTS"].split(",")[0], timeout=0.2) as impatient:
                return impatient.incr(f"count/{COPY}")
        except (kvd.OutcomeUnknown, kvd.Unavailable):
            pass
    return kv.incr(f"count/{COPY}")


def count():
    session, number = kv.session(), 0
    while not is_stopped():
        number += 1
        with Call("incr") as call:
            call.result = increment()
        with Call("txn", number):
            kv.txn(then=[op.incr(f"pair/{COPY}/a"), op.incr(f"pair/{COPY}/b"), op.incr(f"txn/{COPY}/{number}"),
                         op.incr("total")])
        with Call("create") as call:
            call.result = int(kv.cas(f"new/{COPY}/{number}", None, "1"))
        with Call("session") as call:
            call.result = session.get("total") or 0
        time.sleep(PACE)


def update(lock):
    """Returns whether the lock's holder may continue."""
    store = kv.unfenced() if BUG == "no-token" else lock
    with Call("get") as read:
        value = int(store.get(f"guarded/{lock.name}") or 0) + 1
    if not read.is_ok:
        return False
    time.sleep(PACE)
    now = time.time()
    if not lock.lost.is_set():
        record("holds", lock.name, lock.token, now)
    record("writing", lock.name)
    with Call("put", lock.name, lock.token, value) as write:
        store.put(f"guarded/{lock.name}", str(value))
    return write.is_ok


def contend(name, wait, seconds):
    while not is_stopped():
        with Call("lock", name) as call:
            lock = kv.lock(name, ttl=TTL, wait=wait)
            call.result = lock.token
        if call.is_ok:
            end = time.time() + seconds
            while update(lock) and time.time() < end and not is_stopped():
                pass
            if lock.lost.is_set():
                record("lost", name)
            with Call("release"):
                lock.release()
        time.sleep(PACE)


def watch():
    while True:
        try:
            for event in kv.watch("pair/", prefix=True, pos=POSITION):
                record("event", event.key, event.value)
        except kvd.Unavailable:  # Only the start of a stream raises this.
            time.sleep(PACE)
        except kvd.Compacted:
            record("compacted")
            return


def follow():
    cache = kv.follow("pair/", min_interval=PACE)
    while True:
        try:
            record_version(cache.next(timeout=1))
        except (TimeoutError, kvd.Unavailable):
            pass
        record("fresh", time.time() - cache.age)


def start(target, *args):
    thread = threading.Thread(target=target, args=args)
    thread.start()
    return thread


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = crash
start(watch)
start(follow)
for writer in [start(count), *(start(contend, *lock) for lock in LOCKS)]:
    writer.join()
record("done")
