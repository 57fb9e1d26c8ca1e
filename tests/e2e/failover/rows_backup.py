"""tests/e2e/failover/rows_backup.py - kvctl's commands for backups, exports and imports."""
import json
import subprocess
from pathlib import Path

from cluster import BIN, HEALTHY, Cluster, spawn, until
from trial import Needs, Trial, command, equal, matches, now_ms


def follow_until_point(t: Trial, directory: Path, environment: dict[str, str]) -> subprocess.Popen[str]:
    follower = spawn(BIN / "kvctl", "--timeout", f"{t.timeout_s}s", "backup", f"{directory}/", "--follow", "--every", "100ms",
                     env=environment, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
    t.cleanups.callback(follower.kill)
    verify = [BIN / "kvctl", "backup", "verify", f"{directory}/"]
    until("there is a recovery point", lambda: follower.poll() is not None or
          subprocess.run(verify, capture_output=True).returncode == 0)
    return follower


def other_backup(t: Trial) -> Path:
    cluster = Cluster(HEALTHY)
    t.cleanups.callback(cluster.close)
    cluster.start(Cluster.save)
    return cluster.dir / "backup"


def saved(t: Trial) -> set[str | None]:
    return {t.get(f"saved/{tag}") for tag in t.cluster.tags.values()}


@command("backup", Needs.ALL)
def backup(t: Trial) -> None:
    t.put(*t.keys)
    t.add_user(t.id + "-user")
    since_ms = now_ms()
    t.kvctl("backup", "file")
    text = (t.dir / "file").read_text()
    equal([name for name in [*t.keys, t.id + "-user"] if json.dumps(name) not in text], [])
    t.await_note("backup", since_ms - 1000)


@command("backup", Needs.ALL, variant="follow", is_alone=True)
def backup_follow(t: Trial) -> None:
    t.put(*t.keys)
    if t.is_unservable:
        t.kvctl("backup", "points/", "--follow")
    with t.timed():
        follower = follow_until_point(t, t.dir / "points", t.environment(t.endpoints))
    if follower.poll() is None:
        until("the cluster knows the point", lambda: t.report().get("point_at_ms", 0) > 1)
    follower.terminate()
    t.transcript += ["$ kvctl backup points/ --follow", follower.communicate()[1]]
    matches(t.transcript[-1], "stopped after the recovery point")
    matches(t.admin("backup", "verify", "points/"), f"{len(t.keys)} keys")


@command("backup drill", Needs.META, is_alone=True, prepare=Cluster.save)
def backup_drill(t: Trial) -> None:
    """The drill itself is local. It is recorded only in the cluster of the backup."""
    since_ms = now_ms()
    matches(t.kvctl("backup", "drill", t.cluster.dir / "backup") + t.errors, "read back and verified")
    t.await_note("drill", since_ms)


@command("backup verify", Needs.META, is_alone=True, prepare=Cluster.save)
def backup_verify(t: Trial) -> None:
    """A backup to stdout is recorded in its cluster only when it has been verified."""
    assert not t.report().get("notes")
    matches(t.kvctl("backup", "verify", t.cluster.dir / "backup") + t.errors, "verified: 4 keys")
    t.await_note("backup", 0)


def continuous_backup(t: Trial) -> str:
    """Returns a directory whose last recovery point has added the trial's key."""
    follower = follow_until_point(t, t.dir / "points", t.direct_environment())
    t.put(t.key)
    follower.terminate()
    follower.communicate()
    return "points/"


@command("backup list", Needs.NOTHING, reason="it reads a directory", is_alone=True)
def backup_list(t: Trial) -> None:
    matches(t.kvctl("backup", "list", continuous_backup(t)), r"\d+ recovery points")


@command("backup log", Needs.NOTHING, reason="it reads a directory", is_alone=True)
def backup_log(t: Trial) -> None:
    matches(t.kvctl("backup", "log", continuous_backup(t), t.key), "--at")


@command("restore", Needs.ALL, is_alone=True)
def restore(t: Trial) -> None:
    t.kvctl("restore", other_backup(t))
    equal(saved(t), {"old"})


@command("export", Needs.ALL)
def export(t: Trial) -> None:
    t.put(*t.keys)
    equal([json.loads(line)["key"] for line in t.kvctl("export", t.prefix).splitlines()], t.keys)


@command("export", Needs.GROUP, variant="one tag")
def export_tag(t: Trial) -> None:
    t.put(t.key + "1")
    equal(json.loads(t.kvctl("export", t.key))["value"], "old")


def import_keys(t: Trial, *options: object) -> None:
    t.kvctl("import", "-", *options, stdin="".join(json.dumps({"key": key, "value": "new"}) + "\n" for key in t.keys))
    equal({t.get(key) for key in t.keys}, {"new"})


@command("import", Needs.ALL)  # A small import is one transaction.
def import_lines(t: Trial) -> None:
    import_keys(t)


# Each put needs one group, so that all succeed at a split too.
@command("import", Needs.GROUP, variant="key by key")
def import_key_by_key(t: Trial) -> None:
    import_keys(t, "--flight", 8)
