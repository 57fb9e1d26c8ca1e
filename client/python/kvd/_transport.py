"""What the requests of a client share, and one attempt of a request."""

import json
import os
import re
import weakref
from collections.abc import Callable
from typing import Any

from ._addresses import Address, Endpoint
from ._config import Config
from ._errors import Error
from ._http import Connection
from ._io import Gate, Nested, Task, chance, log, now
from ._tls import is_refusal

REQUESTS_MAX = 128  # In flight, besides long polls and renewals.
LOOKUP_SECONDS = 0.1  # How long an attempt waits for the name server if it has an earlier answer.
WARNING_SECONDS = 30.0
# Nodes before 0.6.0 have these fields only as a number at the start of the message.
OLD_PHRASES = {"retry_after_ms": " ms:",
               "attempt": " is (the node's time in micro|a later attempt|the latest forgotten attempt)"}
NESTED = Nested()


class Reply(dict[str, Any]):
    status = 0  # 0 without a valid response.
    sent = 0.0  # When the attempt that got this reply was sent.
    is_repeated = False  # Another attempt may have been applied.


def _reply_of(status: int, text: bytes) -> Reply:
    reply = Reply(json.loads(text) if text.startswith(b"{") else {})
    if status == 200:
        is_valid = "at" in reply or "pos" in reply
    else:
        is_valid = all(isinstance(reply.get(field), str) for field in ("error", "message", "outcome"))
    if not is_valid:
        return Reply(error="CONNECT", message=f"status {status} is not a response of a node's client port",
                     outcome="not_done" if 400 <= status < 500 else "unknown")
    if status != 200:
        reply["message"] = reply["message"].replace("https://", "kvds://")
        for field, phrase in OLD_PHRASES.items():
            if found := re.match(r"(\d{1,20})" + phrase, reply["message"]):
                reply.setdefault(field, int(found[1]))
    reply.status = status
    return reply


def _close(by_process: dict[int, list[Endpoint]]) -> None:
    for endpoints in by_process.copy().values():
        for endpoint in endpoints:
            for address in endpoint.addresses:
                address.close()


class Transport:
    """What the requests of a client share. Safe for concurrent use, and after fork(): it has no mutex."""

    def __init__(self, config: Config, ordered: bool) -> None:
        self.config = config
        self.gate = Gate(REQUESTS_MAX)
        self.hot_keys = weakref.WeakValueDictionary[str, Gate]()  # After a conflict, their updates take turns.
        self.latency = 0.0  # Of the last successful attempt that was no long poll.
        self.has_reached = False  # A request has succeeded, so the endpoints are right.
        self._ordered, self._quiet_until = ordered, 0.0
        self._endpoints: dict[int, list[Endpoint]] = {}  # By process, so that forked workers spread too.
        weakref.finalize(self, _close, self._endpoints)

    def close(self) -> None:
        _close(self._endpoints)

    def warn_of_outage(self, error: Error) -> None:
        """Logs one line for all waiting streams and locks, and repeats it rarely."""
        if now() >= self._quiet_until:
            self._quiet_until = now() + WARNING_SECONDS
            log.warning("kvd is unavailable; retrying: %s", error)

    def addresses(self) -> list[Address]:
        if (pid := os.getpid()) not in self._endpoints:
            names = self.config.nodes if self._ordered else chance.sample(self.config.nodes, len(self.config.nodes))
            self._endpoints.setdefault(pid, [Endpoint(name, self._ordered) for name in names])
        return [address for endpoint in self._endpoints[pid] for address in endpoint.addresses]


class Attempt:
    """One sending of a request to one address. It has no timeout: its Call closes the task.

    A node may hold it for `wait`. `body` is called once the connection is open.
    """

    def __init__(self, config: Config, address: Address, method: str, body: Callable[[], bytes], *,
                 wait: float, share: float, is_poll: bool, is_probe: bool) -> None:
        self.address, self.began, self.wait, self.is_probe = address, now(), wait, is_probe
        self._config, self._share, self._is_poll = config, share, is_poll
        self._connection = address.take()
        self.is_reused, self.is_sent = self._connection is not None, False
        self.task = Task(self._run(method, body))

    def overdue_at(self, deadline: float) -> float:
        transfer = self._connection.transfer if self._connection else None
        end = self.began + self._share + (self.wait if self.is_sent else 0)
        return max(end, transfer.overdue_at(self._share, deadline)) if transfer else end

    def received_at(self) -> float:
        return self._connection.transfer.moved if self._connection and self._connection.transfer else 0

    def unanswered(self) -> Reply:
        endpoint = self.address.endpoint
        if self.is_sent:
            return Reply(error="CONNECT", message="no response in time", outcome="unknown")
        why = "no connection in time" if self.address.target else f"cannot resolve {endpoint.host}: {endpoint.lookup_error}"
        return Reply(error="CONNECT", message=why, outcome="not_done")

    async def _run(self, method: str, body: Callable[[], bytes]) -> Reply:
        try:
            self._connection = self._connection or await self._open()
            request = self._request(method, body())
            self.is_sent, sent = True, now()
            reply = _reply_of(*await self._connection.exchange(NESTED, request))
            reply.sent = sent
            return reply
        except (OSError, ValueError) as error:
            return Reply(error="TLS" if is_refusal(error) else "CONNECT", message=str(error) or type(error).__name__,
                         outcome="unknown" if self.is_sent and not is_refusal(error) else "not_done")
        finally:
            if self._connection is not None:
                self.address.give(self._connection)

    async def _open(self) -> Connection:
        endpoint = self.address.endpoint
        await endpoint.resolve(NESTED, min(self._share / 4, LOOKUP_SECONDS))
        if self.address not in endpoint.addresses:
            self.address = min(endpoint.addresses, key=lambda address: address.failed_at)
        if self.address.target is None:
            raise OSError(self.unanswered()["message"])
        if not self._is_poll:
            return await self._config.connect(NESTED, self.address.target, endpoint.host)
        with self.address.openings.place() as turn:
            await NESTED.sleep(now() + self._share / 2, turn)  # A stream that nobody reads can keep its turn.
            return self.address.take() or await self._config.connect(NESTED, self.address.target, endpoint.host)

    def _request(self, method: str, body: bytes) -> bytes:
        name = self.address.endpoint.name
        host = re.sub(r"%\w+", "", name).encode("ascii" if name.isascii() else "idna")
        return b"POST /v1/%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n%s\r\n%s" % (
            method.encode(), host, len(body), self._config.login_header(), body)
