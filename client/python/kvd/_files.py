"""Reads the files of a context: its URL, secret, certificates and key. kvctl and the Go client have the same rule."""

import codecs
import os

# Control characters, the space, the no-break space, the zero-width space and the byte order mark.
SPACE = "".join(map(chr, range(0x21))) + "\u00a0\u200b\ufeff"


def read_text(path: str | os.PathLike[str]) -> str:
    """Returns a UTF-8 file without its byte order mark and surrounding white space. Raises OSError or ValueError."""
    with open(path, "rb") as file:
        content = file.read()
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        cause = "is UTF-16"
    elif b"\0" in content:
        cause = "has a NUL byte"
    else:
        try:
            return content.decode().strip(SPACE)
        except UnicodeDecodeError:
            cause = "is not valid UTF-8"
    raise ValueError(f"{os.fspath(path)} {cause}; save it as UTF-8 text")
