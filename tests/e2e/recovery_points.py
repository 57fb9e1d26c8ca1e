#!/usr/bin/python3
"""tests/e2e/recovery_points.py - a load, and the check of recovery points against it; for 344.

    recovery_points.py write ENDPOINTS HISTORY
        Writes until SIGTERM, and records each step in the file HISTORY.
    recovery_points.py judge BIN PORT HISTORY COUNT DIR...
        Restores COUNT random points of the directories, including the last one of each. Every point
        gets a new node, on the 20 ports from PORT. The node's keys must fit the history.
    recovery_points.py doubt BIN PORT HISTORY DIR
        Checks that the judge rejects each of several wrong states.

A writer has its own keys, and repeats a step until it is acknowledged; a step is never applied twice.
A correct point therefore has each writer's keys as they were after one of its steps. The bank's
accounts are shared, and their balances follow from these steps. No file of the backup is read here.
"""
import contextlib
import datetime
import itertools
import json
import math
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from rpc import Conn, RpcError, text

SEED = os.environ.get("SEED", "1")
HOUR_MS, SHORT_MS = 3600 * 1000, 500
ROWS, ACCOUNTS = 2500, 12  # The rows fill several pages of a scan.
FILTER, FILTER_STEPS = "{f}seen", 60  # The filter is recreated after this many steps.
GUARDED = """
if tonumber(redis.call('get', KEYS[1]) or 0) < tonumber(ARGV[1]) then
  redis.call('set', KEYS[1], ARGV[1])
  for _, words in ipairs(cjson.decode(ARGV[2])) do redis.call(unpack(words)) end
end
"""

# ---- writers ----
#
# A writer yields (request, step). step["keys"] maps a key to [value, TTL in hours], or to None if
# it must be absent from a backup.


def txn(name, n, operations, keys, **step):
    """Applied only as step n of the writer."""
    counter = f"step/{name}"
    request = ("kv.txn", [["number", counter, "=", n - 1]], [["incr", counter, 1], *operations], [])
    return request, {"keys": {counter: [str(n), 0], **keys}, **step}


def script(tag, n, commands, keys, **step):
    counter = tag + "step"
    return ("EVAL", GUARDED, 1, counter, n, json.dumps(commands)), {"keys": {counter: [str(n), 0], **keys}, **step}


def put(key, value, hours=0):
    return ["put", key, value, hours * HOUR_MS] if hours else ["put", key, value]


def rows(name, _dice, _conn):
    for n, first in enumerate(range(0, ROWS, 50), 1):
        keys = {f"row/{i:04}": ["first", 0] for i in range(first, first + 50)}
        yield txn(name, n, [put(key, "first") for key in keys], keys)


def bank(name, dice, _conn):
    """Each transfer also inserts or deletes keys between the rows."""
    for n in itertools.count(1):
        payer, payee = (f"account/{i}" for i in dice.sample(range(ACCOUNTS), 2))
        amount = dice.randint(1, 99)
        keys = {f"row/{i:04}/{name}": dice.choice([None, [str(n), dice.randrange(3)]])
                for i in dice.sample(range(0, ROWS, 25), 3)}
        operations = [["incr", payer, -amount], ["incr", payee, amount], ["put", f"short/{name}/{n}", "", SHORT_MS]]
        operations += [put(key, *state) if state else ["del", key] for key, state in keys.items()]
        yield txn(name, n, operations, keys, money={payer: -amount, payee: amount})


def ballast(name, _dice, _conn):
    """Makes the changes outgrow the base. The model omits the padding."""
    for n in itertools.count(1):
        key = f"row/{n % 4 * 600:04}/{name}"
        yield txn(name, n, [put(key, str(n).ljust(40000))], {key: [str(n), 0]})


def ranges(name, _dice, _conn):
    for n in itertools.count(1):
        keys = {f"range/{n}/{i}": [str(i), 0] for i in range(20)}
        yield txn(name, n, [put(key, value) for key, (value, _) in keys.items()], keys)
        yield ("kv.delrange", f"range/{n}/", f"range/{n}0"), {"keys": dict.fromkeys(keys), "is_partial": True}


def leases(name, _dice, conn):
    lease = ["{l}lock", conn.call("lock.acquire", "{l}lock", {"ttl_ms": HOUR_MS, "owner": name})[b"token"]]
    for n in itertools.count(1):
        key, value = f"{{l}}key/{n % 3}", str(n)
        steps = [("kv.put", value, {}, [value, 0]), ("kv.touch", 2 * HOUR_MS, {}, [value, 2]),
                 ("kv.touch", 0, {}, [value, 0]), ("kv.put", "leased", {"lease": lease}, None)]
        if n % 2:  # A touch ends the binding.
            steps.append(("kv.touch", HOUR_MS, {}, ["leased", 1]))
        for i, (method, argument, options, state) in enumerate(steps):
            yield (method, key, argument, {"idem": f"{name}/{n}/{i}", **options}), {"keys": {key: state}}


