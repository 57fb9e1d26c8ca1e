"""A node's response, and how it is told from those of proxies and other servers."""

import json
from typing import Any

DECODER = json.JSONDecoder()


class Reply(dict[str, Any]):
    status = 0  # 0 without a valid response.
    foreign_status = 0  # Of a response that is not a node's.
    sent = 0.0  # When the attempt that got this reply was sent.
    leader: int | None = None  # Another node that leads all groups, or 0 if the leaders are spread.
    is_repeated = False  # Another attempt may have been applied.


def other_cluster() -> Reply:
    return Reply(error="OTHER_CLUSTER", outcome="not_done",
                 message="this node belongs to another cluster than the one that this client first reached; "
                         "correct the endpoints, or create a new client if the cluster was rebuilt")


def _is_result(method: str, reply: Reply) -> bool:
    if method == "hello":
        return reply.get("server") == "kvd" and {"cluster", "token", "time", "stamp_min"} <= reply.keys()
    if method == "kv.watch":
        return isinstance(reply.get("pos"), str) and isinstance(reply.get("events"), list)
    return isinstance(reply.get("at"), (dict, list))


def reply_of(method: str, status: int, text: bytearray) -> Reply:
    reply = Reply(DECODER.decode(text.decode()) if text.startswith(b"{") else {})
    if status == 200:
        is_valid = _is_result(method, reply)
    else:
        is_valid = all(isinstance(reply.get(field), str) for field in ("error", "message", "outcome"))
    if not is_valid:
        # A proxy can send any status after it has passed the request on.
        reply = Reply(error="CONNECT", message=f"status {status} is not a response of a node's client port", outcome="unknown")
        reply.foreign_status = status
        return reply
    if status == 421:
        return other_cluster()
    if status != 200:
        reply["message"] = reply["message"].replace("https://", "kvds://")
    reply.status = status
    return reply
