"""tests/e2e/failover/rows_methods.py - the methods that do not change the cluster.

A row uses libkv if that sends the method. Otherwise it uses the Python client if HTTP offers
the method, and else MessagePack-RPC itself.
"""
import contextlib

import msgpack
from cluster import GROUPS, META, SPLIT, Cluster, decoded, until, user_row
from trial import HOUR_MS, Needs, Trial, equal, matches, method, now_ms

LEVEL_QUORUM = 2  # enum kv_level

# ---- keys ----


@method("kv.get", Needs.GROUP, op="GET")
def get(t: Trial) -> None:
    t.put(t.key)
    equal(t.libkv(key=t.key)["value"], "old")


@method("kv.get", Needs.GROUP, op="GET", variant="quorum")
def get_quorum(t: Trial) -> None:
    t.put(t.key)
    equal(t.libkv(key=t.key, level=LEVEL_QUORUM)["value"], "old")


@method("kv.put", Needs.GROUP, op="PUT")
def put(t: Trial) -> None:
    rev = t.libkv(key=t.key, value="new")["rev"]
    stored = t.ask("kv.get", t.key)
    equal((stored["value"], stored["rev"]), ("new", rev))


@method("kv.del", Needs.GROUP, op="DEL")
def delete(t: Trial) -> None:
    t.put(t.key)
    equal((t.libkv(key=t.key)["deleted"], t.get(t.key)), (True, None))


@method("kv.cas", Needs.GROUP, op="CAS")
def cas(t: Trial) -> None:
    t.put(t.key)
    equal((t.libkv(key=t.key, expected="old", value="new")["swapped"], t.get(t.key)), (True, "new"))


@method("kv.incr", Needs.GROUP, op="INCR")
def incr(t: Trial) -> None:
    equal((t.libkv(key=t.key, delta=5)["number"], t.get(t.key)), (5, "5"))


@method("kv.getset", Needs.GROUP, op="GETSET")
def getset(t: Trial) -> None:
    t.put(t.key)
    equal((t.libkv(key=t.key, value="new")["value"], t.get(t.key)), ("old", "new"))


@method("kv.touch", Needs.GROUP, op="TOUCH")
def touch(t: Trial) -> None:
    t.put(t.key)
    assert t.libkv(key=t.key, delta=HOUR_MS)["swapped"]
    assert t.ask("kv.get", t.key).get("ttl_ms")


@method("kv.add", Needs.GROUP, op="ADD")
def add(t: Trial) -> None:
    key = t.libkv(key=t.key, value="new")["value"]
    equal([item[:2] for item in t.ask("kv.range", t.key, t.key + "~")["items"]], [[key, "new"]])


def filled_range(t: Trial) -> tuple[list[str], str, str]:
    """Returns keys, and bounds that involve one group or all, as the row says."""
    keys, begin = (t.keys, t.prefix) if t.row.needs == Needs.ALL else ([t.key + "1", t.key + "2"], t.key)
    t.put(*keys)
    return keys, begin, begin + "~"


@method("kv.range", Needs.ALL, op="RANGE", variant="all groups")
@method("kv.range", Needs.GROUP, op="RANGE", variant="one tag")
def read_range(t: Trial) -> None:
    keys, begin, end = filled_range(t)
    equal(t.libkv(key=begin, value=end)["keys"], keys)


@method("kv.count", Needs.ALL, op="COUNT", variant="all groups")
@method("kv.count", Needs.GROUP, op="COUNT", variant="one tag")
def count(t: Trial) -> None:
    keys, begin, end = filled_range(t)
    equal(t.libkv(key=begin, value=end)["number"], len(keys))


@method("kv.delrange", Needs.ALL, op="DELRANGE", variant="all groups")
@method("kv.delrange", Needs.GROUP, op="DELRANGE", variant="one tag")
def delrange(t: Trial) -> None:
    keys, begin, end = filled_range(t)
    equal(t.libkv(key=begin, value=end, may_be_partial=True)["number"], len(keys))
    equal({t.get(key) for key in keys}, {None})


@method("kv.txn", Needs.ALL, op="TXN", variant="writes all groups")
@method("kv.txn", Needs.GROUP, op="TXN", variant="writes one tag")
def txn_write(t: Trial) -> None:
    keys = filled_range(t)[0]
    assert t.libkv(value="new", put=keys)["succeeded"]
    equal({t.get(key) for key in keys}, {"new"})


@method("kv.txn", Needs.ALL, op="TXN", variant="reads all groups")
@method("kv.txn", Needs.GROUP, op="TXN", variant="reads one tag")
def txn_read(t: Trial) -> None:
    keys = filled_range(t)[0]
    equal(t.libkv(get=keys)["values"], ["old"] * len(keys))


@method("kv.watch", Needs.GROUP)
def watch(t: Trial) -> None:
    t.keep_writing(t.key)
    equal(t.libkv(key=t.key)["value"], "new")


