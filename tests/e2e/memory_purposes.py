#!/usr/bin/python3
"""tests/e2e/memory_purposes.py - compares the nodes' memory metrics with the kernel's RssAnon under a load.

    memory_purposes.py [--clients KIND COUNT] PURPOSE=MIB,... [COMMAND...]

First opens COUNT connections, watches or locks (KIND) on the cluster in $CLUSTER_DIR. Then samples each node while
COMMAND runs, and five more times. Succeeds if, on each node, the median sample explains 80 to 102 % of RssAnon, and
if each PURPOSE reaches its MIB on some node. The median decides because a checkpoint in progress holds memory that no
metric shows, and because the memory changes between the scrape and the reading of RssAnon.
"""
import os
import re
import resource
import ssl
import statistics
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from rpc import Conn, RpcError

CLUSTER = Path(os.environ["CLUSTER_DIR"])
PORT_BASE = int(os.environ["PORT_BASE"])
NODES = sorted(int(home.name[1:]) for home in CLUSTER.glob("n[0-9]*"))
MIB = 1 << 20
SHARE_MIN, SHARE_MAX = 0.80, 1.02

tls = None
if (CLUSTER / "tls").is_dir():
    tls = ssl.create_default_context(cafile=CLUSTER / "tls/ca.crt")
    tls.load_cert_chain(CLUSTER / "tls/root/tls.crt", CLUSTER / "tls/root/tls.key")


def connect(node):
    conn = Conn(PORT_BASE + 10 * node)
    if tls:
        conn.sock = tls.wrap_socket(conn.sock, server_hostname="127.0.0.1")
    return conn


def call_all(conn, method, calls):
    """Pipelines the calls, and repeats those that a busy cluster refuses."""
    while calls:
        sent = {conn.send(method, params): params for params in calls[:200]}
        calls = calls[200:]
        while sent:
            message = conn.receive()
            if message[0] != 1:
                continue
            params = sent.pop(message[1])
            if message[2] is not None:
                if not message[2].startswith((b"BUSY", b"NO_LEADER", b"NOT_LEADER", b"TIMEOUT", b"UNKNOWN")):
                    raise RpcError(message[2].decode())
                calls.append(params)


def clients_open(kind, count):
    """Returns the connections, which must stay open."""
    if kind == "connections":
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        conns = [connect(NODES[0]) for _ in range(count)]
        for conn in conns:
            call_all(conn, "cluster.status", [[]])
        return conns
    conn = connect(NODES[0])
    if kind == "watches":
        call_all(conn, "kv.watch", [[f"watched/{i}", {}] for i in range(count)])
    else:
        call_all(conn, "lock.acquire", [[f"lock/{i}", {"owner": "test", "ttl_ms": 600000}] for i in range(count)])
    return [conn]


def rss_anon(node):
    pid = int((CLUSTER / f"n{node}/pid").read_text())
    return 1024 * int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


def sample(node):
    """Returns RssAnon, the node's own figure for it, and the bytes by purpose."""
    before = rss_anon(node)
    url = f"{'https' if tls else 'http'}://127.0.0.1:{PORT_BASE + 10 * node + 2}/metrics"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    with opener.open(url, timeout=90) as response:
        page = response.read().decode()
    purposes = re.findall(r'^kvd_memory_resident_bytes\{purpose="(\w+)"\} (\d+)$', page, re.M)
    reported = re.search(r"^kvd_memory_anonymous_bytes (\d+)$", page, re.M)
    return (before + rss_anon(node)) / 2, int(reported[1]) if reported else 0, {k: int(v) for k, v in purposes}


def share(of):
    return sum(of[2].values()) / of[0]


def is_explained(node, samples):
    samples = sorted(samples, key=share)
    median = samples[len(samples) // 2]
    largest = sorted(median[2].items(), key=lambda item: -item[1])
    print(f"node {node}: {share(median):.0%} of {median[0] / MIB:.0f} MiB "
          f"({share(samples[0]):.0%} to {share(samples[-1]):.0%} in {len(samples)} samples):",
          ", ".join(f"{name} {size / MIB:.1f}" for name, size in largest if size >= MIB / 2))
    agreement = statistics.median(reported / rss for rss, reported, _ in samples)
    if abs(agreement - 1) > 0.05:
        print(f"node {node}: kvd_memory_anonymous_bytes is {agreement:.0%} of RssAnon")
        return False
    return SHARE_MIN <= share(median) <= SHARE_MAX


def main(argv):
    conns = []
    if argv[0] == "--clients":
        conns = clients_open(argv[1], int(argv[2]))
        argv = argv[3:]
    samples = {node: [] for node in NODES}
    load = subprocess.Popen(argv[1:] or ["true"], stdout=subprocess.DEVNULL)
    rounds_left = 5
    while rounds_left > 0:
        time.sleep(0.1)
        rounds_left -= load.poll() is not None
        for node in NODES:
            samples[node].append(sample(node))
    results = [is_explained(node, samples[node]) for node in NODES]
    for purpose, least in (item.split("=") for item in argv[0].split(",")):
        most = max(s[2].get(purpose, 0) for node in NODES for s in samples[node]) / MIB
        if most < float(least):
            print(f"{purpose} reached only {most:.1f} of {least} MiB")
            results.append(False)
    for conn in conns:
        conn.close()
    return 0 if all(results) and load.returncode == 0 else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
