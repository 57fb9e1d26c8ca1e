"""What the Python applications share: their argument, directory and running time."""
import os
import pathlib
import sys
import time

directory = pathlib.Path(os.environ["KVJEPSEN_DIR"])
_end = time.monotonic() + float(os.environ["KVJEPSEN_SECONDS"])


def is_running():
    return time.monotonic() < _end


def main(run, check=None):
    """Calls run(has_bug) for the argument `bug` or `fixed`, and check() for `check`."""
    if sys.argv[1:] in (["bug"], ["fixed"]):
        run(sys.argv[1] == "bug")
    elif sys.argv[1:] == ["check"] and check:
        check()
    else:
        sys.exit(f"usage: {sys.argv[0]} bug|fixed{'|check' if check else ''}")
