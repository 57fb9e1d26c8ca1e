"""Endpoints and credentials, from arguments, a URL, the environment or a context of kvctl."""

import base64
import os
import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

from ._files import read_text
from ._http import Connection, Target, connect
from ._io import Nested, log
from ._tls import Certificates

DEFAULT_ENDPOINTS = "127.0.0.1:7410,127.0.0.1:7420,127.0.0.1:7430"
Endpoints = str | Sequence[str] | None
Tls = ssl.SSLContext | str | os.PathLike[str] | None


class Url(NamedTuple):
    scheme: str
    user: str
    secret: str
    nodes: list[str]
    ca: str


def _parse(text: str) -> Url:
    url = re.fullmatch(r"(?:(kvds?)://)?(?:([^:/]*)(?::([^/]*))?@)?([^/?@]+)/?(?:\?ca=(.+))?", text.strip())
    nodes = [node.strip() for node in url[4].split(",")] if url else []
    ports = [re.fullmatch(r"(?:\[[\w:.%]+\]|[\w.-]+):(\d{1,5})", node) for node in nodes]
    if not url or not all(port and int(port[1]) < 65536 for port in ports):
        raise ValueError("invalid endpoints; use HOST:PORT,... or kvds://USER@HOST:PORT,.../?ca=FILE")
    return Url(url[1] or "", unquote(url[2] or ""), unquote(url[3] or ""), nodes, unquote(url[5] or ""))


def _locate(endpoints: Endpoints, context: str | None) -> tuple[Url, str]:
    """Returns the URL, and the directory of the context if its credentials apply."""
    name = context
    if endpoints is None and not context:
        endpoints, name = os.environ.get("KVCTL_ENDPOINTS") or None, os.environ.get("KVCTL_CONTEXT")
    given = None if endpoints is None else _parse(endpoints if isinstance(endpoints, str) else ",".join(endpoints))
    if not name or name == "none" or (given and given.scheme and not context):
        return given or _parse(DEFAULT_ENDPOINTS), ""
    home = os.environ.get("XDG_CONFIG_HOME") or "~/.config"
    directory = os.path.abspath(os.path.expanduser(name if "/" in name else f"{home}/kvctl/{name}"))
    try:
        url = _parse(read_text(Path(directory, "url")))
    except OSError as error:
        raise ValueError(f"cannot read the context {name}: {error}; see: kvctl context") from None
    if given and (given.scheme or not set(given.nodes) <= set(url.nodes)):  # Other hosts get no credentials.
        if context:
            raise ValueError(f"endpoints must be HOST:PORT items that the context {name} lists; omit one of the two")
        return given, ""
    return url._replace(nodes=(given or url).nodes), directory if url.scheme == "kvds" else ""


class Config:
    def __init__(self, endpoints: Endpoints, context: str | None, tls: Tls, user: str | None, secret: str | None) -> None:
        url, directory = _locate(endpoints, context)
        self.nodes = url.nodes
        self._user, self._secret = user or url.user, secret or url.secret
        self._secret_file = Path(directory, "secret") if directory and self._user and not self._secret else None
        try:
            self._load_secret()
        except OSError as error:
            raise ValueError(f"cannot read the secret: {error}") from None
        self._tls: ssl.SSLContext | Certificates | None = None
        if isinstance(tls, (str, os.PathLike)):
            if not os.path.isdir(tls):
                raise ValueError(f"tls={tls} is not a directory; pass the one with ca.crt, tls.crt and tls.key")
            self._tls = Certificates(url.ca, os.fspath(tls))
        elif tls is not None:
            self._tls = tls
        elif url.scheme == "kvds":
            self._tls = Certificates(url.ca, directory)
        elif self._user or self._secret or url.ca:
            raise ValueError("a login or a CA needs TLS; use kvds:// endpoints, or pass tls")

    def _load_secret(self) -> None:
        if self._secret_file and self._secret_file.exists():
            self._secret = read_text(self._secret_file) or self._secret

    async def connect(self, io: Nested, target: Target, host: str) -> Connection:
        try:
            self._load_secret()
        except (OSError, ValueError) as error:
            log.warning("cannot read the changed secret; the previous one stays in use: %s", error)
        if isinstance(self._tls, Certificates):
            return await self._tls.connect(io, target, host)
        return await connect(io, target, host, self._tls)

    def login_header(self) -> bytes:
        if not self._secret:
            return b""
        return b"Authorization: Basic %s\r\n" % base64.b64encode(f"{self._user}:{self._secret}".encode())
