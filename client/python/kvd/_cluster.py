"""Binds a client to the first cluster that it reaches. See docs/failover.md ("Cluster binding")."""

from ._reply import Reply, other_cluster
from ._stamp import GroupTimes

TOKEN_CLUSTER = slice(10, 18)  # The hex digits of a session token that identify its cluster.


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

    def identify(self, hello: Reply) -> str | Reply:
        """Returns the field `cluster` for requests to the address that has sent this response, or an error."""
        if 404 in (hello.status, hello.foreign_status):
            return Reply(error="CONNECT", outcome="not_done",
                         message="this address has no /v1/hello; use a node's client port, or a gateway that passes the path on")
        if hello.status != 200:
            return hello
        if not self._bind(hello["token"]):
            return other_cluster()
        self.times.start(hello["time"], hello["stamp_min"], hello.sent)
        return str(hello["cluster"])
