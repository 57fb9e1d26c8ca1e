"""Sends requests to the nodes: connections, failover, retries and outcomes."""

import base64
import http.client
import json
import logging
import os
import random
import re
import ssl
import time
import urllib.parse
import uuid
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from ._data import Json
from ._errors import BY_CODE, Error, NotApplied, OutcomeUnknown, Unavailable

DEFAULT_ENDPOINTS = "127.0.0.1:7410,127.0.0.1:7420,127.0.0.1:7430"
IDLE_CONNECTIONS = 32  # For each node.
TIMEOUT_MAX = 240.0  # The cluster remembers an idempotency key for 300 s.
RESPONSE_GRACE = 0.1  # Lets a node's own timeout arrive, which has a known outcome.
# These errors are the outcome of every attempt of a write, not only of the last one.
FINAL_CODES = {"BAD_REQUEST", "OVERFLOW", "TOO_LARGE", "CROSS_SLOT"}
# Another node may not have these errors, so each node is asked once.
NODE_CODES = {"COMPACTED", "TLS"}

T = TypeVar("T")
log = logging.getLogger("kvd")


def now() -> float:
    """Monotonic seconds. On Linux they include the time that the machine was suspended."""
    if hasattr(time, "CLOCK_BOOTTIME"):
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def persist(call: Callable[[], T]) -> T:
    """Repeats a call until the cluster is available."""
    has_warned = False
    while True:
        try:
            return call()
        except Unavailable as error:
            if not has_warned:
                log.warning("kvd is unavailable; retrying: %s", error)
            has_warned = True


class Reply(dict[str, Any]):
    sent = 0.0  # When the attempt that got this reply began.


