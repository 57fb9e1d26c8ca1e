"""tests/e2e/check.py - parts of 355_health_check.sh; prints "ok" or "not ok" for each test.

    check.py link BIN DIRECTORY  three nodes: behind a load balancer, and with a broken link
    check.py screen KVCTL ...    kvctl top on a terminal
"""
import asyncio
import itertools
import json
import os
import pty
import select
import signal
import subprocess
import sys
import termios
import time

from faults import Cluster, back


def report(good, sentence, shown):
    if not good:
        print(shown)
    print("ok" if good else "not ok", sentence, flush=True)


def balancer_start(cluster, nodes):
    """Starts a TCP load balancer that takes these nodes in turn; returns its address."""
    turns = itertools.cycle(nodes)

    async def copy(reader, writer):
        try:
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        finally:
            writer.close()

    async def serve(reader, writer):
        node = next(turns)
        inner, out = await asyncio.open_connection(back(node), cluster.client[node])
        await asyncio.gather(copy(reader, out), copy(inner, writer), return_exceptions=True)

    server = asyncio.run_coroutine_threadsafe(
        asyncio.start_server(serve, "127.0.0.1", 0), cluster.proxy.loop).result()
    return f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


def balanced(bin_dir, cluster):
    """The addresses in the cluster map lead nowhere: only the balancer reaches the nodes."""
    for name, nodes, reached in ("round-robin", (1, 2, 3), 3), ("sticky", (2,), 1):
        kvctl = [f"{bin_dir}/kvctl", "--endpoints", balancer_start(cluster, nodes)]
        rows = (
            (["status", "-o", "json"], lambda out, reached=reached: reached == sum(
                n["reachable"] for n in json.loads(out)["nodes"])),
            (["check", "--all"], lambda out: "ok 3 nodes up" in out),
            (["check", "--without", "1"], lambda out: "stays available without node 1" in out),
            (["moves", "--wait", "10s"], lambda out: "done" in out),
        )
        for words, is_right in rows:
            end = time.monotonic() + 60
            while True:
                run = subprocess.run(kvctl + words, capture_output=True, text=True,
                                     timeout=60, check=False)
                good = run.returncode == 0 and is_right(run.stdout)
                if good or time.monotonic() > end:
                    break
                time.sleep(0.3)
            report(good, f"{' '.join(words)} works behind a {name} load balancer",
                   run.stdout + run.stderr)


def link(bin_dir, directory):
    cluster = Cluster(f"{bin_dir}/kvd", directory, int(os.environ["PORT_BASE"]) + 80)

    def ctl(nodes, *words):
        ends = ",".join(f"{back(i)}:{cluster.client[i]}" for i in nodes)
        return subprocess.run([f"{bin_dir}/kvctl", "--endpoints", ends, *words],
                              capture_output=True, text=True, timeout=60, check=False)

    def until(sentence, nodes, spare, findings):
        """findings: the expected findings about nodes and links."""
        end = time.monotonic() + 60
        while True:
            run = ctl(nodes, "check", "-o", "json")
            said = json.loads(run.stdout or '{"findings": []}')
            good = findings == [f["what"] for f in said["findings"]
                                if f["id"] in ("link-down", "node-down")]
            good = good and (said.get("spare") or {}).get("nodes") == spare
            if good or time.monotonic() > end:
                return report(good, sentence, run.stdout + run.stderr)
            time.sleep(0.3)

    try:
        until("with all links one node may fail", (1,), 1, [])
        balanced(bin_dir, cluster)
        cluster.proxy.cuts = {frozenset((1, 3))}
        for nodes in (1, 2, 3), (2,), (1,):
            until(f"a broken link is named, and no node may fail: asked {nodes}", nodes, 0,
                  ["node 1 cannot reach node 3, which is running"])
        end = time.monotonic() + 60
        while True:  # Other findings may come first, but no answer may allow the stop.
            run = ctl((1, 2, 3), "check", "--without", "2")
            good = run.returncode == 1 and "would lose quorum without node 2" in run.stdout
            if good or run.returncode == 0 or time.monotonic() > end:
                break
            time.sleep(0.3)
        report(good, "the node between them may not be stopped", run.stdout)
        cluster.proxy.cuts = set()
        until("the finding clears when the link recovers", (3,), 1, [])
    finally:
        cluster.stop()


def screen(command):
    for name, end, status in (("q", lambda p, fd: os.write(fd, b"q"), 0),
                              ("SIGTERM", lambda p, fd: p.terminate(), -signal.SIGTERM)):
        ours, theirs = pty.openpty()
        before = termios.tcgetattr(theirs)
        path = os.ttyname(theirs)
        top = subprocess.Popen(  # Opening it makes it the terminal of the new session.
            ["sh", "-c", 'exec "$@" <> "$0" >&0 2>&0', path, *command, "top"],
            start_new_session=True)
        shown, has_ended, until = b"", False, time.monotonic() + 60
        while time.monotonic() < until:
            is_over = top.poll() is not None
            if select.select([ours], [], [], 0.1)[0]:
                shown += os.read(ours, 65536)
            elif is_over:
                break
            if shown.count(b"READS/s") >= 2 and not has_ended:
                end(top, ours)
                has_ended = True
        top.kill()
        report(has_ended and top.wait() == status and shown.startswith(b"\033[?1049h")
               and shown.endswith(b"\033[?1049l") and termios.tcgetattr(theirs) == before,
               f"top draws until {name}, and leaves the terminal as it was", shown)
        os.close(ours)
        os.close(theirs)


if __name__ == "__main__":
    if sys.argv[1] == "link":
        link(*sys.argv[2:])
    else:
        screen(sys.argv[2:])