@method("kv.unwatch", Needs.GROUP)
def unwatch(t: Trial) -> None:
    """A watch belongs to its connection, so only that node can end it."""
    with t.timed(), contextlib.closing(t.cluster.connect(t.serving[0], t.cluster.host)) as conn:
        number = decoded(conn.call("kv.watch", t.key))["watch"]
        equal([decoded(conn.call("kv.unwatch", number))["ended"] for _ in range(2)], [True, False])


@method("kv.history", Needs.GROUP, op="HISTORY")
def history(t: Trial) -> None:
    t.libkv(key=t.key, group=t.group, node=t.ask("kv.put", t.key, "past")["at"][3])


# ---- locks ----

@method("lock.acquire", Needs.GROUP, op="LOCK")
@method("sem.acquire", Needs.GROUP, op="LOCK")
def acquire(t: Trial) -> None:
    permits = 2 if t.row.name == "sem.acquire" else 1
    token = t.libkv(key=t.key, owner="me", permits=permits, ttl_ms=HOUR_MS)["token"]
    info = t.ask("lock.info", t.key)
    equal((info["permits"], [holder["token"] for holder in info["holders"]]), (permits, [token]))


@method("lock.keepalive", Needs.GROUP, op="LOCK_KEEPALIVE")
def keepalive(t: Trial) -> None:
    equal(t.libkv(key=t.key, lock_token=t.hold(t.key))["ttl_ms"], HOUR_MS)


@method("lock.release", Needs.GROUP, op="LOCK_RELEASE")
@method("lock.revoke", Needs.ALL, op="LOCK_REVOKE")  # It raises the fence in every group.
def release(t: Trial) -> None:
    equal((t.libkv(key=t.key, lock_token=t.hold(t.key), may_be_partial=True)["released"], t.holders(t.key)), (True, []))


@method("lock.info", Needs.GROUP, op="LOCK_INFO")
def lock_info(t: Trial) -> None:
    token = t.hold(t.key)
    equal(t.libkv(key=t.key)["token"], token)


@method("lock.list", Needs.ALL, op="LOCK_LIST")
def lock_list(t: Trial) -> None:
    for name in t.keys:
        t.hold(name)
    equal(t.libkv(key=t.prefix, value=t.prefix + "~")["keys"], t.keys)


@method("cluster.waits", Needs.ALL, op="WAITS")
def waits(t: Trial) -> None:
    t.add_waiter(t.key)
    assert t.key in t.libkv()["value"]


@method("election.campaign", Needs.GROUP)
def campaign(t: Trial) -> None:
    assert t.python(name=t.key, value="chosen", owner="me", ttl_ms=HOUR_MS)["acquired"]
    equal(t.holders(t.key), ["me"])


def hold_alike(t: Trial) -> int:
    return t.hold(t.key, "sem.acquire", 2) if t.row.name.startswith("sem.") else t.hold(t.key, "election.campaign", "chosen")


@method("sem.keepalive", Needs.GROUP)
@method("election.keepalive", Needs.GROUP)
def keepalive_alike(t: Trial) -> None:
    equal(t.python(name=t.key, token=hold_alike(t))["ttl_ms"], HOUR_MS)


@method("sem.release", Needs.GROUP)
@method("election.resign", Needs.GROUP)
def release_alike(t: Trial) -> None:
    equal((t.python(name=t.key, token=hold_alike(t))["released"], t.holders(t.key)), (True, []))


@method("sem.info", Needs.GROUP)
@method("election.leader", Needs.GROUP)
def info_alike(t: Trial) -> None:
    token = hold_alike(t)
    equal(int(t.python(name=t.key)["last_token"]), token)


# ---- Bloom filters ----

@method("bf.reserve", Needs.GROUP)
def bf_reserve(t: Trial) -> None:
    t.wire(t.key, 100, 77)
    equal(t.ask("bf.info", t.key)["capacity"], 77)


@method("bf.add", Needs.GROUP)
def bf_add(t: Trial) -> None:
    equal((t.wire(t.key, "a")["added"], t.ask("bf.exists", t.key, "a")["found"]), (True, True))


@method("bf.madd", Needs.GROUP)
def bf_madd(t: Trial) -> None:
    equal((t.wire(t.key, ["a", "b"])["each"], t.ask("bf.info", t.key)["count"]), ([True, True], 2))


@method("bf.exists", Needs.GROUP)
def bf_exists(t: Trial) -> None:
    t.ask("bf.add", t.key, "a")
    assert t.wire(t.key, "a")["found"]


@method("bf.mexists", Needs.GROUP)
def bf_mexists(t: Trial) -> None:
    t.ask("bf.add", t.key, "a")
    equal(t.wire(t.key, ["a", "b"])["each"], [True, False])


