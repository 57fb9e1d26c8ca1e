#!/usr/bin/python3
"""tests/e2e/stale_rows.py CLUSTER_DIR PORT... - the clients of 510_stale_rows.sh.

Each case has its own group. It changes a row, and puts the row's older bytes back into
the state file of the group's leader, as a lost disk write does. A write then depends on
that row. Whatever the write is told must be true of the other nodes.
"""
import re
import socket
import struct
import sys
import time

from rpc import Conn, RpcError, leaders, text

DIRECTORY, PORTS = sys.argv[1], [int(port) for port in sys.argv[2:]]
ROW_KEY_PREFIX_BYTES = 9
LMDB_NODE_BYTES = 8
used_groups: set[int] = set()


def wait_for(find):
    end = time.monotonic() + 60
    while not (found := find()):
        if time.monotonic() > end:
            raise TimeoutError(find)
        time.sleep(0.05)
    return found


def attempt(method, *params):
    """Returns None if the request fails, or its outcome is unknown."""
    conn = Conn(PORTS[0])
    try:
        return text(conn.call(method, *params))
    except RpcError:
        return None
    finally:
        conn.close()


def call(method, *params):
    return wait_for(lambda: attempt(method, *params))


def key_in_new_group(name):
    for number in range(1000):
        key = f"{name}-{number}"
        group = call("kv.get", key)["at"][0]
        if group not in used_groups:
            used_groups.add(group)
            return key
    raise AssertionError("too few groups")


def path_of(node):
    return f"{DIRECTORY}/n{node}/data/state/data.mdb"


def rows_find(node, key, marker):
    """Returns the offset and bytes of each stored copy of the row that has the marker."""
    with open(path_of(node), "rb") as file:
        data = file.read()
    found = []
    for match in re.finditer(re.escape(key.encode()), data):
        head = match.start() - ROW_KEY_PREFIX_BYTES - LMDB_NODE_BYTES
        size, _, key_size = struct.unpack_from("<IHH", data, head)
        row = data[match.end():match.end() + size]
        if key_size == ROW_KEY_PREFIX_BYTES + len(key) and marker.encode() in row:
            found.append((match.end(), row))
    return found


def write_lose(key, write):
    """Calls write("older") and write("newer"), and undoes the second at the leader."""
    node = leaders(f"127.0.0.1:{PORTS[0]}")[call("kv.get", key)["at"][0]]
    write("older")
    older = wait_for(lambda: rows_find(node, key, "older"))[0][1]
    write("newer")
    wait_for(lambda: rows_find(node, key, "newer"))
    # The next checkpoint shows that this one has ended, and that its delta is dropped.
    call("kv.put", f"{{{key}}}later", "later")
    wait_for(lambda: rows_find(node, f"{{{key}}}later", "later"))
    with open(path_of(node), "r+b") as file:
        for offset, newer in rows_find(node, key, "newer"):
            assert len(newer) == len(older)
            file.seek(offset)
            file.write(older)
    return node


def stale_key(name):
    key = key_in_new_group(name)
    return key, write_lose(key, lambda value: call("kv.put", key, value))


def value_of(key, bad_node):
    """Reads at a healthy replica, once it has applied all that is committed."""
    conn, marker = Conn(PORTS[bad_node % len(PORTS)]), key + "last" if "{" in key else f"{{{key}}}last"
    call("kv.put", marker, "x")
    wait_for(lambda: text(conn.call("kv.get", marker, {"level": "stale"}))["value"])
    return text(conn.call("kv.get", key, {"level": "stale"}))["value"]


def cas():
    key, node = stale_key("cas")
    told = attempt("kv.cas", key, "older", "swapped")
    return not (told and told["swapped"]) and value_of(key, node) == "newer"


def append():
    key, node = stale_key("append")
    with socket.create_connection(("127.0.0.1", PORTS[node - 1]), 90) as redis:
        # A value that is renamed is copied into the log.
        redis.sendall(f"MULTI\r\nAPPEND {key} !\r\nRENAME {key} {{{key}}}new\r\nEXEC\r\nQUIT\r\n".encode())
        redis.makefile("rb").read()
    return (value_of(key, node), value_of(f"{{{key}}}new", node)) in [("newer", None), (None, "newer!")]


def lock():
    name = key_in_new_group("lock")

    def acquire(owner):
        call("lock.release", name, 0, {"owner": "older"})
        assert call("lock.acquire", name, {"owner": owner, "ttl_ms": 600000})["acquired"]

    write_lose(name, acquire)
    attempt("lock.release", name, 0, {"owner": "older"})
    told = attempt("lock.acquire", name, {"owner": "third", "ttl_ms": 600000})
    return not (told and told["acquired"])


def transaction():
    other = key_in_new_group("other")
    key, node = stale_key("txn")
    told = attempt("kv.txn", [["value", key, "=", "older"]], [["put", key, "paid"], ["put", other, "paid"]], None)
    return not (told and told["succeeded"]) and (value_of(key, node), value_of(other, node)) == ("newer", None)


for case, sentence in [
    (cas, "a cas does not succeed on the stale value"),
    (append, "APPEND and RENAME do not copy the stale value"),
    (lock, "a held lock is not granted again"),
    (transaction, "a transaction over two groups is not torn"),
]:
    print("ok" if case() else "not ok", sentence, flush=True)
