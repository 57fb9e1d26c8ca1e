#!/usr/bin/python3
"""tests/e2e/state_page.py DATA_DIR KIND - zeroes one page in use of a stopped node's state.

KIND is leaf or branch (of the rows), freelist, meta (LMDB's newer meta page), or notes.
"""
import struct
import sys

HEAD, BRANCH = 16, 1


def main(path, kind):
    with open(path, "r+b") as file:
        data = file.read()
        size = struct.unpack_from("<I", data, 40)[0]

        def number(at):
            return struct.unpack_from("<Q", data, at)[0]

        def nodes(page):
            lower = struct.unpack_from("<H", data, page * size + 12)[0]
            offsets = struct.unpack_from(f"<{(lower - HEAD) // 2}H", data, page * size + HEAD)
            return [page * size + offset for offset in offsets]

        def is_branch(page):
            return data[page * size + 10] & BRANCH

        def middle_leaf(page):
            while is_branch(page):
                children = nodes(page)
                page = number(children[len(children) // 2]) & (1 << 48) - 1
            return page

        meta = max((0, 1), key=lambda page: number(page * size + 144))
        roots = {}
        for at in nodes(number(meta * size + 128)):
            length = struct.unpack_from("<H", data, at + 6)[0]
            roots[data[at + 8:at + 8 + length]] = number(at + 8 + length + 40)
        assert is_branch(roots[b"rows"]), "the state is too small"
        page = {"leaf": middle_leaf(roots[b"rows"]), "branch": roots[b"rows"], "meta": meta,
                "freelist": number(meta * size + 80), "notes": roots[b"node"]}[kind]
        file.seek(page * size)
        file.write(bytes(size))


if __name__ == "__main__":
    main(sys.argv[1] + "/state/data.mdb", sys.argv[2])
