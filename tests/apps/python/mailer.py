"""Sends a mail for each order. Bug: it deletes a job before it has done it."""
import sys
import time
import uuid

import app
import kvd
from kvd import op

sent = app.directory / "sent"


def place_order(kv):
    order = uuid.uuid4().hex
    kv.txn([], [op.put(f"order/{order}", "lamp"), op.put(f"job/{order}", order)])


def send_mail(order):
    time.sleep(0.05)  # The mail server's response time.
    with sent.open("a") as file:
        file.write(order + "\n")


def run(has_bug):
    kv = kvd.Client()
    while app.is_running():
        try:
            place_order(kv)
            for job in list(kv.range("job/")):
                if has_bug:
                    kv.delete(job.key)
                    send_mail(job.value)
                else:
                    send_mail(job.value)
                    kv.delete(job.key)
        except kvd.Error as error:
            print(error)
        time.sleep(0.3)


def check():
    """A mail may be sent twice, but each order has a mail or a job."""
    kv = kvd.Client()
    orders = {item.key.removeprefix("order/") for item in kv.range("order/")}
    waiting = {item.value for item in kv.range("job/")}
    lost = orders - waiting - set(sent.read_text().split())
    if lost:
        sys.exit(f"no mail and no job for order {min(lost)}")


app.main(run, check)
