"""tests/e2e/failover/rows_commands.py - kvctl's commands for keys, coordination, monitoring and users."""
import json
import re
import struct

from cluster import BIN, DEAD, GROUPS, META, SLOW, SPLIT, Cluster, slot_of, until, user_row
from trial import REFUSAL_TIMEOUT_S, TIMEOUT_S, Needs, RightlyRefused, Trial, command, equal, matches

# ---- keys ----


@command("put", Needs.GROUP)
def put(t: Trial) -> None:
    t.kvctl("put", t.key, "new")
    equal(t.get(t.key), "new")


@command("get", Needs.GROUP)
def get(t: Trial) -> None:
    t.put(t.key)
    equal(t.kvctl("get", t.key), "old\n")


@command("get", Needs.GROUP, variant="quorum")
def get_quorum(t: Trial) -> None:
    t.put(t.key)
    equal(t.kvctl("get", t.key, "--level", "quorum"), "old\n")


@command("getset", Needs.GROUP)
def getset(t: Trial) -> None:
    t.put(t.key)
    equal((t.kvctl("getset", t.key, "new"), t.get(t.key)), ("old\n", "new"))


@command("del", Needs.GROUP)
def delete(t: Trial) -> None:
    t.put(t.key)
    t.kvctl("del", t.key)
    equal(t.get(t.key), None)


@command("del", Needs.GROUP, variant="one tag")
def delete_tag(t: Trial) -> None:
    t.put(t.key + "1", t.key + "2")
    matches(t.kvctl("del", "--prefix", t.key), r"^2\b")
    equal(t.get(t.key + "2"), None)


@command("del", Needs.ALL, variant="all groups")
def delete_prefix(t: Trial) -> None:
    t.put(*t.keys)
    matches(t.kvctl("del", "--prefix", t.prefix, may_be_partial=True), rf"^{len(t.keys)}\b")
    equal({t.get(key) for key in t.keys}, {None})


@command("touch", Needs.GROUP)
def touch(t: Trial) -> None:
    t.put(t.key)
    t.kvctl("touch", t.key, "1h")
    assert t.ask("kv.get", t.key).get("ttl_ms")


@command("touch never", Needs.GROUP)
def touch_never(t: Trial) -> None:
    t.ask("kv.put", t.key, "old", {"ttl_ms": 3600_000})
    t.kvctl("touch", t.key, "never")
    assert not t.ask("kv.get", t.key).get("ttl_ms")


@command("cas", Needs.GROUP)
def cas(t: Trial) -> None:
    t.put(t.key)
    t.kvctl("cas", t.key, "old", "new")
    equal(t.get(t.key), "new")


@command("incr", Needs.GROUP)
def incr(t: Trial) -> None:
    equal((t.kvctl("incr", t.key, 5), t.get(t.key)), ("5\n", "5"))


@command("range", Needs.GROUP, variant="one tag")
def range_tag(t: Trial) -> None:
    t.put(t.key + "1")
    equal(t.kvctl("range", "--prefix", t.key), f"{t.key}1\told\n")


@command("range", Needs.ALL, variant="all groups")
def range_all(t: Trial) -> None:
    t.put(*t.keys)
    equal(t.kvctl("range", "--prefix", t.prefix).splitlines(), [f"{key}\told" for key in t.keys])


@command("range", Needs.ALL, variant="snapshot")
def range_snapshot(t: Trial) -> None:
    t.put(*t.keys)
    equal(t.kvctl("range", "--prefix", t.prefix, "--snapshot", "--keys-only").splitlines(), t.keys)


@command("count", Needs.GROUP, variant="one tag")
def count_tag(t: Trial) -> None:
    t.put(t.key + "1", t.key + "2")
    equal(t.kvctl("count", "--prefix", t.key), "2\n")


@command("count", Needs.ALL, variant="all groups")
def count_all(t: Trial) -> None:
    t.put(*t.keys)
    equal(t.kvctl("count", "--prefix", t.prefix), f"{len(t.keys)}\n")


@command("txn", Needs.ALL, variant="all groups")
def txn_all(t: Trial) -> None:
    t.kvctl("txn", *[word for key in t.keys for word in ("then", "incr", key, 1)])
    equal({t.get(key) for key in t.keys}, {"1"})


@command("txn if", Needs.GROUP)
def txn_if(t: Trial) -> None:
    t.put(t.key)
    t.kvctl("txn", "if", "value", t.key, "=", "old", "then", "put", t.key, "new")
    equal(t.get(t.key), "new")


@command("txn then", Needs.GROUP, variant="only reads")
def txn_then(t: Trial) -> None:
    t.put(t.key)
    matches(t.kvctl("txn", "then", "get", t.key), "^old$")


