"""Serves a price from a cache. Bug: after one error, the cache is never refreshed again."""
import sys
import threading
import time

import app
import kvd

# Both count changes of the price. The second takes longer than a refresh that times out.
USUAL_LAG_MAX = 5
MISSED_CHANGES_MAX = 60


def refresh(kv, cache, has_failed, has_bug):
    while True:
        try:
            cache["price"] = int(kv.get("price") or 0)
        except kvd.Error as error:
            print("cannot refresh the cache:", error)
            has_failed.set()
            if has_bug:
                return
        time.sleep(0.5)


def run(has_bug):
    kv = kvd.Client()
    cache = {"price": 0}
    has_failed = threading.Event()
    threading.Thread(target=refresh, args=(kv, cache, has_failed, has_bug), daemon=True).start()
    missed = []
    # After the faults, it goes on until the cache is current or has missed too much.
    while app.is_running() or len(missed) > USUAL_LAG_MAX:
        try:
            missed.append(kv.incr("price"))
        except kvd.Error as error:
            print("cannot change the price:", error)
        missed = [price for price in missed if price > cache["price"]]
        if has_failed.is_set():  # An outage excuses what was missed so far.
            has_failed.clear()
            missed = missed[-USUAL_LAG_MAX - 1 :]
        if len(missed) > MISSED_CHANGES_MAX:
            sys.exit(f"the cache is stale: it has {cache['price']}, and kvd has {missed[-1]}")
        time.sleep(0.2)


app.main(run)
