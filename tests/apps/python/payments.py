"""Charges orders. Bug: it takes an unknown outcome for a failure, and charges again."""
import sys
import time
import uuid

import app
import kvd
from kvd import op


def charge(kv, order, has_bug):
    writes = [op.incr(f"charges/{order}"), op.incr("revenue", 25)]
    if has_bug:
        kv.txn([], writes)
    else:
        kv.txn([], writes, idem=order)


def run(has_bug):
    kv = kvd.Client()
    order = uuid.uuid4().hex
    while app.is_running():
        try:
            charge(kv, order, has_bug)
            order = uuid.uuid4().hex
        except kvd.Error as error:
            print(f"trying order {order} again:", error)
        time.sleep(0.2)


def check():
    for item in kvd.Client().range("charges/"):
        if item.value != "1":
            sys.exit(f"charged more than once: {item.key} is {item.value}")


app.main(run, check)
