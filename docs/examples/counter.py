#!/usr/bin/env python3
"""Increments a counter under a lock, and fails if an increment was lost."""
import os, sys, time
import kvd

kv = kvd.Client()
end = time.monotonic() + float(os.environ.get("KVJEPSEN_SECONDS", 10))
while time.monotonic() < end:
    try:
        with kv.lock("counter", ttl=1) as lock:
            # The lock's own get() and put() send its fencing token.
            store: kvd.Lock | kvd.Client = lock if "--fence" in sys.argv else kv
            value = int(store.get("counter") or 0) + 1
            time.sleep(0.1)  # The work that the lock protects.
            store.put("counter", str(value))
    except kvd.Error as error:
        print(f"{type(error).__name__}: {error}")
        continue
    if kv.incr(f"written/{value}") > 1:
        sys.exit(f"lost update: the counter was set to {value} twice")