@command("txn else", Needs.GROUP)
def txn_else(t: Trial) -> None:
    t.kvctl("txn", "if", "exists", t.key, "=", "true", "else", "incr", t.key, 1, status=1)
    equal(t.get(t.key), "1")


@command("watch", Needs.GROUP)
def watch(t: Trial) -> None:
    t.keep_writing(t.key)
    matches(t.kvctl("watch", t.key, "--count", 1), f"{re.escape(t.key)}.*new")


@command("watch", Needs.GROUP, variant="all groups")  # At a split, libkv watches each group at another node.
def watch_all(t: Trial) -> None:
    t.keep_writing(t.prefix + t.cluster.tags[t.group])
    matches(t.kvctl("watch", "--prefix", t.prefix, "--count", 1), f"{t.prefix}.*new")


@command("history", Needs.GROUP)
def history(t: Trial) -> None:
    t.ask("kv.put", t.key, "past")
    matches(t.kvctl("history", t.key), f"put {re.escape(t.key)} past")


# ---- coordination ----

def run_holding(t: Trial, *words: object) -> None:
    """The command runs with the lock's token, and the lock is free afterwards."""
    matches(t.kvctl(*words, "--ttl", "1h", "--", "printenv", "KVCTL_FENCE"), rf"^{re.escape(t.key)}:\d+")
    equal(t.holders(t.key), [])


@command("lock", Needs.GROUP)
def lock(t: Trial) -> None:
    run_holding(t, "lock", t.key)


@command("lock", Needs.GROUP, variant="held")
def lock_held(t: Trial) -> None:
    t.hold(t.key)
    equal(t.kvctl("lock", t.key, "--wait", "2s", "--", "echo", "ran", status=1), "")
    assert "UNKNOWN" not in t.errors
    equal(t.ask("lock.info", t.key)["waiting"], 0)


@command("lock", Needs.GROUP, variant="info")
def lock_info(t: Trial) -> None:
    token = t.hold(t.key)
    matches(t.kvctl("lock", "info", t.key), str(token))


@command("sem", Needs.GROUP)
def sem(t: Trial) -> None:
    run_holding(t, "sem", t.key, 2)


@command("sem", Needs.GROUP, variant="info")
def sem_info(t: Trial) -> None:
    token = t.hold(t.key, "sem.acquire", 2)
    matches(t.kvctl("sem", "info", t.key), str(token))


@command("election", Needs.GROUP)
def election(t: Trial) -> None:
    run_holding(t, "election", t.key, "me")


@command("election", Needs.GROUP, variant="leader")
def election_leader(t: Trial) -> None:
    t.hold(t.key, "election.campaign", "chosen")
    matches(t.kvctl("election", t.key), "chosen")


@command("election", Needs.GROUP, variant="follow")
def election_follow(t: Trial) -> None:
    t.hold(t.key, "election.campaign", "chosen")
    matches(t.kvctl("election", t.key, "--follow", "--count", 1), "chosen")


@command("locks", Needs.ALL)
def locks(t: Trial) -> None:
    tokens = [t.hold(name) for name in t.keys]
    equal([int(line.split()[2]) for line in t.kvctl("locks", t.prefix).splitlines()[1:]], tokens)


@command("locks release", Needs.ALL)  # It raises the fence in every group.
def locks_release(t: Trial) -> None:
    t.kvctl("locks", "release", t.key, t.hold(t.key), may_be_partial=True)
    equal(t.holders(t.key), [])


@command("waits", Needs.ALL)
def waits(t: Trial) -> None:
    t.add_waiter(t.key)
    assert t.key in [wait["lock"] for wait in t.kvctl_json("waits")["waits"]]


def queue_with_job(t: Trial, is_dead: bool = False) -> str:
    name = t.name_in_group("{%s}")
    t.admin("queue", "push", name, "job")
    if is_dead:
        t.admin("queue", "work", name, "--tries", 1, "--count", 1, "--", "false")
    return name


def ready_and_dead(t: Trial, name: str) -> tuple[int, int]:
    counts = json.loads(t.admin("queue", "list", name, "-o", "json"))
    return counts["ready"], counts["dead"]


@command("queue push", Needs.GROUP)
def queue_push(t: Trial) -> None:
    name = t.name_in_group("{%s}")
    job = t.kvctl("queue", "push", name, "job").strip()
    equal((t.get(f"{{{name}}}q/{job}"), ready_and_dead(t, name)), ("job", (1, 0)))


@command("queue work", Needs.GROUP)
def queue_work(t: Trial) -> None:
    name = queue_with_job(t)
    equal((t.kvctl("queue", "work", name, "--drain", "--", "cat"), ready_and_dead(t, name)), ("job", (0, 0)))


