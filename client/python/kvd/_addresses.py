"""The addresses of an endpoint: name lookups, health and idle connections.

Threads share these objects without a mutex. A race costs at most an attempt or a connection.
"""

import contextlib
import ipaddress
import math
import socket
import threading
from collections import deque

from ._http import Connection, Target
from ._io import IO, Flag, Gate, chance, log, now

CONNECTIONS = 64  # Idle ones for each address, and short requests in flight for an asyncio client.
HANDSHAKES = 4  # At a time. A thousand at once would all time out, and then start again.
IDLE_SECONDS = 60.0  # Firewalls and load balancers drop idle connections without notice.
AVOID_SECONDS_MIN, AVOID_SECONDS_MAX = 10.0, 60.0


class Pool:
    def __init__(self) -> None:
        self.idle: deque[Connection] = deque()
        self.openings = Gate(HANDSHAKES)

    def expire(self) -> None:
        with contextlib.suppress(IndexError):
            while now() - self.idle[0].used_at > IDLE_SECONDS:
                self.idle.popleft().close()

    def take(self) -> Connection | None:
        with contextlib.suppress(IndexError):
            while not (connection := self.idle.pop()).is_alive():
                connection.close()
            return connection
        return None

    def close(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self.idle.pop().close()


class Address:
    def __init__(self, endpoint: "Endpoint", target: Target | None) -> None:
        self.endpoint = endpoint
        self.target = target  # None stands for the addresses of a name that is not resolved yet.
        self.requests, self.polls = Pool(), Pool()  # Many watches must not delay other requests.
        self._failed_at = self._closed_at = self._avoid_until = -math.inf
        self._avoid_seconds = 0.0  # 0 while the address is healthy.

    def rank(self) -> float:
        """Lower is better: addresses that are not avoided, and then the one with the oldest failure."""
        return self._failed_at if now() < self._avoid_until else -math.inf

    def begin(self) -> None:
        """Lets one request probe an address that has failed, while the others still avoid it."""
        if self._avoid_seconds and now() >= self._avoid_until:
            self._avoid_seconds = min(2 * self._avoid_seconds, AVOID_SECONDS_MAX)
            self._avoid_until = now() + self._avoid_seconds

    def succeed(self, sent: float) -> None:
        if self._avoid_seconds and sent > self._failed_at:
            self._avoid_seconds, self._avoid_until = 0, -math.inf
            log.info("%s is serving again", self.endpoint.name)

    def fail(self, why: str) -> None:
        """Also drops the connections, so that a load balancer can choose another node."""
        is_news = not self._avoid_seconds
        self._avoid_seconds = self._avoid_seconds or AVOID_SECONDS_MIN
        self._failed_at, self._avoid_until = now(), now() + self._avoid_seconds
        self.requests.close()
        self.polls.close()
        if is_news:
            log.info("avoiding %s: %s", self.endpoint.name, why)

    def take(self, is_poll: bool, is_busy: bool) -> Connection | None:
        """A long poll takes the connection of other requests only while the client has none in flight."""
        self.requests.expire()
        self.polls.expire()
        if is_poll:
            return self.polls.take() or (None if is_busy else self.requests.take())
        return self.requests.take() or self.polls.take()

    def give(self, connection: Connection, is_poll: bool) -> None:
        """Keeps a connection for reuse. That of a long poll is needed again soon."""
        is_wanted = is_poll or (connection.opened_at > self._failed_at and len(self.requests.idle) < CONNECTIONS)
        if connection.is_reusable and is_wanted and connection.opened_at > self._closed_at:
            (self.polls if is_poll else self.requests).idle.append(connection)
        else:
            connection.close()

    def close(self) -> None:
        """Closes the idle connections now, and the others after their response."""
        self._closed_at = now()
        self.requests.close()
        self.polls.close()


class Endpoint:
    """One HOST:PORT. It always has at least one Address."""

    def __init__(self, name: str, ordered: bool) -> None:
        host, _, port = name.rpartition(":")
        self.name, self.host, self._port, self._ordered = name, host.strip("[]"), int(port), ordered
        self.lookup_error = "the name server does not respond"
        self._lookup: Flag | None = None
        target = None
        with contextlib.suppress(ValueError):
            if "%" not in host:  # getaddrinfo() translates an IPv6 zone.
                family = socket.AF_INET if ipaddress.ip_address(self.host).version == 4 else socket.AF_INET6
                target = family, (self.host, self._port)
        self._is_literal = target is not None
        self.addresses = [Address(self, target)]

    async def resolve(self, io: IO, seconds: float) -> None:
        """Updates `addresses`. If the lookup fails or is slow, the known ones stay."""
        if self._is_literal:
            return
        lookup = self._lookup
        if lookup is None or lookup.is_set():
            # getaddrinfo() cannot be interrupted. In a pool, it would delay other names and the exit.
            lookup = Flag()
            threading.Thread(target=self._look_up, args=(lookup,), name="kvd lookup", daemon=True).start()
            self._lookup = lookup
        await io.sleep(now() + (min(seconds / 4, 0.1) if self.addresses[0].target else seconds), lookup)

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
