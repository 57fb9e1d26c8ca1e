"""Counts likes in two threads. Bug: it writes the total back without a comparison."""
import sys
import threading
import time
import uuid

import app
import kvd
from kvd import compare, op


def like(kv, has_bug):
    total = kv.get("total")
    is_unchanged = compare.exists("total", False) if total is None else compare.value("total", "=", total)
    writes = [op.put("total", str(int(total or 0) + 1)), op.put(f"like/{uuid.uuid4().hex}", "")]
    kv.txn([] if has_bug else [is_unchanged], writes)


def serve(kv, offset, has_bug):
    """The threads' requests arrive half a second apart, so they rarely overlap."""
    while app.is_running():
        time.sleep(1 - (time.time() + offset) % 1)
        try:
            like(kv, has_bug)
        except kvd.Error as error:
            print(error)


def run(has_bug):
    kv = kvd.Client()
    other = threading.Thread(target=serve, args=(kv, 0.5, has_bug))
    other.start()
    serve(kv, 0, has_bug)
    other.join()


def check():
    kv = kvd.Client()
    total, likes = int(kv.get("total") or 0), kv.count("like/")
    if total != likes:
        sys.exit(f"the total is {total}, but there are {likes} likes")


app.main(run, check)