@command("queue list", Needs.GROUP)
def queue_list(t: Trial) -> None:
    equal(t.kvctl_json("queue", "list", queue_with_job(t))["ready"], 1)


@command("queue dead", Needs.GROUP)
def queue_dead(t: Trial) -> None:
    matches(t.kvctl("queue", "dead", queue_with_job(t, is_dead=True)), "\tjob$")


@command("queue retry", Needs.GROUP)
def queue_retry(t: Trial) -> None:
    name = queue_with_job(t, is_dead=True)
    equal((t.kvctl("queue", "retry", name, "--all"), ready_and_dead(t, name)), ("1\n", (1, 0)))


@command("queue drop", Needs.GROUP)
def queue_drop(t: Trial) -> None:
    name = queue_with_job(t, is_dead=True)
    equal((t.kvctl("queue", "drop", name, "--all"), ready_and_dead(t, name)), ("1\n", (0, 0)))


@command("follow", Needs.GROUP)
def follow(t: Trial) -> None:
    matches(t.kvctl("follow", queue_with_job(t), "--count", 1), "\tjob$")


@command("follow", Needs.GROUP, variant="consumer group")
def follow_group(t: Trial) -> None:
    name = queue_with_job(t)
    equal(t.kvctl("follow", name, "--group", "g", "--count", 1, "--", "cat"), "job")
    assert t.get(f"{{{name}}}o/g"), "the offset is not stored"


@command("service join", Needs.GROUP)
def service_join(t: Trial) -> None:
    name = t.name_in_group("{svc/%s}")
    await_listing = 'until KVCTL_CONTEXT=$1 "$0" service list "$2"; do kill -0 $PPID || exit; sleep 0.2; done'
    matches(t.kvctl("service", "join", name, "web:80", "--", "sh", "-c", await_listing, BIN / "kvctl",
                    t.direct_environment()["KVCTL_CONTEXT"], name), "web:80")
    equal(t.get(f"{{svc/{name}}}/web:80"), None)


def service_with_instance(t: Trial) -> str:
    name = t.name_in_group("{svc/%s}")
    t.put(f"{{svc/{name}}}/web:80", value="1")
    return name


@command("service list", Needs.GROUP)
def service_list(t: Trial) -> None:
    matches(t.kvctl("service", "list", service_with_instance(t)), "web:80")


@command("service follow", Needs.GROUP)
def service_follow(t: Trial) -> None:
    matches(t.kvctl("service", "follow", service_with_instance(t), "--count", 1), "web:80")


@command("cache", Needs.GROUP)
def cache(t: Trial) -> None:
    equal((t.kvctl("cache", t.key, "--ttl", "1h", "--", "printf", "new"), t.get(t.key)), ("new", "new"))


@command("bench", Needs.ALL, is_alone=True)  # Its keys have fixed names.
def bench(t: Trial) -> None:
    t.is_unservable = False  # Each request needs only one group.
    result = t.kvctl_json("bench", "--count", 8, "--clients", 2, "--warmup", 0, "--keys", 1000)["ops"]["put"]
    equal((result["done"], result["not_done"], result["unknown"]), (8, 0, 0))


# ---- monitoring ----

def attention(t: Trial) -> int:
    return 0 if t.situation == SLOW else 1


def check_leaders(t: Trial, groups: list[dict[str, int]]) -> None:
    """Each group has a leader, on the side that can serve it."""
    equal({group["id"]: group["leader"] in t.cluster.sides[group["id"]] for group in groups if group["id"] != META},
          dict.fromkeys(GROUPS, True))


@command("status", Needs.META)
def status(t: Trial) -> None:
    result = t.kvctl_json("status", status=attention(t))
    check_leaders(t, result["groups"])
    equal({node["id"] for node in result["nodes"] if not node["reachable"]}, t.cluster.down)


@command("check", Needs.META)
def check(t: Trial) -> None:
    result = t.kvctl_json("check", status=attention(t))
    assert not [finding for finding in result["findings"] if "rescue" in finding["command"]]
    if t.situation != SPLIT:
        equal(result["spare"]["nodes"], len(t.serving) - 3)


@command("top", Needs.META)
def top(t: Trial) -> None:
    nodes = t.kvctl_json("top")["nodes"]
    assert {node["id"] for node in nodes if node["state"] == "up"} >= set(t.serving)
    assert sum(node.get("leads", 0) for node in nodes if node["id"] in t.serving) > 0


