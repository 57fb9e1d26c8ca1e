"""tests/e2e/paused_client.py ENDPOINTS PREFIX - the Python client's writes for paused_node.py.

Each write has its own client, so that its first attempt goes to the paused node.
"""
import sys

import kvd

endpoints, prefix = sys.argv[1:]
clients = [kvd.Client(endpoints, ordered=True, timeout=20) for _ in range(4)]
for client in clients:
    for key in ("count", "order", "deleted", "tree/leaf"):
        client.put(prefix + key, "0")
print("ready", flush=True)
sys.stdin.readline()
clients[0].incr(prefix + "count")
clients[1].put(prefix + "order", "placed")
clients[2].delete(prefix + "deleted")
clients[3].delete_prefix(prefix + "tree/")
