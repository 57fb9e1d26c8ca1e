#!/usr/bin/env python3
"""Increments a counter under a lock, and fails if an increment was lost."""
import os, sys, time
import kvd

kv = kvd.Client()
if "--unfenced" in sys.argv:
    kv = kv.unfenced()  # Its requests do not carry the lock's fencing token.
end = time.monotonic() + float(os.environ.get("KVJEPSEN_SECONDS", 10))
while time.monotonic() < end:
    try:
        with kv.lock("counter", ttl=1):
            value = int(kv.get("counter") or 0) + 1
            time.sleep(0.1)  # The work that the lock protects.
            kv.put("counter", str(value))
            if kv.incr(f"written/{value}") > 1:
                sys.exit(f"lost update: the counter was set to {value} twice")
    except kvd.Error as error:
        print(f"{type(error).__name__}: {error}")
