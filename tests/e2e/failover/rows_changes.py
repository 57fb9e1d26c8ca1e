"""tests/e2e/failover/rows_changes.py - changes of the cluster, each as a kvctl command and as a method.

No change is a dry run. Where the majority refuses one, the client must report that very refusal.
"""
import re
from collections.abc import Callable
from typing import Any

import rpc
from cluster import DEAD, GROUPS, META, ONE_CUT, PAUSED, SLOW, SPLIT, TWO_CUT, Cluster, until
from trial import HOUR_MS, Body, Needs, RightlyRefused, Trial, command, equal, matches, method, now_ms

SECRET = 0x1234
ANY_NODE_LOST = ONE_CUT, TWO_CUT, SPLIT, DEAD, PAUSED


def rows(words: str, name: str, op: str, needs: Needs = Needs.META, **options: object) -> Callable[[Body], Body]:
    """Adds a row for the method and, unless `words` is empty, one for the command."""
    def add(body: Body) -> Body:
        method(name, needs, op=op, is_alone=True, **options)(body)
        if words:
            command(words, needs, is_alone=True, **options)(body)
        return body
    return add


def majority_refusal(t: Trial, name: str, params: list[object]) -> str:
    try:
        t.cluster.ask(META, name, *params, {"dry_run": True})
    except rpc.RpcError as error:
        return str(error).split(" ", 1)[1]
    return ""


def change(t: Trial, words: list[object], request: list[object], refused_in: tuple[str, ...] = (), **fields: int | str) -> str:
    """`words` are kvctl's, `request` is the method with its parameters, and `fields` are libkv's."""
    # The majority's answer changes until the last of the lost nodes counts as down.
    for node in set(t.cluster.nodes) - set(t.cluster.sides[META]):
        until(f"node {node} counts as down", lambda: "last contact" not in majority_refusal(t, "cluster.replace", [node]))
    refusal = majority_refusal(t, str(request[0]), request[1:])
    t.transcript.append(f"the majority's refusal: {refusal or 'none'}")
    equal(bool(refusal), t.situation in refused_in)
    epoch = t.cluster.status()["epoch"]
    if t.row.kind == "kvctl":
        output = t.kvctl(*words, status=4 if refusal else 0) + t.errors
    else:
        result = t.libkv(error="BAD_REQUEST" if refusal else "", **fields)
        output = f"{result['text']} {result['told']} (level {result['level']})"
    if refusal:
        # kvctl adds the user's cluster to the command that the refusal suggests.
        own_cluster = r"kvctl\ --context\ \S+\ " if t.row.kind == "kvctl" else r"kvctl\ "
        # libkv puts the node's address before the remedy.
        pattern = re.escape(refusal).replace(r";\ ", r"( \(\S+\))?;\ ", 1)
        matches(output, pattern.replace(r"kvctl\ ", own_cluster))
        equal(t.cluster.status()["epoch"], epoch)
        raise RightlyRefused
    return output


def await_status(t: Trial, field: str, want: object) -> None:
    until(f"{field} is {want}", lambda: t.cluster.status()[field] == want)


def cluster_map(t: Trial) -> Any:
    return t.cluster.ask(META, "cluster.map")


def lost_node(t: Trial) -> int:
    """Returns a node that the majority does not reach."""
    if t.situation == SLOW:
        t.cluster.kill(t.order[0])
        t.cluster.settle()
    return t.order[0]


# ---- settings ----

@rows("cluster set-w", "cluster.set_w", "SET_W", Needs.GROUP)
def set_w(t: Trial) -> None:
    if t.row.kind == "kvctl":
        t.kvctl("cluster", "set-w", 3, "--group", t.group)
    else:
        t.libkv(group=t.group, w=3)
    until("W is set", lambda: {group["id"]: group["w"] for group in t.cluster.status(t.group)["groups"]}[t.group] == 3)


@rows("cluster set-heal", "cluster.set_heal", "SET_HEAL")
def set_heal(t: Trial) -> None:
    change(t, ["cluster", "set-heal", "1h"], ["cluster.set_heal", HOUR_MS], delta=HOUR_MS)
    await_status(t, "heal_ms", HOUR_MS)


