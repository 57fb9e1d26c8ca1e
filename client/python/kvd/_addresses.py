"""The addresses of an endpoint: name lookups, identity, health and idle connections.

Threads share these objects without a mutex. A race costs at most an attempt or a connection.
"""

import contextlib
import ipaddress
import math
import re
import socket
import threading
import time
from collections import deque

from ._http import Connection, Target
from ._io import IO, Flag, Gate, chance, log, now

HANDSHAKES = 64  # Of long polls, at a time. Thousands at once would delay the client's other requests.
IDLE_SECONDS = 60.0  # Firewalls and load balancers drop idle connections without notice.
QUIET_SECONDS = 2.0  # An address that has not responded for this long may be down.
SPARE_BURST, SPARE_SECONDS = 8, 1.0  # The rate of new connections for requests that a node has declined.
LOG_SECONDS = 30.0
PROMOTED_REST_SECONDS = 3600.0
IDLE_KEPT, SURPLUS_SECONDS = 8, 3.0  # Further idle connections close after this time.


class Address:
    def __init__(self, endpoint: "Endpoint", target: Target | None) -> None:
        self.endpoint = endpoint
        self.target = target  # None stands for the addresses of a name that is not resolved yet.
        self.openings = Gate(HANDSHAKES)
        self.greetings = Gate(1)
        self.cluster: str | None = None  # The field for its requests, once it has answered hello.
        self.failed_at = -math.inf  # The last failure or probe, until the address is healthy again.
        self.leader: int | None = None  # As in the last result from here.
        self.precedence = 0  # The lowest is preferred.
        self.responded_at = self._spare_at = self._logged_at = -math.inf
        self._is_logged = False  # The log says that it is avoided.
        self._idle: deque[Connection] = deque()  # The last one is used next.
        self._closed_at = -math.inf
        self._is_trimming = False

    def succeed(self, sent: float) -> None:
        if -math.inf < self.failed_at <= sent:
            self.failed_at = -math.inf
            if self._is_logged:
                self._is_logged = False
                log.info("%s is serving again", self.endpoint.name)

    def fail(self, why: str) -> None:
        """Also drops the connections, so that a load balancer can choose another node."""
        self._log_avoidance(why)
        self.failed_at = now()
        self.close_idle()

    def demote(self, why: str) -> None:
        """Prefers the other addresses. This one may serve other groups, so it keeps its connections."""
        if now() - self._logged_at > LOG_SECONDS:  # In an even split, the preference changes with each group.
            self._log_avoidance(why)
        self.failed_at = now()

    def promote(self, first: "Address") -> None:
        """Prefers this address. It may be silent, so it counts as having failed long ago: the next request probes it."""
        self.failed_at, self.precedence = max(self.failed_at, now() - PROMOTED_REST_SECONDS), first.precedence - 1

    def _log_avoidance(self, why: str) -> None:
        if not self._is_logged:
            self._is_logged, self._logged_at = True, now()
            log.info("avoiding %s: %s", self.endpoint.name, why)

    def is_quiet(self) -> bool:
        return now() - self.responded_at > QUIET_SECONDS

    def rank(self) -> tuple[bool, float]:
        """The lowest is asked first. A failed address that still responds may lack only one group."""
        return self.failed_at > -math.inf and self.is_quiet(), self.failed_at

    def has_spare(self) -> bool:
        """Whether a declined request may open a connection only to find out what answers."""
        return now() >= self._spare_at

    def use_spare(self) -> None:
        """The new connection replaces the least useful idle one, but a few stay for the other side of a split."""
        self._spare_at = max(self._spare_at, now() - (SPARE_BURST - 1) * SPARE_SECONDS) + SPARE_SECONDS
        if len(self._idle) >= IDLE_KEPT:
            self.close_idle(kept=len(self._idle) - 1)

    def take(self) -> Connection | None:
        with contextlib.suppress(IndexError):
            if now() - self._idle[0].used_at > IDLE_SECONDS:
                self.close_idle(IDLE_SECONDS)
            while not (connection := self._idle.pop()).is_alive() or now() - connection.used_at > IDLE_SECONDS:
                connection.close()
            return connection
        return None

    def give(self, connection: Connection, has_declined: bool = False) -> None:
        if not connection.is_reusable or connection.opened_at <= self._closed_at:
            connection.close()
            return
        if has_declined:  # Behind a load balancer, the other connections may lead to other nodes.
            self._idle.appendleft(connection)
        else:
            self._idle.append(connection)
        if len(self._idle) > IDLE_KEPT and not self._is_trimming:
            self._is_trimming = True
            try:
                threading.Thread(target=self._trim, name="kvd idle connections", daemon=True).start()
            except RuntimeError:
                self._is_trimming = False
                self.close_idle(kept=IDLE_KEPT)

    def _trim(self) -> None:
        while len(self._idle) > IDLE_KEPT:
            time.sleep(SURPLUS_SECONDS / 3)
            self.close_idle(SURPLUS_SECONDS, IDLE_KEPT)
        self._is_trimming = False

    def close_idle(self, seconds: float = -math.inf, kept: int = 0) -> None:
        for connection in self._idle.copy():
            if len(self._idle) > kept and now() - connection.used_at > seconds:
                with contextlib.suppress(ValueError, IndexError):  # Another thread has taken it.
                    self._idle.remove(connection)
                    connection.close()

    def close(self) -> None:
        """Closes the idle connections now, and the others after their response."""
        self._closed_at = now()
        self.close_idle()


