"""Publishes the load of its machine. Bug: no error handler, so an outage ends the service."""
import os
import time

import app
import kvd


def run(has_bug):
    kv = kvd.Client()
    while app.is_running():
        load = str(os.getloadavg()[0])
        if has_bug:
            kv.put("load/web1", load, ttl=60)
        else:
            try:
                kv.put("load/web1", load, ttl=60)
            except kvd.Error as error:
                print("skipped a report:", error)
        time.sleep(0.5)


app.main(run)
