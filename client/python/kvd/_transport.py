"""Sends requests to the nodes: failover, retries and outcomes."""

import json
import os
import re
import time
import weakref
from typing import Any

from ._addresses import CONNECTIONS, HANDSHAKES, Address, Endpoint
from ._config import Config
from ._data import Json, encode
from ._errors import BY_CODE, Error, NotApplied, OutcomeUnknown, Unavailable
from ._http import Connection
from ._io import IO, Gate, chance, log, now
from ._tls import is_refusal

RESPONSE_GRACE = 0.1  # Lets a node's own timeout arrive, which has a known outcome.
SILENCE_SECONDS = 0.05  # A request that is cancelled when this much overdue counts against its address.
CORRECTIONS_MAX = 4
WARNING_SECONDS = 30.0
# These errors are the outcome of every attempt of a write, not only of the last one.
FINAL_CODES = {"BAD_REQUEST", "OVERFLOW", "TOO_LARGE", "CROSS_SLOT"}
# These count against the address. BUSY (429) does not: a group's leader returns it through any node.
FAILURE_STATUSES = {0, 401, 408, 500, 502, 503, 504}


class Reply(dict[str, Any]):
    status = 0  # 0 without a valid response.
    sent = 0.0  # When the request that got this reply was sent.
    is_repeated = False  # An earlier attempt may have been applied.