def hashes(_name, dice, _conn):
    """The hash exceeds 1 KiB, above which the nodes' history stores differences."""
    key, fields, hours = "{h}hash", {}, 0
    for n in itertools.count(1):
        field, value = f"field{dice.randrange(30)}", f"{n:080}"
        command = dice.choice([["hset", key, field, value]] * 4 + [["hdel", key, field], ["persist", key],
                                                                   ["expire", key, "7200"]])
        if command[0] == "hset":
            fields[field] = value
        elif command[0] == "hdel":
            fields.pop(field, None)
        hours = {"persist": 0, "expire": 2}.get(command[0], hours) if fields else 0
        yield script("{h}", n, [command], {key: [dict(fields), hours] if fields else None})


def filters(_name, _dice, _conn):
    """Step n adds the item n."""
    for n in itertools.count(1):
        renews = n % FILTER_STEPS == 1
        commands = [["del", FILTER], ["bf.reserve", FILTER, "0.0001", "5000"]] if renews else []
        yield script("{f}", n, [*commands, ["bf.add", FILTER, str(n)]], {}, renews=renews)


WRITERS = {"bank1": bank, "bank2": bank, "ballast": ballast, "ranges": ranges, "leases": leases,
           "hashes": hashes, "filters": filters}


def write(endpoints, path):
    ports = [int(e.rsplit(":", 1)[1]) for e in endpoints.split(",")]
    over, lock = threading.Event(), threading.Lock()

    def run(name, steps, pause_s):
        dice, conn = random.Random(SEED + name), None
        for request, step in steps(name, dice, Conn(ports[0])):
            began, acked = time.time(), math.inf
            while acked == math.inf and not over.is_set():
                try:
                    if request[0] == "EVAL":
                        conn = conn or redis.Redis("127.0.0.1", random.choice(ports), socket_timeout=1)
                        conn.execute_command(*request)
                    else:
                        conn = conn or Conn(random.choice(ports), timeout=1)
                        result = conn.call(*request)
                        if request[0] == "kv.delrange" and result[b"more"]:
                            continue  # Slots have moved, so keys may be left.
                    acked = time.time()
                except (OSError, EOFError, RpcError, redis.RedisError) as error:
                    print(name, error, file=sys.stderr)
                    conn = None
                    over.wait(0.05)
            with lock:
                print(json.dumps({"writer": name, "began": began, "acked": acked, **step}), file=history, flush=True)
            if over.wait(pause_s):
                return

    signal.signal(signal.SIGTERM, lambda *_: over.set())
    with open(path, "w", encoding="utf-8") as history, ThreadPoolExecutor(len(WRITERS)) as pool:
        run("rows", rows, 0)
        for writer in [pool.submit(run, name, steps, 0.05) for name, steps in WRITERS.items()]:
            writer.result()


# ---- restoring ----


def seconds_of(time_text):
    return datetime.datetime.strptime(time_text, "%Y-%m-%dT%H:%M:%S.%f%z").timestamp()


def points_of(programs, directory):
    """Each point has its interval, and a time by which kvctl had read its Bloom filters."""
    listed = subprocess.run([f"{programs}/kvctl", "backup", "list", directory, "--all", "-o", "json"],
                            stdout=subprocess.PIPE, check=False)
    points = [{"dir": directory, "name": p["point"], "from": seconds_of(p["moment"]), "to": seconds_of(p["point"])}
              for p in json.loads(listed.stdout)["points"]]
    for point, after in zip(points, [*points[1:], {"from": math.inf}]):
        point["written"] = after["from"] + 0.001
    return points


@contextlib.contextmanager
def new_node(programs, port):
    with tempfile.TemporaryDirectory() as directory:
        node = subprocess.Popen([f"{programs}/kvd", "--id", "1", "--data-dir", directory, "--groups", "2",
                                 "--initial-cluster", f"1=127.0.0.1:{port}:{port + 1}", "--http", f"127.0.0.1:{port + 2}",
                                 "--journal-bytes", "0", "--reserve-bytes", "1M"], stderr=subprocess.DEVNULL)
        try:
            while True:
                assert node.poll() is None, f"the node on port {port} has exited"
                with contextlib.suppress(OSError, EOFError, RpcError):
                    conn = Conn(port)
                    conn.call("kv.count", "", "")
                    break
                time.sleep(0.02)
            yield conn
        finally:
            node.kill()
            node.wait()