@command("ping", Needs.GROUP)
def ping(t: Trial) -> None:
    t.timeout_s = TIMEOUT_S if t.situation == SLOW else 2 * REFUSAL_TIMEOUT_S  # It waits a fifth at each failing node.
    result = t.kvctl_json("ping", t.key, "--count", 1, status=0 if t.situation == SLOW else 4)
    equal([endpoint["node"] for endpoint in result["endpoints"] if endpoint["state"] == "serving"], t.serving)


@command("ring", Needs.META)
def ring(t: Trial) -> None:
    check_leaders(t, t.kvctl_json("ring")["groups"])


@command("ring", Needs.GROUP, variant="one key")
def ring_key(t: Trial) -> None:
    result = t.kvctl_json("ring", t.key)
    equal((result["slot"], result["group"], result["leader"] in t.serving), (slot_of(t.key), t.group, True))


# ---- users ----
#
# The user is created after the fault, so that only the nodes on the side of meta know it.

def change_user(t: Trial, *words: object) -> str:
    """A revocation ends with status 5, at its timeout, while a running node has not applied it."""
    only_grants = words[0] in ("add", "allow", "secret")
    lagging = set() if only_grants or t.situation == DEAD else set(t.order) - set(t.serving)
    if lagging:
        t.timeout_s = REFUSAL_TIMEOUT_S
    output = t.kvctl("user", words[0], t.id, *words[1:], status=5 if lagging else 0)
    for node in lagging:
        matches(t.errors, rf"not applied it: [\d ,]*\b{node}\b")
    return output


def changed_row(t: Trial, *words: object) -> bytes:
    t.add_user(t.id)
    change_user(t, *words)
    return t.stored_user(t.id) or b""


@command("user add", Needs.META)
def user_add(t: Trial) -> None:
    matches(change_user(t, "add", "read:new/"), "kvd_")
    assert (t.stored_user(t.id) or b"").endswith(b"new/")


@command("user del", Needs.META)
def user_del(t: Trial) -> None:
    equal(changed_row(t, "del"), b"")


@command("user allow", Needs.META)
def user_allow(t: Trial) -> None:
    equal(set(re.findall(b"old/|new/", changed_row(t, "allow", "read:new/"))), {b"old/", b"new/"})


@command("user revoke", Needs.META)
def user_revoke(t: Trial) -> None:
    equal(len(changed_row(t, "revoke", "read:old/")), len(user_row()) - struct.calcsize("<HH4s"))


@command("user secret", Needs.META)
def user_secret(t: Trial) -> None:
    equal(struct.unpack_from("<17xB", changed_row(t, "secret")), (2,))


@command("user cut", Needs.META)
def user_cut(t: Trial) -> None:
    equal(struct.unpack_from("<17xB", changed_row(t, "cut")), (0,))


@command("user limit", Needs.META)
def user_limit(t: Trial) -> None:
    equal(struct.unpack_from("<13xI", changed_row(t, "limit", "--limit", "77/s")), (77,))


def spread_user(t: Trial) -> None:
    for node in t.serving:
        until(f"node {node} knows the user", lambda: t.cluster.ask_node(node, "user.list", t.id)["value"])


@command("user list", Needs.META)
def user_list(t: Trial) -> None:
    t.add_user(t.id)
    spread_user(t)
    matches(t.kvctl("user", "list", t.id), f"^{t.id} .*read old/")


@command("user can", Needs.META)
def user_can(t: Trial) -> None:
    t.add_user(t.id)
    spread_user(t)
    matches(t.kvctl("user", "can", t.id, "read", "old/1"), "^yes")


@command("login", Needs.META)
def login(t: Trial) -> None:
    secret = "kvd_" + "x" * 32
    t.add_user(t.id, secret)
    spread_user(t)
    t.kvctl("login", f"kvds://{t.id}@{t.endpoints}/?ca={t.cluster.pki}/ca.crt", "--secret-file", "-", "--context", "new",
            stdin=secret)
    matches((t.dir / "config/kvctl/new/url").read_text(), t.id)


@command("cert rotate", Needs.META, is_alone=True)
def cert_rotate(t: Trial) -> None:
    """The second step asks every node whether it trusts the new CA."""
    pki = t.cluster.pki
    t.admin("cert", "rotate", pki)
    t.cluster.reload_certificates()
    (pki / "root/url").write_text(f"kvds://{t.endpoints}\n")
    output = t.kvctl("cert", "rotate", pki, "--yes", status=4 if t.cluster.down else 0)
    if t.cluster.down:
        matches(t.errors, "node 1 did not report")
        raise RightlyRefused
    matches(output, "step 2 of 3")


@command("audit check", Needs.META, is_alone=True, prepare=Cluster.seal_audit_log)
def audit_check(t: Trial) -> None:
    matches(t.kvctl("audit", "check", t.cluster.dir / "n3"), "^node 3.*intact(?!; none is sealed)")
