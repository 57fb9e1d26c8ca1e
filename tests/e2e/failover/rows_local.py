"""tests/e2e/failover/rows_local.py - what needs no failover. A trial fails if its command connects to the endpoint."""
import rpc
from cluster import BIN, spawn
from trial import ROWS, Needs, Row, Trial, command, equal, matches, method

for name, reason in {
    "user.fetch": "a node fetches the user table",
    "audit.seal": "a node seals its audit log",
    "lock.waits": "a node collects waits for cluster.waits",
    "moment.hold": "a step of cluster.moment",
    **dict.fromkeys(["txn.prepare", "txn.decide", "txn.end", "txn.ask", "txn.read"], "a step of kv.txn"),
    **dict.fromkeys(["move.step", "move.report"], "a step of resharding"),
}.items():
    ROWS.append(Row("method", name, Needs.PEER, None, reason=reason))


@method("redis.read", Needs.PEER, reason="a node forwards the commands of a Redis client")
@method("redis.write", Needs.PEER, reason="a node forwards the commands of a Redis client")
def redis(t: Trial) -> None:
    """The column `needs` has the permission of that client, so the refusal is the evidence."""
    with t.timed():
        try:
            t.cluster.ask_node(1, t.row.name, bytes(4) + b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n")
        except rpc.RpcError as error:
            matches(str(error), "reserved for nodes")
        else:
            raise AssertionError("a client can call the method")


PRINTS = "it prints text that is part of kvctl"
FILES = "it works on local files"


@command("help", Needs.NOTHING, reason=PRINTS)
def show_help(t: Trial) -> None:
    matches(t.kvctl("help", "put"), "^usage: .* put ")


@command("version", Needs.NOTHING, reason=PRINTS)
def version(t: Trial) -> None:
    matches(t.kvctl("version"), r"\d+\.\d+\.\d+")


@command("completion bash", Needs.NOTHING, reason=PRINTS)
@command("completion zsh", Needs.NOTHING, reason=PRINTS)
@command("completion fish", Needs.NOTHING, reason=PRINTS)
def completion(t: Trial) -> None:
    matches(t.kvctl(*t.row.name.split()), "getset")


@command("cert create", Needs.NOTHING, reason=FILES)
def cert_create(t: Trial) -> None:
    t.kvctl("cert", "create", "prod", "127.0.0.1", "--context", "none")
    assert (t.dir / "prod/node1/tls.crt").exists()


@command("cert node", Needs.NOTHING, reason=FILES)
@command("cert user", Needs.NOTHING, reason=FILES)
@command("cert root", Needs.NOTHING, reason=FILES)
@command("cert renew", Needs.NOTHING, reason=FILES)
def cert_issue(t: Trial) -> None:
    verb = t.row.name.split()[1]
    words = {"node": ["2", "127.0.0.1"], "user": ["ann"]}.get(verb, [])
    t.admin("cert", "create", "prod", t.endpoints, "--context", "none")
    before = {path.read_text() for path in t.dir.glob("prod/*/tls.crt")}
    t.kvctl("cert", verb, "prod", *words)
    assert {path.read_text() for path in t.dir.glob("prod/*/tls.crt")} - before, "there is no new certificate"


@command("context", Needs.NOTHING, reason=FILES)
def context(t: Trial) -> None:
    t.admin("cert", "create", "prod", t.endpoints, "--context", "saved")
    matches(t.kvctl("context"), "saved")


@command("context del", Needs.NOTHING, reason=FILES)
def context_del(t: Trial) -> None:
    t.admin("cert", "create", "prod", t.endpoints, "--context", "saved")
    assert (t.dir / "config/kvctl/saved").exists()
    t.kvctl("context", "del", "saved")
    assert not (t.dir / "config/kvctl/saved").exists()


@command("rescue plan", Needs.NOTHING, reason="it reads the reports of stopped nodes", is_alone=True)
def rescue_plan(t: Trial) -> None:
    for node in t.cluster.nodes:
        t.cluster.stop_node(node)
    with open(t.dir / "report", "w") as report:
        equal(spawn(BIN / "kvd", "--data-dir", t.cluster.dir / "n1", "--report", stdout=report).wait(), 0)
    matches(t.kvctl("rescue", "plan", "--lost", "2,3", "report"), "^lost 2\nlost 3\nleft 1 ")


@command("demo", Needs.NOTHING, reason="it starts its own cluster")
def demo(t: Trial) -> None:
    matches(t.kvctl("demo", "--nodes", 3, "--script", "1s q") + t.errors, "(?i)acknowledged")