def restore(programs, port, point):
    """Returns the keys as in step["keys"], and the set of items in the filter or None."""
    with new_node(programs, port) as conn:
        done = subprocess.run([f"{programs}/kvctl", "--endpoints", f"127.0.0.1:{port}", "--timeout", "60s", "restore",
                               point["dir"], "--at", point["name"]], capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{point}: {done.stderr}"
        keys, page = {}, {b"more": True, b"next": b""}
        while page[b"more"]:
            page = conn.call("kv.range", page[b"next"], "", {"ttl": True})
            for key, value, _, *ttl in text(page[b"items"]):
                ttl_ms = ttl[0] if ttl and ttl[0] else 0
                # A key with a short TTL may have expired or not, but must not have lost its TTL.
                if not (key.startswith("short/") and 0 < ttl_ms < HOUR_MS / 2):
                    keys[key] = [value.rstrip(" "), round(ttl_ms / HOUR_MS)]
        client = redis.Redis("127.0.0.1", port, decode_responses=True)
        if "{h}hash" in keys:
            keys["{h}hash"][0] = client.hgetall("{h}hash")
        if keys.pop(FILTER, None) is None:
            return keys, None
        last = int(keys["{f}step"][0])
        asked = range(max(1, last - 2 * FILTER_STEPS), last + 1)
        return keys, {i for i, has in zip(asked, client.execute_command("BF.MEXISTS", FILTER, *asked)) if has}


# ---- judging ----


def history_of(path):
    writers = {}
    with open(path, encoding="utf-8") as lines:
        for step in map(json.loads, lines):
            writers.setdefault(step["writer"], []).append(step)
    return writers


def steps_in(steps, point, found):
    """Returns the steps whose result is `found`, or None if the point's interval allows no such steps."""
    least = sum(step["acked"] < point["from"] for step in steps)
    most = sum(step["began"] < point["to"] for step in steps)
    state = dict.fromkeys(found)
    for n, step in enumerate([{"keys": {}}, *steps[:most]]):
        # A range delete in flight may have reached only some groups.
        spared = {k: state[k] for k in step["keys"] if found[k] is not None} if n > least and "is_partial" in step else {}
        state.update(step["keys"])
        if n >= least and {**state, **spared} == found:
            return steps[:n]
    return None


def filter_problems(steps, count, point, items):
    if count == 0:
        return
    first = (count - 1) // FILTER_STEPS * FILTER_STEPS + 1
    if items is None:  # A filter is omitted if it is deleted before its bits are read.
        if not any(step["renews"] and step["began"] < point["written"] for step in steps[count:]):
            yield "the filter is missing"
    elif not items >= set(range(first, count + 1)):
        yield "the filter has false negatives"
    elif sum(i < first for i in items) > 3:
        yield "the filter has the items of its predecessor"


def problems(writers, point, keys, items):
    keys = dict(keys)
    balances = {k: int(keys.pop(k)[0]) for k in list(keys) if k.startswith("account/")}
    if sum(balances.values()) != 0:
        yield f"the total is {sum(balances.values())}"
    for name, steps in writers.items():
        found = {key: keys.pop(key, None) for key in {key for step in steps for key in step["keys"]}}
        included = steps_in(steps, point, found)
        if included is None:
            yield f"the keys of {name} are in no state of the interval"
            continue
        for step in included:
            for account, amount in step.get("money", {}).items():
                balances[account] = balances.get(account, 0) - amount
        if name == "filters":
            yield from filter_problems(steps, len(included), point, items)
    if any(balances.values()):
        yield f"the balances differ from the transfers by {balances}"
    if keys:
        yield f"unexpected keys: {list(keys)[:5]}"


def judge(programs, port, path, count, *directories):
    writers, lists = history_of(path), [points_of(programs, d) for d in directories]
    chosen = [points.pop() for points in lists]
    chosen += random.Random(SEED).sample(sum(lists, []), int(count) - len(chosen))

    def check(half):
        return [f"{point['dir']} --at {point['name']}: {problem}" for point in chosen[half::2]
                for problem in problems(writers, point, *restore(programs, int(port) + 10 * half, point))]

    with ThreadPoolExecutor(2) as pool:
        found = sum(pool.map(check, range(2)), [])
    counts = {name: len(writers.get(name, [])) for name in WRITERS}
    print(*found, f"{len(chosen)} points; steps: {counts}", sep="\n")
    return 1 if found or min(counts.values()) <= FILTER_STEPS else 0


def doubt(programs, port, path, directory):
    writers, points = history_of(path), points_of(programs, directory)
    point = points[len(points) // 2]
    keys, items = restore(programs, int(port), point)
    with_ttl = next(k for k in keys if k.startswith("row/") and keys[k][1])
    richer = {"account/0": [int(keys["account/0"][0]) + 1, 0]}
    poorer = {"account/1": [int(keys["account/1"][0]) - 1, 0]}
    cases = [("no state of the interval", points[0], {}, items), ("no state of the interval", points[-1], {}, items),
             ("the total is 1", point, richer, items), ("balances differ", point, {**richer, **poorer}, items),
             ("keys of bank", point, {with_ttl: [keys[with_ttl][0], 0]}, items),
             ("keys of leases", point, {"{l}key/0": ["leased", 0]}, items),
             ("keys of hashes", point, {"{h}hash": [{"field0": ""}, 0]}, items),
             ("unexpected keys", point, {"short/bank1/1": ["", 0]}, items), ("false negatives", point, {}, set())]
    assert not list(problems(writers, point, keys, items))
    for expected, claimed, changed, claimed_items in cases:
        assert any(expected in p for p in problems(writers, claimed, {**keys, **changed}, claimed_items)), expected


if __name__ == "__main__":
    sys.exit({"write": write, "judge": judge, "doubt": doubt}[sys.argv[1]](*sys.argv[2:]))
