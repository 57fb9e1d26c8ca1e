"""tests/bench/services.py PORT INSTANCES TTL_S PID... - run by services.sh."""
import os
import signal
import sys
import time

from rpc import Conn

port, count, ttl_s, *pids = map(int, sys.argv[1:])
keys = [f"{{svc/s{i % 100}}}/10.0.{i // 250}.{i % 250}:80" for i in range(count)]
conn, follower = Conn(port), Conn(port)
STEPS = 100  # Per round.


def ask(requests):
    """Returns the results. Retries failed requests, as kvctl service join does."""
    results = []
    while requests:
        sent = {conn.send(*request): request for request in requests}
        answers = [conn.receive() for _ in sent]
        results += [answer[3] for answer in answers if answer[2] is None]
        requests = [sent[answer[1]] for answer in answers if answer[2] is not None]
    return results


def cpu_s():
    ticks = sum(int(n) for pid in pids for n in open(f"/proc/{pid}/stat").read().split()[13:15])
    return ticks / os.sysconf("SC_CLK_TCK")


def one_round():
    """Returns the number of expired keys and the longest delay."""
    began, gone, longest = time.monotonic(), 0, 0.0
    for step in range(STEPS):
        due = began + step * ttl_s / 3 / STEPS
        time.sleep(max(0.0, due - time.monotonic()))
        results = ask([("kv.touch", [key, ttl_s * 1000]) for key in keys[step::STEPS]])
        gone += sum(not result[b"swapped"] for result in results)
        longest = max(longest, time.monotonic() - due)
    time.sleep(max(0.0, began + ttl_s / 3 - time.monotonic()))
    return gone, longest


for step in range(STEPS):
    ask([("kv.put", [key, "0", {"ttl_ms": ttl_s * 1000}]) for key in keys[step::STEPS]])
follower.call("kv.watch", "{svc/", {"prefix": True})
cpu_before, began = cpu_s(), time.monotonic()
quiet = [one_round() for _ in range(4)]
share = (cpu_s() - cpu_before) / (time.monotonic() - began) / len(pids)
os.kill(pids[-1], signal.SIGKILL)
faulty = [one_round() for _ in range(5)]

events = 0
last = follower.send("hello", [])
while (message := follower.receive())[:2] != [1, last]:
    events += sum(event[0] != b"progress" for event in message[2][1])
gone = sum(g for g, _ in quiet + faulty)
print(f"{count} instances, {count * 3 // ttl_s} touches a second: {share:.1%} of a core per node")
print(f"longest touch delay: {max(w for _, w in quiet) * 1000:.0f} ms; with a node killed {max(w for _, w in faulty) * 1000:.0f} ms")
print(f"{gone} expired, {events} changes delivered to a watcher")
sys.exit(gone + events > 0)
