#!/usr/bin/python3
"""tests/clients/defaults/kills.py - workers take jobs of 5 KB while nodes are killed, and print TAP lines.

    kills.py NODE_PORT...

In each round, the workers compete for some jobs, and each has one job to itself. They take a job either with a
transaction that gets and deletes it, or with getset. Each worker reaches the nodes through proxies. When a response
with a job for the round's victim arrives there, the node that sent it gets SIGKILL, and the response is lost.
"""
import contextlib
import itertools
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from interfaces import HANG_SECONDS, INTERFACES, Call

import lossy_proxy
import rpc

WORKERS = ("python", "go", "kvctl")
VERBS = ("txn", "getset")
ROUNDS = 2 * len(WORKERS) * len(VERBS)
SHARED_JOBS = 8
PADDING = "x" * 5000


def cluster(*words):
    subprocess.run(["scripts/cluster.sh", *map(str, words)], check=True, stdout=subprocess.DEVNULL)


class Worker:
    def __init__(self, name, ports):
        self.name, self.is_victim, self.killed = name, False, []
        self.replayed = set()  # The numbers of the kills after which a stored result had a job.
        links = [Link(self, node, port) for node, port in enumerate(ports, 1)]
        self.endpoints = ",".join("{}:{}".format(*link.listener.getsockname()) for link in links)

    def take(self, verb, keys):
        """Returns the outcome for each key."""
        outcomes = []
        for key in keys:
            words = [["get", key, "-"], ["del", key, "-"]] if verb == "txn" else [key, "taken"]
            outcomes.append(INTERFACES[self.name](Call(self.endpoints, verb, words, {})))
        return outcomes


class Link(lossy_proxy.Link):
    def __init__(self, worker, node, port):
        self.worker, self.node = worker, node
        super().__init__(lossy_proxy.Proxy(), ("127.0.0.1", 0), port)

    def forward_responses(self, messages, client, pending):
        super().forward_responses(itertools.takewhile(self.passes, messages), client, pending)

    def passes(self, message):
        worker, has_job = self.worker, PADDING.encode() in message[0]
        if has_job and worker.is_victim:
            worker.is_victim = False
            worker.killed.append(self.node)
            cluster("kill", self.node)
            return False
        if has_job and worker.killed and b"repeated" in message[0]:
            worker.replayed.add(len(worker.killed))
        return True


def run_round(number, workers, victim, verb, port):
    """Returns the jobs, and the outcomes of all attempts to take one."""
    shared = [f"job{number}.{n}" for n in range(SHARED_JOBS)]
    own = {worker: f"job{number}.{worker.name}" for worker in workers}
    jobs = [*shared, *own.values()]
    with contextlib.closing(rpc.Conn(port)) as node:
        for key in jobs:
            put(node, key)
    victim.is_victim = True
    with ThreadPoolExecutor() as pool:
        outcomes = sum(pool.map(lambda worker: worker.take(verb, [*shared, own[worker]]), workers), [])
    if not victim.is_victim:
        cluster("start", victim.killed[-1])
        cluster("wait")
    return jobs, outcomes


def put(node, key):
    """The leaders may be returning to a node that has restarted."""
    for _ in range(20):
        with contextlib.suppress(rpc.RpcError):
            return node.call("kv.put", key, f"{key}:{PADDING}", {"idem": key, "deadline_ms": HANG_SECONDS * 1000})
    raise SystemExit(f"cannot create {key}")


def report(sentence, wrong):
    if wrong:
        print(f"{len(wrong)}:", *(item[:200] for item in wrong))
    print("not ok" if wrong else "ok", sentence, flush=True)


def main(ports):
    workers = [Worker(name, ports) for name in WORKERS]
    jobs, outcomes = [], []
    for number, (verb, victim) in zip(range(ROUNDS), itertools.cycle(itertools.product(VERBS, workers))):
        new_jobs, new_outcomes = run_round(number, workers, victim, verb, ports[0])
        jobs, outcomes = jobs + new_jobs, outcomes + new_outcomes
    suffix = f":{PADDING}"
    taken = Counter(outcome.removeprefix("applied ").removesuffix(suffix) for outcome in outcomes if outcome.endswith(suffix))
    kills, replays = sum(len(w.killed) for w in workers), sum(len(w.replayed) for w in workers)
    print(f"{kills} kills, {len(jobs)} jobs, {len(taken)} taken, {replays} kills followed by a job from a stored result")
    report("a node was killed in each round", [] if kills == ROUNDS else [f"{kills} of {ROUNDS}"])
    report("no job is lost", [job for job in jobs if taken[job] == 0])
    report("no job is taken twice", [job for job in jobs if taken[job] > 1])
    report("each other call finds its job taken",
           [outcome for outcome in outcomes if not outcome.endswith(suffix) and outcome not in ("applied nil", "applied taken")])
    report("after each kill, the victim gets its job from a stored result",
           [w.name for w in workers if len(w.replayed) != len(w.killed)])


main([int(port) for port in sys.argv[1:]])
