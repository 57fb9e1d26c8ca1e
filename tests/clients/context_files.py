#!/usr/bin/python3
"""tests/clients/context_files.py - kvctl, Python and Go read the same forms of a context's files.

    context_files.py GO_DRIVER CONTEXT...

Each context must be able to write the keys under shop/. Its files are tried in each form, one at a time.
"""
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import kvd

# A name, the file for a text, and the cause for which it is refused.
FORMS = [
    ("without a line end", lambda text: text.encode(), None),
    ("with a byte order mark and CRLF", lambda text: (text + "\n").replace("\n", "\r\n").encode("utf-8-sig"), None),
    ("within white space", lambda text: f"\n \t{text} \u00a0\n\n".encode(), None),
    ("in UTF-16", lambda text: text.encode("utf-16"), "is UTF-16"),
    ("in UTF-16 without a mark", lambda text: text.encode("utf-16-le"), "has a NUL byte"),
    ("in Latin-1", lambda text: f"{text}\n\u00e9\n".encode("latin-1"), "is not valid UTF-8"),
]


def with_kvctl(context):
    run = subprocess.run(["kvctl", "--context", context, "--timeout", "1m", "put", "shop/k", "1"], capture_output=True, text=True)
    return run.stderr if run.returncode else "ok"


def with_python(context):
    try:
        client = kvd.Client(context=context, timeout=60)
    except ValueError as error:
        return str(error)
    with client:
        client.put("shop/k", "1")
    return "ok"


def with_go(context):
    return subprocess.check_output([sys.argv[1]], input=f"put-in-context {context} shop/k\n", text=True).strip()


def failures(original, name):
    text = Path(original, name).read_text().strip()
    for form, encode, cause in FORMS:
        with tempfile.TemporaryDirectory() as directory:
            context = shutil.copytree(original, f"{directory}/context")
            path = Path(context, name)
            path.write_bytes(encode(text))
            for client in with_kvctl, with_python, with_go:
                said = client(context)
                if not (str(path) in said and cause in said if cause else said == "ok"):
                    yield f"{name} {form}, {client.__name__}: {said}"


files = {path.name: context for context in sys.argv[2:] for path in Path(context).iterdir()}
wrong = [line for name in ("url", "secret", "ca.crt", "tls.crt", "tls.key") for line in failures(files[name], name)]
sys.exit("\n".join(wrong) or None)