@method("bf.info", Needs.GROUP)
def bf_info(t: Trial) -> None:
    t.ask("bf.add", t.key, "a")
    equal(t.wire(t.key)["count"], 1)


def filter_with_item(t: Trial, key: str) -> tuple[str, str]:
    """Returns the filter's header and its parts."""
    t.ask("bf.add", key, "a")
    header = t.get(key) or ""
    return header, t.ask("bf.dump", key, bytes(4) + header.encode("latin-1"))["value"]


@method("bf.dump", Needs.GROUP, op="FILTER_DUMP")
def bf_dump(t: Trial) -> None:
    header, parts = filter_with_item(t, t.key)
    assert parts and t.libkv(key=t.key, value="\0" * 4 + header)["value"] == parts


@method("bf.load", Needs.GROUP, op="FILTER_LOAD")
def bf_load(t: Trial) -> None:
    header, parts = filter_with_item(t, t.key + "-source")
    t.ask("kv.put", t.key, header.encode("latin-1"))
    t.libkv(key=t.key, value=parts)
    assert t.ask("bf.exists", t.key, "a")["found"]


# ---- methods that a node answers by itself, even if it is cut off ----

@method("hello", Needs.NODE, op="DOOR")  # libkv learns its user from the hello.
def hello(t: Trial) -> None:
    equal(t.libkv()["user"], "root")


@method("session.open", Needs.NODE)
def session_open(t: Trial) -> None:
    assert t.wire()["session"] > 0


@method("session.keepalive", Needs.NODE)
def session_keepalive(t: Trial) -> None:
    assert t.wire(t.cluster.ask(META, "session.open")["session"])["ttl_ms"] > 0


@method("session.close", Needs.NODE)
def session_close(t: Trial) -> None:
    assert t.wire(t.cluster.ask(META, "session.open")["session"])["closed"]


@method("cluster.status", Needs.NODE, op="STATUS")
@method("cluster.map", Needs.NODE, op="MAP")
def view(t: Trial) -> None:
    """The result names the node whose view it is."""
    result = t.libkv()
    leaders = dict(result["leaders"])
    for group in GROUPS:
        if result["node"] in t.cluster.sides[group]:
            assert leaders[group] in t.cluster.sides[group]
        elif t.situation != SPLIT:
            equal(leaders[group], 0)


@method("cluster.door", Needs.NODE, op="DOOR")
def door(t: Trial) -> None:
    assert t.libkv()["is_locked"]


@method("cluster.facts", Needs.NODE, op="FACTS")
def facts(t: Trial) -> None:
    report = decoded(msgpack.unpackb(t.libkv()["value"].encode("latin-1"), raw=True))
    equal(len(report["nodes"][1:]), len(t.cluster.nodes))


@method("cluster.moves", Needs.NODE, op="MOVES")
def moves(t: Trial) -> None:
    result = t.libkv()
    equal((result["moves_count"], result["has_job"]), (0, False))


@method("user.list", Needs.NODE, op="USER_LIST")
def user_list(t: Trial) -> None:
    matches(t.libkv(key="")["value"], "(?s)before-fault.*old/")


@method("cluster.point", Needs.NODE, op="POINT", is_alone=True)
def point(t: Trial) -> None:
    at_ms = now_ms() - 1000
    node = t.order[t.endpoints.split(",").index(t.libkv(lock_token=at_ms, delta=HOUR_MS)["endpoint"])]
    until("that node has the point", lambda: t.report(node).get("point_at_ms") == at_ms)


# ---- others ----

@method("cluster.check_rows", Needs.META, op="CHECK_ROWS")
def check_rows(t: Trial) -> None:
    assert t.libkv(node=t.order[-1], value=chr(1 << t.group))["rev"] != 0


@method("cluster.moment", Needs.ALL, op="MOMENT", is_alone=True)  # One barrier excludes another.
def moment(t: Trial) -> None:
    def terms() -> list[int]:
        return [group["term"] for group in t.cluster.status()["groups"]]

    def attempt() -> bool:
        """The protocol lets a barrier fail if a leader changes, as one may on a busy machine."""
        before = terms()
        result = t.libkv(delta=2000)
        assert result["found"] or terms() != before, f"the barrier failed without an election: {result}"
        return bool(result["found"] and result["value"])

    until("the barrier returns its revisions", attempt)


@method("user.set", Needs.META, op="USER_SET")
def user_set(t: Trial) -> None:
    t.libkv(key=t.id, value=user_row().decode("latin-1"))
    assert (t.stored_user(t.id) or b"").endswith(b"old/")


@method("audit.seals", Needs.META, op="AUDIT_SEALS", is_alone=True, prepare=Cluster.seal_audit_log)
def audit_seals(t: Trial) -> None:
    seals = t.cluster.ask(META, "audit.seals", 3)["value"]
    assert seals and t.libkv(node=3)["value"] == seals
