"""Certificates: a CA from a file or by its hash, and files that are reloaded before a handshake."""

import codecs
import contextlib
import hashlib
import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ._files import read_text
from ._http import Connection, Target, connect
from ._io import Nested, log

# With these ALPN names a node presents tls.crt and its CA, even if it has a public.crt.
NODE_PROTOCOLS = ["http/1.1", "kvd-node"]


def is_refusal(error: Exception) -> bool:
    """Whether one side has rejected the handshake. In TLS 1.3 a node's alert follows the request."""
    reasons = "ALERT_.*(CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED|DECRYPT_ERROR|HANDSHAKE_FAILURE)"
    return isinstance(error, ssl.SSLCertVerificationError) or bool(re.search(reasons, getattr(error, "reason", "") or ""))


def _key_hash(certificate: bytes) -> str | None:
    """Returns the SHA-256 of subjectPublicKeyInfo (RFC 5280, section 4.1), or None.

    Other tags and indefinite lengths are refused, so that OpenSSL cannot find a different key.
    """
    at = start = 0
    # Enters Certificate and TBSCertificate, and passes the fields from the version through the key.
    for index, tag in enumerate(b"\x30\x30\xa0\x02\x30\x30\x30\x30\x30"):
        if at + 2 > len(certificate) or certificate[at] != tag or certificate[at + 1] == 0x80:
            return None
        start, size, at = at, certificate[at + 1], at + 2
        if size > 0x80:
            size, at = int.from_bytes(certificate[at:at + size - 0x80], "big"), at + size - 0x80
        at += size if index >= 2 else 0
    return hashlib.sha256(certificate[start:at]).hexdigest()


def _version(path: str) -> object:
    with contextlib.suppress(OSError):
        stat = os.stat(path)
        return stat.st_ino, stat.st_size, stat.st_ctime_ns
    return None


@contextlib.contextmanager
def _pem_file(path: str) -> Iterator[str]:
    """Yields a file with the text of `path` for the ssl module, which reads keys only from files."""
    text = read_text(path).encode()
    if Path(path).read_bytes().removeprefix(codecs.BOM_UTF8).rstrip(b"\r\n") == text:
        yield path
        return
    with tempfile.TemporaryDirectory() as directory:  # Only this user can enter it.
        Path(directory, "pem").write_bytes(text + b"\n")
        yield os.path.join(directory, "pem")


class Certificates:
    """`ca` is a file, a hash, or empty for the system's CAs. A ca.crt in `directory` replaces it."""

    def __init__(self, ca: str, directory: str) -> None:
        own_ca, self._certificate, self._key = (
            directory and os.path.abspath(os.path.join(directory, name)) for name in ("ca.crt", "tls.crt", "tls.key"))
        ca = own_ca if os.path.exists(own_ca) else ca
        self._hash = ca.lower() if re.fullmatch("[0-9a-fA-F]{64}", ca) else ""
        self._ca_file = os.path.abspath(ca) if ca and not self._hash else ""
        self._pinned = b""  # The certificate with that hash, once a node has sent it.
        self._has_certificate = False
        self._loaded = self._versions()
        try:
            self._contexts = self._load()
        except OSError as error:
            raise ValueError(f"cannot read the certificates in {directory or ca}: {error}") from None

    def _versions(self) -> list[object]:
        files = self._ca_file or os.environ.get("SSL_CERT_FILE", ""), self._certificate, self._key
        return [self._pinned, *map(_version, files)]

    def _load(self) -> list[ssl.SSLContext]:
        """Returns the contexts to try. A CA file may be that of a node's public.crt or of its tls.crt."""
        contexts = []
        has_certificate = self._has_certificate or os.path.exists(self._certificate)
        for wants_node in [True] if self._hash else [False, True] if self._ca_file else [False]:
            if self._hash:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                if self._pinned:
                    context.load_verify_locations(cadata=self._pinned)
            elif self._ca_file:
                with _pem_file(self._ca_file) as ca_file:
                    context = ssl.create_default_context(cafile=ca_file)
            else:
                context = ssl.create_default_context()
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # The cluster's CA may be an intermediate.
            if wants_node:
                context.set_alpn_protocols(NODE_PROTOCOLS)
            if has_certificate:
                with _pem_file(self._certificate) as certificate, _pem_file(self._key) as key:
                    context.load_cert_chain(certificate, key, password="")
            contexts.append(context)
        self._has_certificate = has_certificate
        return contexts

    def _current(self) -> list[ssl.SSLContext]:
        if (versions := self._versions()) != self._loaded:
            try:
                self._contexts = self._load()
            except (OSError, ValueError) as error:
                log.warning("cannot read the changed certificates; the previous ones stay in use: %s", error)
                if not isinstance(error, (ssl.SSLError, FileNotFoundError, ValueError)):
                    return self._contexts  # The cause may pass without a change of the files.
            self._loaded = versions
        return self._contexts

    async def connect(self, io: Nested, target: Target, host: str) -> Connection:
        contexts = self._current()
        if self._pinned or not self._hash:
            try:
                return await connect(io, target, host, contexts[0])
            except ssl.SSLCertVerificationError:
                if not self._hash and (len(contexts) == 1 or host == target[1][0]):  # An IP address gets tls.crt.
                    raise
        if self._hash:
            self._pinned = await self._fetch_ca(io, target, host)
            contexts = self._current()
        connection = await connect(io, target, host, other := contexts[-1])
        contexts[:] = sorted(contexts, key=lambda context: context is not other)
        return connection

    async def _fetch_ca(self, io: Nested, target: Target, host: str) -> bytes:
        """The ssl module has no verification callback, so a connection without requests fetches the CA."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(NODE_PROTOCOLS)
        with contextlib.closing(await connect(io, target, host, context)) as connection:
            sock: Any = connection.sock
            if hasattr(sock, "get_unverified_chain"):  # Public since Python 3.13.
                chain: list[bytes] = sock.get_unverified_chain()
            else:
                chain = [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in sock._sslobj.get_unverified_chain()]
        for certificate in chain[1:]:
            if _key_hash(certificate) == self._hash:
                return certificate
        raise ssl.SSLCertVerificationError(
            ssl.SSL_ERROR_SSL, "the node's certificate is not signed by the CA in ca=; get the cluster's current URL")