class Endpoint:
    """One HOST:PORT. It always has at least one Address."""

    def __init__(self, name: str, ordered: bool) -> None:
        host, _, port = name.rpartition(":")
        self.name, self.host, self._port, self._ordered = name, host.strip("[]"), int(port), ordered
        self.lookup_error = "the name server does not respond"
        self._lookup: Flag | None = None
        self._header = b""
        target = None
        with contextlib.suppress(ValueError):
            if "%" not in host:  # getaddrinfo() translates an IPv6 zone.
                family = socket.AF_INET if ipaddress.ip_address(self.host).version == 4 else socket.AF_INET6
                target = family, (self.host, self._port)
        self._is_literal = target is not None
        self.addresses = [Address(self, target)]

    def host_header(self) -> bytes:
        self._header = self._header or re.sub(r"%\w+", "", self.name).encode("ascii" if self.name.isascii() else "idna")
        return self._header

    async def resolve(self, io: IO, seconds: float) -> None:
        """Updates `addresses`. If the lookup fails or is slow, the known ones stay after `seconds`."""
        if self._is_literal:
            return
        lookup = self._lookup
        if lookup is None or lookup.is_set():
            # getaddrinfo() cannot be interrupted. In a pool, it would delay other names and the exit.
            lookup = Flag()
            try:
                threading.Thread(target=self._look_up, args=(lookup,), name="kvd lookup", daemon=True).start()
            except RuntimeError:  # Python 3.12.0 to 3.12.2 refuse new threads in atexit handlers.
                self._look_up(lookup)
            self._lookup = lookup
        await io.sleep(now() + seconds if self.addresses[0].target else math.inf, lookup)

    def _look_up(self, done: Flag) -> None:
        try:
            rows = socket.getaddrinfo(self.host, self._port, 0, socket.SOCK_STREAM)
            targets: list[Target] = list(dict.fromkeys((row[0], row[4]) for row in rows))
            if not self._ordered:
                chance.shuffle(targets)
                targets.sort(key=lambda target: target[0] != rows[0][0])  # The system knows the better family.
            known = {address.target: address for address in self.addresses}
            if targets and set(known) != set(targets):
                self.addresses = [known.pop(target, Address(self, target)) for target in targets]
                for address in known.values():
                    address.close()
        except (OSError, ValueError) as error:
            self.lookup_error = str(error)
        finally:
            done.set()