class Attempts:
    """The option `attempt` of one lock owner: a rising clock in microseconds that the nodes correct."""

    def __init__(self) -> None:
        self.last = self._skew = 0
        self._is_repeated = False

    def next(self, repeat: bool = False) -> int:
        self._is_repeated = repeat
        if not repeat:
            self.last = max(self.last + 1, time.time_ns() // 1000 + self._skew)
        return self.last

    def correct(self, message: str) -> bool:
        """Returns whether the error message refuses an attempt; see rpc/error_detail.c."""
        found = re.match(r"(\d+) is (the node's time in micro|a later attempt|the latest forgotten attempt)", message)
        if found and not self._is_repeated:  # A repeated attempt gets old with a correct clock too.
            self.last = int(found[1])
            self._skew = self.last - time.time_ns() // 1000
        return bool(found)


def _close(by_process: dict[int, list[Endpoint]]) -> None:
    for endpoints in by_process.copy().values():
        for endpoint in endpoints:
            for address in endpoint.addresses:
                address.close()


class Transport:
    """What the requests of a client share. Safe for concurrent use, and after fork(): it has no mutex."""

    def __init__(self, config: Config, ordered: bool) -> None:
        self.config = config
        self.gate = Gate(CONNECTIONS)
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


class Call:
    """One request. It tries each address once per round, until one responds or `timeout` passes.

    A node may hold the request for `wait` more seconds. The request must be safe to repeat.
    """

    def __init__(self, transport: Transport, io: IO, method: str, params: Json, timeout: float, *,
                 write: bool = False, wait: float = 0, attempts: Attempts | None = None, repeat: bool = False) -> None:
        self._repeat = repeat  # Keeps the option `attempt` of the previous call, unless it is refused.
        self._transport, self._io, self._method, self._params = transport, io, method, params
        self._timeout, self._is_write, self._wait, self._attempts = timeout, write, wait, attempts
        self._deadline = now() + timeout
        # A shorter attempt would only turn a known outcome into an unknown one.
        self._attempt_seconds_min = min(2 * RESPONSE_GRACE, timeout / 20)
        self._is_poll, self._waited = wait > 0, 0.0
        self._rounds = self._corrections = 0
        self._tried: set[Address] = set()  # In this round.
        self._refusals: dict[Address, Error] = {}  # Errors that another node may not have.
        self._may_be_applied = False

    async def run_in_turn(self) -> Reply:
        """Like run(), but a burst of tasks shares a limited number of connections."""
        if not self._io.is_asyncio or self._wait:
            return await self.run()
        with self._transport.gate.place() as turn:
            if not await self._io.sleep(self._deadline, turn) or self._is_late():
                raise Unavailable("BUSY", f"{self._method} timed out behind {CONNECTIONS} other requests of this client")
            return await self.run()

    async def run(self) -> Reply:
        try:
            return await self._retry()
        except NotApplied as error:
            if not self._is_write or not self._may_be_applied or error.code in FINAL_CODES:
                raise
            raise OutcomeUnknown("UNKNOWN", f"the write may have been applied; its last attempt got {error}") from None

    async def _retry(self) -> Reply:
        has_response = False
        while True:
            address, reply = await self._attempt()
            if reply.status == 200:
                address.succeed(reply.sent)
                self._transport.has_reached, reply.is_repeated = True, self._may_be_applied
                return reply
            code, detail = reply["error"], reply["message"].replace("https://", "kvds://")
            message = f"{detail} ({self._method} at {address.endpoint.name})"
            self._may_be_applied |= reply["outcome"] != "not_done"
            if self._attempts and self._attempts.correct(detail):
                self._repeat = False
                self._corrections += 1
                if self._corrections == CORRECTIONS_MAX:
                    self._attempts = None  # The nodes' clocks disagree. Mutual exclusion needs none of them.
                continue
            self._tried.add(address)
            if reply.status in FAILURE_STATUSES and code != "BUSY":
                address.fail(detail)
            if code in ("COMPACTED", "TLS") or reply.status == 401:
                self._refusals[address] = BY_CODE.get(code, NotApplied)(code, message)
            elif reply.status in FAILURE_STATUSES or reply.status == 429:
                has_response |= reply.status != 0
            else:
                raise BY_CODE.get(code, NotApplied)(code, message)
            await self._back_off(detail)
            if self._is_late():
                raise self._refusals.popitem()[1] if self._refusals and not has_response else Unavailable(code, message)

    async def _back_off(self, detail: str) -> None:
        """Pauses after a round, or for as long as an overloaded node asks."""
        pause = 0.0
        if not self._untried():
            # One node may have a wrong clock, or may not know a new user yet.
            is_confirmed = len(self._refusals) >= min(2, len(self._transport.config.nodes))
            for refusal in self._refusals.values():
                if is_confirmed or refusal.code == "COMPACTED":
                    raise refusal
            pause = min(0.02 * 2 ** min(self._rounds, 5), 0.5, self._timeout / 10) * chance.uniform(0.5, 1)
            self._rounds, self._tried = self._rounds + 1, set(self._refusals)
        if asked := re.match(r"(\d{1,9}) ms:", detail):
            pause = max(pause, min(int(asked[1]) / 1000 * chance.uniform(1, 1.5), (self._deadline - now()) / 2))
        await self._io.sleep(min(now() + pause, self._deadline))

    def _is_late(self) -> bool:
        return self._deadline - now() < (self._attempt_seconds_min if self._rounds or not self._tried else 0)

    def _untried(self) -> list[Address]:
        return [address for address in self._transport.addresses() if address not in self._tried]

    def _share(self) -> float:
        """The time for the next attempt. In the first round, it leaves as much for each other address."""
        count = 1 if self._rounds else max(len(self._untried()), 1)
        # The deadline of an enclosing asyncio.timeout() is unknown, so the first address is left early.
        # That does not apply in a burst, in which the client itself may be slow.
        is_hurried = (self._io.is_asyncio and count > 1 and not self._tried and not self._is_poll
                      and self._transport.gate.callers() <= HANDSHAKES)
        return min((self._deadline - now()) / count, self._timeout / (10 if is_hurried else 3))

    async def _attempt(self) -> tuple[Address, Reply]:
        self._io.check()
        address = min(self._untried() or self._transport.addresses(), key=Address.rank)
        address.begin()
        endpoint, due, outcome = address.endpoint, now(), "not_done"
        until = due + self._share()
        connection = address.take(self._is_poll, self._transport.gate.callers() > 0)
        try:
            if connection is None:
                await endpoint.resolve(self._io, until - now())
                if address not in endpoint.addresses:
                    address = min(endpoint.addresses, key=Address.rank)
                    until = now() + self._share()
                if (connection := await self._open(address, until)) is None:
                    return address, Reply(error="BUSY", message="other connections are still opening", outcome=outcome)
            if now() >= until:  # After a suspend, the cluster may have forgotten the write's `idem`.
                raise TimeoutError("no connection in time")
            request = self._request(endpoint, until - now())
            due, outcome = now() + self._wait, "unknown"
            return address, await self._exchange(connection, request, until + self._wait)
        except (OSError, ValueError) as error:
            code, outcome = ("TLS", "not_done") if is_refusal(error) else ("CONNECT", outcome)
            return address, Reply(error=code, message=str(error) or type(error).__name__, outcome=outcome)
        except BaseException:
            if now() > due + SILENCE_SECONDS:  # Callers with short timeouts must leave a silent node too.
                address.fail("no response before the request was cancelled")
            raise
        finally:
            if connection is not None:
                address.give(connection, self._is_poll)

    async def _open(self, address: Address, until: float) -> Connection | None:
        """Returns None if half of the time passes in the queue."""
        host = address.endpoint.host
        if address.target is None:
            raise OSError(f"cannot resolve {host}: {address.endpoint.lookup_error}")
        pool = address.polls if self._is_poll else address.requests
        with pool.openings.place() as turn:
            if not await self._io.sleep((now() + until) / 2, turn):
                return None
            return pool.take() or await self._transport.config.connect(self._io, until, address.target, host)

    def _request(self, endpoint: Endpoint, seconds: float) -> bytes:
        params = dict(self._params)
        deadline_ms = max(int((self._wait + seconds - min(RESPONSE_GRACE, seconds / 2)) * 1000), 1)
        params["deadline_ms"] = min(params.get("deadline_ms") or deadline_ms, deadline_ms)
        if params.get("wait_ms"):
            params["wait_ms"] = max(params["wait_ms"] - int(self._waited * 1000), 0)
        if self._attempts:
            params["attempt"] = self._attempts.next(self._repeat)
        body = json.dumps(params, default=encode).encode()
        host = re.sub(r"%\w+", "", endpoint.name).encode("ascii" if endpoint.name.isascii() else "idna")
        return b"POST /v1/%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n%s\r\n%s" % (
            self._method.encode(), host, len(body), self._transport.config.login_header(), body)

    async def _exchange(self, connection: Connection, request: bytes, until: float) -> Reply:
        sent = now()
        try:
            status, text = await connection.exchange(self._io, until, request)
        finally:
            waited = min(now() - sent, self._wait)  # Does not count toward the timeout.
            self._deadline, self._waited, self._wait = self._deadline + waited, self._waited + waited, self._wait - waited
        reply = Reply(json.loads(text) if text.startswith(b"{") else {})
        is_error = all(isinstance(reply.get(field), str) for field in ("error", "message", "outcome"))
        if not ("at" in reply or "pos" in reply if status == 200 else is_error):
            return Reply(error="CONNECT", message=f"status {status} is not a response of a node's client port",
                         outcome="not_done" if 400 <= status < 500 else "unknown")
        reply.status, reply.sent = status, sent
        return reply
