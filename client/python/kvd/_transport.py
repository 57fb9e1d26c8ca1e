"""What the requests of a client share, and one attempt of a request."""

import math
import operator
import os
import weakref
from collections.abc import Callable

from ._addresses import Address, Endpoint
from ._admission import Admissions
from ._cluster import Cluster
from ._config import Config
from ._errors import Error
from ._http import Connection
from ._io import Gate, Nested, Task, chance, log, now
from ._reply import Reply, reply_of
from ._tls import is_refusal

LOOKUP_SECONDS = 0.1  # How long an attempt waits for the name server if it has an earlier answer.
WARNING_SECONDS = 30.0
GREETING_SECONDS = 1.0  # How long an attempt waits while another one identifies its address.
NESTED = Nested()
PRECEDENCE = operator.attrgetter("precedence")


def _close(by_process: dict[int, list[Endpoint]]) -> None:
    for endpoints in by_process.copy().values():
        for endpoint in endpoints:
            for address in endpoint.addresses:
                address.close()


class Transport:
    """What the requests of a client share. Safe for concurrent use, and after fork(): it has no mutex."""

    def __init__(self, config: Config, ordered: bool) -> None:
        self.config = config
        self.cluster = Cluster()
        self.admissions = Admissions()
        self.hot_keys = weakref.WeakValueDictionary[str, Gate]()  # After a conflict, their updates take turns.
        self.latency = 0.0  # Of the last successful attempt that was no long poll.
        self.round_trip = 0.0  # The shortest exchange since an address was last identified.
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
        return sorted([address for endpoint in self._endpoints[pid] for address in endpoint.addresses], key=PRECEDENCE)

    def note_leader(self, source: Address, leader: int | None) -> None:
        """If another node leads all groups, looks for it at the next address that has not said so too."""
        was_spread, source.leader = source.leader == 0, leader
        if leader is None or self._ordered or (leader == 0 and was_spread):
            return
        addresses = self.addresses()
        if leader == 0:  # The clients spread too, by returning to their own random order.
            for address in addresses:
                address.leader, address.precedence = 0, 0
        elif source is next((address for address in addresses if address.failed_at == -math.inf), None):
            if untried := [address for address in addresses[addresses.index(source):] if address.leader != leader]:
                untried[0].promote(addresses[0])


class Attempt:
    """One sending of a request to one address. It has no timeout: its Call closes the task.

    A node may hold it for `wait`. `body` is called once the node is known to be of the client's cluster.
    """

    def __init__(self, transport: Transport, address: Address, method: str,
                 body: Callable[["Attempt"], list[bytes]], *, wait: float, share: float, is_poll: bool, is_probe: bool,
                 reconnects: bool) -> None:
        self.address, self.began, self.wait, self.is_probe = address, now(), wait, is_probe
        self._config, self._cluster, self._share, self._is_poll = transport.config, transport.cluster, share, is_poll
        self._transport, self._reconnects = transport, reconnects
        self._connection = None if reconnects else address.take()
        self.is_reused, self.is_sent = self._connection is not None, False
        self.cluster, self.stamp = "", 0  # The fields that the client has added to the request.
        self.hold = math.inf  # Its `deadline_ms` in seconds, unless it is a long poll.
        self.is_declined = False  # The node works, but cannot serve this request now.
        self._is_spent = False  # The connection takes no further request.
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

    async def _run(self, method: str, body: Callable[["Attempt"], list[bytes]]) -> Reply:
        try:
            reply = await self._send(method, body)
            if reply.status:
                self.address.responded_at = now()
            has_expired = reply.status >= 500 and now() - reply.sent > self.hold / 2
            self.is_declined = has_expired or "cut_off_ms" in reply
            return reply
        except (OSError, ValueError) as error:
            return Reply(error="TLS" if is_refusal(error) else "CONNECT", message=str(error) or type(error).__name__,
                         outcome="unknown" if self.is_sent and not is_refusal(error) else "not_done")
        finally:
            if self._connection is not None:
                self.address.give(self._connection, self.is_declined)

    async def _send(self, method: str, body: Callable[["Attempt"], list[bytes]]) -> Reply:
        connection, cluster = self._connection, self.address.cluster
        if connection is None or self._is_spent or cluster is None:
            await self._connect()
            identity = await self._identify()
            if isinstance(identity, Reply):
                return identity
            cluster, connection = identity, await self._connect()
        self.cluster = cluster
        request = self._request(method, body(self))
        self.is_sent = True
        return await self._exchange(connection, method, request)

    async def _identify(self) -> str | Reply:
        if (cluster := self.address.cluster) is not None:
            return cluster
        with self.address.greetings.place() as turn:  # Callers that start together share one hello.
            await NESTED.sleep(now() + min(self._share / 2, GREETING_SECONDS), turn)
            if (cluster := self.address.cluster) is not None:
                return cluster
            identity = self._cluster.identify(await self._greet())
            if isinstance(identity, str):
                self.address.cluster = identity
            return identity

    async def _greet(self) -> Reply:
        connection = await self._connect()
        reply = await self._exchange(connection, "hello", self._request("hello", []))
        connection.transfer = None  # This was no progress of the request itself.
        self._transport.round_trip = now() - reply.sent
        return reply

    async def _exchange(self, connection: Connection, method: str, request: bytes) -> Reply:
        sent = now()
        reply = reply_of(method, *await connection.exchange(NESTED, request))
        reply.sent, reply.leader, self._is_spent = sent, connection.leader, not connection.is_reusable
        if reply.status:
            self._transport.round_trip = min(self._transport.round_trip, now() - sent)
        return reply

    async def _connect(self) -> Connection:
        if self._connection and self._is_spent:
            self._connection.close()
            self._connection, self._is_spent = None, False
        self._connection = self._connection or await self._open()
        return self._connection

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
            idle = None if self._reconnects else self.address.take()
            return idle or await self._config.connect(NESTED, self.address.target, endpoint.host)

    def _request(self, method: str, body: list[bytes]) -> bytes:
        """The body comes in parts, so that a large one is copied only here."""
        head = b"POST /v1/%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n%s\r\n" % (
            method.encode(), self.address.endpoint.host_header(), sum(map(len, body)), self._config.login_header())
        return b"".join([head, *body])
