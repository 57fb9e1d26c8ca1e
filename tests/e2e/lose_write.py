#!/usr/bin/python3
"""tests/e2e/lose_write.py FILE PORT KEY... - undoes a write in a node's state file.

Sets the keys to "older" and then to "newer", through the node at PORT. It then puts the
older bytes of their rows back into FILE, with valid checksums, as a lost disk write does.
"""
import re
import struct
import sys
import time

from rpc import Conn

ROW_KEY_PREFIX_BYTES = 9
LMDB_NODE_BYTES = 8


def rows_find(path: str, key: str, marker: str) -> list[tuple[int, bytes]]:
    """Returns the offset and bytes of each stored copy of the row that has the marker."""
    with open(path, "rb") as file:
        data = file.read()
    found = []
    for match in re.finditer(re.escape(key.encode()), data):
        head = match.start() - ROW_KEY_PREFIX_BYTES - LMDB_NODE_BYTES
        size, _, key_size = struct.unpack_from("<IHH", data, head)
        row = data[match.end():match.end() + size]
        if key_size == ROW_KEY_PREFIX_BYTES + len(key) and marker.encode() in row:
            found.append((match.end(), row))
    return found


def store(path: str, conn: Conn, keys: list[str], value: str) -> dict[str, bytes]:
    """Writes the keys, and returns their rows once a checkpoint has stored them."""
    end = time.monotonic() + 120
    for key in keys:
        conn.call("kv.put", key, value)
    while not all(rows_find(path, key, value) for key in keys):
        assert time.monotonic() < end, "no checkpoint"
        time.sleep(0.05)
    return {key: rows_find(path, key, value)[0][1] for key in keys}


def main(path: str, port: str, *names: str) -> None:
    conn, keys = Conn(int(port)), list(names)
    older = store(path, conn, keys, "older")
    store(path, conn, keys, "newer")
    # The next checkpoint shows that this one has ended, and that its delta is dropped.
    store(path, conn, [f"{{{keys[0]}}}later"], "later")
    with open(path, "r+b") as file:
        for key in keys:
            for offset, _ in rows_find(path, key, "newer"):
                file.seek(offset)
                file.write(older[key])


if __name__ == "__main__":
    main(*sys.argv[1:])
