"""Binds a client to the first cluster that it reaches. See docs/protocol.md ("Cluster binding")."""

import re
from collections.abc import Awaitable, Callable

from ._addresses import Address
from ._data import Json, encode, first_key
from ._reply import Reply, other_cluster
from ._stamp import GroupTimes

Ask = Callable[[str, Json], Awaitable[Reply]]
TOKEN_CLUSTER = slice(10, 18)  # The hex digits of a session token that identify its cluster.
# Errors of nodes before 0.7.0.
OLD_UNKNOWN_FIELD = re.compile('unknown field "(cluster|fail_fast)"')
OLD_OTHER_CLUSTER = "option token belongs to another cluster"


class Cluster:
    """What a client knows about its cluster. A forked child inherits it."""

    def __init__(self) -> None:
        self.times = GroupTimes()
        self._tokens: list[str] = []  # The first one counts, so threads need no mutex.

    @property
    def id(self) -> str | None:
        """None until a node has responded."""
        return self._tokens[0][TOKEN_CLUSTER] if self._tokens else None

    def _bind(self, token: str) -> bool:
        """Returns whether the token is of this client's cluster."""
        if not self._tokens:
            self._tokens.append(token)
        return token[TOKEN_CLUSTER] == self._tokens[0][TOKEN_CLUSTER]

    async def identify(self, address: Address, ask: Ask, params: Json, seconds: float) -> str | Reply:
        """Returns the field `cluster` for requests to this address, "" if it takes none, or an error."""
        if not address.is_older:
            hello = await ask("hello", {})
            if hello.status == 200:
                if not self._bind(hello["token"]):
                    return other_cluster()
                self.times.start(hello["time"], hello["stamp_min"], hello.sent)
                return address.identify(hello["cluster"], hello.get("fail_fast") is True)
            # Older nodes lack the path, and so may a gateway that was set up for them.
            if hello.status != 404 and not 0 < hello.foreign_status < 500:
                return hello
        if self._tokens:
            return await self._check_older(address, ask)
        return await self._bind_older(address, ask, params, seconds)

    async def _check_older(self, address: Address, ask: Ask) -> str | Reply:
        # Every node refuses an empty transaction at once, but it checks the token first.
        reply = await ask("kv.txn", {"token": self._tokens[0]})
        if reply.status != 400:
            return address.identify("") if reply.status == 200 else reply
        return other_cluster() if OLD_OTHER_CLUSTER in reply["message"] else address.identify("")

    async def _bind_older(self, address: Address, ask: Ask, params: Json, seconds: float) -> str | Reply:
        # A key next to the request's own is probably permitted, and has no value to transfer.
        reply = await ask("kv.get", {"key": encode(first_key(params) + b"\0"), "level": "stale", "token": "",
                                     "deadline_ms": max(round(seconds * 1000), 1)})
        if reply.status in (0, 401):
            return reply
        if reply.get("token") and not self._bind(reply["token"]):
            return other_cluster()
        # Without the permission, asking again is useless. After other errors, the next request does.
        return address.identify("") if reply.status in (200, 403) else ""