@rows("cluster set-replicas", "cluster.set_replicas", "SET_REPLICAS")
def set_replicas(t: Trial) -> None:
    change(t, ["cluster", "set-replicas", 4], ["cluster.set_replicas", 4, 0], delta=4)
    until("the map has 4 replicas", lambda: {len(group["replicas"]) for group in cluster_map(t)["groups"]} == {4})


def await_drained(t: Trial, want: list[int]) -> None:
    until(f"the drained nodes are {want}", lambda: t.cluster.status().get("drained", []) == want)


@rows("node drain", "cluster.drain", "NODE_DRAIN")
def node_drain(t: Trial) -> None:
    # The side without meta keeps its leaders, because it cannot learn of the mark.
    node = min(t.cluster.sides[META]) if t.situation == SPLIT else t.order[0]
    change(t, ["node", "drain", node], ["cluster.drain", node], node=node)
    await_drained(t, [node])


@rows("node undrain", "cluster.undrain", "NODE_UNDRAIN")
def node_undrain(t: Trial) -> None:
    node = t.order[0]
    t.cluster.ask(META, "cluster.drain", node)
    await_drained(t, [node])
    change(t, ["node", "undrain", node], ["cluster.undrain", node], node=node)
    await_drained(t, [])


@rows("cluster upgrade", "cluster.upgrade", "UPGRADE")
def upgrade(t: Trial) -> None:
    output = change(t, ["cluster", "upgrade"], ["cluster.upgrade", 0], ANY_NODE_LOST, node=0)
    matches(output, f"level {t.cluster.status()['level']}")


@rows("cluster upgrade", "cluster.upgrade", "UPGRADE", variant="without a node")
def upgrade_without(t: Trial) -> None:
    node = lost_node(t)
    output = change(t, ["cluster", "upgrade", "--without", node], ["cluster.upgrade", node], (TWO_CUT, SPLIT), node=node)
    matches(output, f"level {t.cluster.status()['level']}")


@rows("", "cluster.note", "NOTE")
def note(t: Trial) -> None:
    at_ms = now_ms()
    change(t, [], ["cluster.note", "drill", at_ms], value="drill", lock_token=at_ms)
    t.await_note("drill", at_ms)


def is_closed(t: Trial) -> bool:
    return "7777" in majority_refusal(t, "cluster.close", [1])


@rows("", "cluster.close", "CLOSE")
def close(t: Trial) -> None:
    change(t, [], ["cluster.close", 0x7777], lock_token=0x7777)
    assert is_closed(t)


@rows("", "cluster.open", "OPEN")
def reopen(t: Trial) -> None:
    t.cluster.ask(META, "cluster.close", 0x7777)
    assert is_closed(t)
    change(t, [], ["cluster.open", 0x7777], lock_token=0x7777)
    assert not is_closed(t)


# ---- nodes ----

@rows("node add", "cluster.add", "NODE_ADD")
def node_add(t: Trial) -> None:
    address = t.cluster.address(7)
    output = change(t, ["node", "add", "--listen", address], ["cluster.add", 0, SECRET, address],
                    node=0, lock_token=SECRET, value=address)
    added = len(t.cluster.nodes) + 1
    matches(output, rf"\b{added}\.[0-9a-f]+")
    await_status(t, "joining", [added])


@rows("node remove", "cluster.remove", "NODE_REMOVE")
def node_remove(t: Trial) -> None:
    node = t.order[0]
    change(t, ["node", "remove", node], ["cluster.remove", node], (SPLIT,), node=node)

    def is_leaving() -> bool:
        status = t.cluster.status()
        return node in status["leaving"] or node not in [each["id"] for each in status["nodes"]]

    until("the node leaves", is_leaving)


@rows("node replace", "cluster.replace_with", "REPLACE_WITH", variant="other machine")
def node_replace_with(t: Trial) -> None:
    node, address = lost_node(t), t.cluster.address(7)
    epoch = t.cluster.status()["epoch"]
    output = change(t, ["node", "replace", node, "--with", address], ["cluster.replace_with", node, SECRET, address],
                    (SPLIT,), node=node, lock_token=SECRET, value=address)
    matches(output, rf"\b{node}\.[0-9a-f]+")
    until("the map has changed", lambda: t.cluster.status()["epoch"] > epoch)