class Transport:
    """Safe for concurrent use, and after fork(): it has no mutex."""

    def __init__(self, endpoints: str | Sequence[str] | None, timeout: float,
                 tls: ssl.SSLContext | None, user: str | None, secret: str | None) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"timeout must be above 0 and at most {TIMEOUT_MAX:g} seconds")
        if endpoints is None:
            endpoints = os.environ.get("KVCTL_ENDPOINTS") or DEFAULT_ENDPOINTS
        text = (endpoints if isinstance(endpoints, str) else ",".join(endpoints)).strip()
        url = re.fullmatch(r"(?:(kvds?)://)?(?:([^:/]*)(?::([^/]*))?@)?([^/?@]+)/?(?:\?ca=(.+))?", text)
        self.nodes = [node.strip() for node in url[4].split(",")] if url else []
        if not url or not all(re.fullmatch(r"(\[[\w:.%]+\]|[\w.-]+):\d{1,5}", n) for n in self.nodes):
            raise ValueError("invalid endpoints; use HOST:PORT,... or kvds://USER@HOST:PORT,.../?ca=FILE")
        if tls is None and url[1] == "kvds":
            if re.fullmatch("[0-9a-fA-F]{64}", url[5] or ""):
                raise ValueError("ca=HASH is not supported; use ca=FILE, with the cluster's ca.crt")
            try:
                tls = ssl.create_default_context(cafile=url[5] and urllib.parse.unquote(url[5]))
            except OSError as error:
                raise ValueError(f"cannot read the CA {url[5]}: {error}") from None
        user = user or urllib.parse.unquote(url[2] or "")
        secret = secret or urllib.parse.unquote(url[3] or "")
        if tls is None and (user or secret or url[5]):
            raise ValueError("a login or a CA needs TLS; use kvds:// endpoints, or pass tls")
        self.timeout = timeout
        self._tls = tls
        self._headers = {"Content-Type": "application/json"}
        if secret:
            self._headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:{secret}".encode()).decode()
        self._preferred = 0
        self._idle: dict[tuple[int, str], deque[http.client.HTTPConnection]] = {}  # By process and node.

    def close(self) -> None:
        idle, self._idle = self._idle, {}
        for connections in list(idle.values()):
            for connection in list(connections):
                connection.close()

    def call(self, method: str, params: Json, *, write: bool = False, timeout: float | None = None,
             wait: float = 0, prepare: Callable[[], Json] = dict) -> Reply:
        """Calls a method on one node after another, until one responds or the timeout passes.

        A node may hold the request for `wait` more seconds. `prepare` returns parameters that
        differ between attempts. Parameters that are None are omitted, except for kv.cas.
        """
        timeout = timeout or self.timeout
        deadline, wait_left = now() + timeout, wait
        params = {name: v for name, v in params.items() if v is not None or name in ("expected", "new")}
        if write:
            params.setdefault("idem", uuid.uuid4().hex)
        index, attempts, may_be_applied, pause = self._preferred, 0, False, 0.02
        refusal: Error | None = None
        while True:
            node, sent = self.nodes[index], now()
            limit = max(min(timeout / 3, deadline - sent), 0.001) + wait
            body = {"deadline_ms": max(int(limit * 1000), 1), **params, **prepare()}
            status, reply = self._send(node, method, body, limit + RESPONSE_GRACE, timeout / 3)
            if status == 200:
                reply.sent = sent
                return reply
            waited = min(now() - sent, wait_left)  # Does not count toward the timeout.
            deadline, wait_left = deadline + waited, wait_left - waited
            code, message = reply["error"], f"{reply['message']} ({method} at {node})".replace("https://", "kvds://")
            may_be_applied = may_be_applied or (write and reply["outcome"] != "not_done")
            error: Error = BY_CODE.get(code, NotApplied)(code, message)
            if code in NODE_CODES:
                refusal = error
            elif status not in (0, 408, 429, 500, 502, 503, 504):
                may_be_applied = may_be_applied and code not in FINAL_CODES
                break
            attempts += 1
            self._preferred = index = (index + 1) % len(self.nodes)
            if attempts % len(self.nodes) == 0:
                if refusal is None:
                    time.sleep(max(min(random.uniform(pause / 2, pause), deadline - now()), 0))
                    pause = min(2 * pause, 0.5, timeout / 10)
                else:
                    error = refusal
                    break
            if now() >= deadline:
                error = Unavailable(code, message)
                break
        if may_be_applied:
            raise OutcomeUnknown("UNKNOWN", f"the write may have been applied; its last attempt got {error}")
        raise error

    def _send(self, node: str, method: str, body: Json, limit: float, connect_limit: float) -> tuple[int, Reply]:
        """Returns the HTTP status, or 0 without a valid response, and the result or error."""
        data = json.dumps(body).encode()
        idle = self._idle.setdefault((os.getpid(), node), deque())
        try:
            connection = idle.pop()
        except IndexError:
            connect_limit = min(connect_limit, limit)
            connection = (http.client.HTTPSConnection(node, timeout=connect_limit, context=self._tls)
                          if self._tls else http.client.HTTPConnection(node, timeout=connect_limit))
        outcome, is_reusable = "not_done", False
        try:
            if connection.sock is None:
                connection.connect()
            assert connection.sock is not None
            connection.sock.settimeout(limit)
            outcome = "unknown"
            connection.request("POST", f"/v1/{method}", data, self._headers)
            response = connection.getresponse()
            text = response.read()
            reply = json.loads(text) if text.startswith(b"{") else None
            if reply is None or (response.status != 200 and not {"error", "message", "outcome"} <= reply.keys()):
                outcome = "not_done" if 400 <= response.status < 500 else outcome
                raise ValueError(f"status {response.status} is not a response of a node's client port")
            is_reusable = len(idle) < IDLE_CONNECTIONS
            return response.status, Reply(reply)
        except (OSError, http.client.HTTPException, ValueError) as error:
            while idle and isinstance(error, ConnectionError):  # The others are broken too.
                try:
                    idle.pop().close()
                except IndexError:
                    break
            code = "TLS" if isinstance(error, ssl.SSLCertVerificationError) else "CONNECT"
            return 0, Reply(error=code, message=str(error) or type(error).__name__, outcome=outcome)
        finally:
            if is_reusable:
                idle.append(connection)
            else:
                connection.close()
