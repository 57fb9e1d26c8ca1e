#!/usr/bin/python3
"""tests/clients/fork.py - children use their parent's client, and leave its lock alone."""
import os
import sys

import kvd

kv = kvd.Client(timeout=60)
children = []
with kv.lock("fork", ttl=60) as lock:
    for name in "abc":
        children.append(os.fork())
        if children[-1] == 0:
            sys.exit(any(kv.incr(f"fork/{name}") != i for i in range(1, 51)))  # Leaves the with block.
    assert all(kv.incr("fork/parent", 1000) == 1000 * i for i in range(1, 51))
    assert all(os.waitpid(child, 0)[1] == 0 for child in children)
    lock.put("fork/held", "yes")