@rows("node replace", "cluster.replace", "REPLACE", variant="empty disk")
def node_replace(t: Trial) -> None:
    """Where the majority cannot spare a disk, the row names a node that it does not reach."""
    node = t.order[0] if len(t.serving) == 3 else t.serving[-1]
    if node in t.serving:
        t.cluster.empty_disk(node)
        until("the empty disk is known", lambda: not majority_refusal(t, "cluster.replace", [node]))
    change(t, ["node", "replace", node], ["cluster.replace", node], (TWO_CUT, SPLIT), node=node)
    until("the node follows a leader", lambda: t.cluster.leaders(node).get(GROUPS[0]))


# ---- groups and moves ----

def await_groups(t: Trial, joining: int, leaving: int) -> None:
    def has_begun() -> bool:
        sharding = cluster_map(t).get("sharding") or {}
        states = [group[0] for group in sharding.get("groups", [])]
        is_done = not sharding.get("job") and len(states) == len(GROUPS) + joining - leaving
        return is_done or (states.count(1), states.count(2)) == (joining, leaving)

    until("the resharding job exists", has_begun)


@rows("group set-count", "cluster.set_groups", "SET_GROUPS")
@command("group add", Needs.META, is_alone=True)
def group_add(t: Trial) -> None:
    words: list[object] = ["group", "add"] if t.row.name == "group add" else ["group", "set-count", 5]
    change(t, words, ["cluster.set_groups", "1-5", 4], ANY_NODE_LOST, value="1-5", delta=4)
    await_groups(t, joining=1, leaving=0)


@command("group remove", Needs.META, is_alone=True)
def group_remove(t: Trial) -> None:
    change(t, ["group", "remove", 4], ["cluster.set_groups", "1-3", 4], ANY_NODE_LOST)
    await_groups(t, joining=0, leaving=1)


def begin_job(cluster: Cluster) -> None:
    """A resharding job needs all nodes. It begins before the fault, which stops it after a few of its many moves."""
    cluster.ask(META, "cluster.set_groups", "1-12", 4)
    if cluster.situation == SLOW:
        cluster.kill(1)


@command("moves", Needs.META, is_alone=True, prepare=begin_job)
def moves(t: Trial) -> None:
    """The status is 1 once the job counts as stuck."""
    matches(t.kvctl("moves", status=(0, 1)), r"^s\s")


@rows("moves cancel", "cluster.cancel_groups", "CANCEL_GROUPS", variant="resharding", prepare=begin_job)
def cancel_job(t: Trial) -> None:
    equal(cluster_map(t)["sharding"]["job"], 1)
    change(t, ["moves", "cancel", "s"], ["cluster.cancel_groups"])
    until("the job is canceled", lambda: cluster_map(t)["sharding"]["job"] != 1)


@rows("moves cancel", "cluster.cancel", "MOVE_CANCEL", variant="replicas")
def cancel_move(t: Trial) -> None:
    """A move to a lost node never ends. Lowering the replication factor and raising it again makes one."""
    lost_node(t)
    lost = set(t.order) - set(t.cluster.sides[META])
    groups = [group for group in GROUPS if t.cluster.sides[group] == t.cluster.sides[META]]
    t.cluster.ask(META, "cluster.set_replicas", 3, 0)
    until("a group has shrunk", lambda: [group for group in t.cluster.status()["groups"] if group["id"] in groups
                                         and len(group["voters"]) == 3 and lost - set(group["voters"])])
    t.cluster.ask(META, "cluster.set_replicas", 5, 0)

    def stuck_groups() -> list[int]:
        return [move["group"] for move in t.cluster.ask(META, "cluster.moves")["moves"]
                if move["group"] in groups and lost & set(move["to"])]

    group = until("a group waits for a lost node", stuck_groups)[0]
    until("the leader of meta knows the group's voters",
          lambda: "no move" not in t.cluster.ask(META, "cluster.cancel", group, {"dry_run": True})["told"])
    change(t, ["moves", "cancel", f"r{group}"], ["cluster.cancel", group], group=group)
    until("the move has ended", lambda: group not in stuck_groups())
