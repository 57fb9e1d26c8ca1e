"""Creates accounts and logs them in. Bug: the login is a stale read, which can miss the account."""
import sys
import time
import uuid

import app
import kvd


def run(has_bug):
    front_end, login_service = kvd.Client(), kvd.Client()
    level = "stale" if has_bug else "linearizable"
    while app.is_running():
        account = f"account/{uuid.uuid4().hex}"
        try:
            front_end.put(account, "active")
            time.sleep(0.2)  # The browser follows a redirect to the login page.
            if login_service.get(account, level=level) is None:
                sys.exit(f"login refused: {account} was created, but is not found")
        except kvd.Error as error:
            print(error)
            time.sleep(0.2)


app.main(run)
