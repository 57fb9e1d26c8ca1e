"""tests/clients/defaults/interfaces.py - performs an operation of table.txt through each of kvd's interfaces.

An interface is a function from a Call to an outcome. It reports only what its own caller can see.

The clients with a library run in drivers, which read one line for each call and print its outcome:

    ENDPOINTS LOCKS OPTION VERB ARGUMENT...

LOCKS is a list of KIND:NAME:TTL_MS with commas, outermost first. The driver acquires them, prints "locked", and reads a line
before it continues; after the line "lost" it also waits until it has noticed the loss. For libkv, LOCKS is a list of
NAME:TOKEN, innermost first. OPTION is NAME=VALUE. Both can be "-". Each step of a transaction has three words.
The verb `next` prints "waiting" when its watch has started.
The verb `call` takes a method and its JSON, and prints "reply JSON" on success.
"""
import contextlib
import http.client
import json
import os
import subprocess
import sys
import urllib.parse
import uuid
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Callable, NamedTuple

import redis

sys.path.insert(0, str(Path(__file__).parents[2] / "e2e"))
import rpc

HOUR_MS = 3_600_000
TOUCH_MS = 2 * HOUR_MS
HANG_SECONDS = 60
BARE_PROTOCOLS = ("http", "rpc", "redis")
PERMITS = 2
STOPPED_STATUSES = (137, 143)  # Of `kvctl lock`, after the loss of its lock.
methods_sent = set()  # By the interface rpc.


class Lock(NamedTuple):
    kind: str  # lock, semaphore, election or lease
    name: str
    ttl_ms: int = HOUR_MS  # 0 for the interface's default.


@dataclass
class Call:
    endpoints: str
    verb: str
    words: list  # None stands for nil. For a transaction, [verb, key, value] of each step.
    options: dict  # At most one.
    locks: list = field(default_factory=list)  # Those within which the call is made, outermost first.
    when_locked: Callable = lambda: None  # Runs between the grants and the call.
    awaits_loss: bool = False  # The call is made once the holder has noticed the loss of the outermost lock.
    when_waiting: Callable = lambda: None  # Runs when the watch of `next` has started.
    variable: str = ""  # KVCTL_FENCE
    loses_response: bool = False  # The endpoint drops it. With a bare protocol, the interface ignores it instead.

    @property
    def port(self):
        return int(self.endpoints.rsplit(":", 1)[1])

    @property
    def writes(self):
        verbs = [step[0] for step in self.words] if self.verb == "txn" else [self.verb]
        return not {"get", "range", "snapshot", "count", "if"}.issuperset(verbs)


def applied(*values):
    return " ".join(["applied", *map(str, values)])


def end_of(prefix):
    return prefix + "~"


def passing_tokens(send):
    """Adds the locks of an interface without blocks. `send` gets their tokens as the options `fence` and `under`."""
    def acquire(call, lock, **options):
        if lock.ttl_ms:
            options["ttl_ms"] = lock.ttl_ms
        return send(Call(call.endpoints, "acquire", [lock.kind, lock.name], {"owner": "holder", **options}))

    def interface(call):
        if call.verb.startswith("register"):
            return "absent"
        tokens = []
        for lock in call.locks:
            outcome = "absent" if lock.kind == "lease" else acquire(call, lock)
            if not outcome.startswith("applied"):
                return outcome
            tokens.insert(0, [lock.name, int(outcome.split()[1])])
        call.when_locked()
        if call.verb == "acquire":
            return acquire(call, Lock("lock", *call.words), under=tokens, wait_ms=HANG_SECONDS * 1000 // 2).split()[0]
        if call.verb == "release":
            return send(Call(call.endpoints, "release", tokens[0], {})).replace("refused", "lost")
        if call.options.pop("from", None):
            tokens = []
        if tokens:
            call.options["fence"] = tokens[0]
        if tokens[1:]:
            call.options["under"] = tokens[1:]
        return send(call)

    return interface


# ---- methods, as HTTP and MessagePack-RPC share them ----

def request_of(call):
    """Returns the method, its parameters in order, and its options."""
    if call.verb == "txn":
        compares = [["value", key, "=", value] for verb, key, value in call.words if verb == "if"]
        then = [[verb, key, *{"put": [value], "add": [value], "incr": [1], "range": [end_of(key)]}.get(verb, [])]
                for verb, key, value in call.words if verb != "if"]
        options = dict(call.options)
        return "kv.txn", {"compare": options.pop("compare", compares), "then": then, "else": []}, options
    if call.verb == "acquire":
        kind, name = call.words
        method, params = {"lock": ("lock.acquire", {}), "semaphore": ("sem.acquire", {"permits": PERMITS}),
                          "election": ("election.campaign", {"value": "5"})}[kind]
        return method, {"name": name, **params}, call.options
    key, value, new = [*call.words, None, None][:3]
    unbounded = {"begin": None, "end": None}
    method, params, options = {
        "get": ("kv.get", {"key": key}, {}),
        "put": ("kv.put", {"key": key, "value": value}, {}),
        "del": ("kv.del", {"key": key}, {}),
        "getset": ("kv.getset", {"key": key, "value": value}, {}),
        "incr": ("kv.incr", {"key": key, "delta": 1}, {}),
        "cas": ("kv.cas", {"key": key, "expected": value, "new": new}, {}),
        "touch": ("kv.touch", {"key": key, "ttl_ms": TOUCH_MS}, {}),
        "add": ("kv.add", {"prefix": key, "value": value}, {}),
        "range": ("kv.range", unbounded, {"prefix": key}),
        "snapshot": ("kv.range", unbounded, {"prefix": key, "snapshot": True}),
        "count": ("kv.count", unbounded, {"prefix": key}),
        "del-prefix": ("kv.delrange", unbounded, {"prefix": key}),
        "del-range": ("kv.delrange", {"begin": key, "end": value}, {}),
        "watch": ("kv.watch", {"key": key}, {}),
        "next": ("kv.watch", {"key": key}, {}),
        "release": ("lock.release", {"name": key, "token": value}, {}),
        "bf.reserve": ("bf.reserve", {"key": key, "one_in": 100, "capacity": 100}, {}),
        "bf.add": ("bf.add", {"key": key, "item": value}, {}),
        "bf.madd": ("bf.madd", {"key": key, "items": [value]}, {}),
        "bf.exists": ("bf.exists", {"key": key, "item": value}, {}),
        "bf.mexists": ("bf.mexists", {"key": key, "items": [value]}, {}),
        "bf.info": ("bf.info", {"key": key}, {}),
    }[call.verb]
    return method, params, {**options, **call.options}


def json_request_of(call):
    method, params, options = request_of(call)
    if "prefix" in options:
        params = {}
    return method, {**params, **options}


def values_of(verb, reply):
    if verb in ("range", "snapshot"):
        return [item["value"] if isinstance(item, dict) else item[1] for item in reply["items"]]
    if verb in ("get", "getset", "incr"):
        return [reply["value"] if reply.get("found", True) else "nil"]
    name = {"count": "count", "del-prefix": "deleted", "del-range": "deleted", "acquire": "token"}.get(verb)
    return [reply[name]] if name else []


def outcome_of_reply(call, reply):
    if "deadlock" in reply:
        return "deadlock"
    flag = {"get": "found", "bf.exists": "found", "del": "deleted", "txn": "succeeded", "acquire": "acquired",
            "release": "released"}.get(call.verb, "swapped")
    if not reply.get(flag, True) or not all(reply.get("each", [])):
        return "refused"
    if call.verb != "txn":
        return applied(*values_of(call.verb, reply))
    verbs = [verb for verb, _, _ in call.words if verb != "if"]
    return applied(*(value for verb, result in zip(verbs, reply["results"]) for value in values_of(verb, result)))


def outcome_of_error(code):
    return {"FENCED": "fenced", "UNKNOWN": "unknown"}.get(code, "not-applied")


def without_library(send):
    """Adds what the manual leaves to the users of a bare protocol: the tokens, and the retry."""
    @passing_tokens
    def interface(call):
        if call.verb in ("update", "follow"):
            return "absent"
        if call.loses_response:
            if call.writes:
                call.options["idem"] = uuid.uuid4().hex
            send(call)
        return send(call)

    return interface


def value_of_event(node):
    """Skips the notifications that only advance the position."""
    while True:
        _, _, (_, events, *_) = rpc.text(node.receive())
        if events[0][0] != "progress":
            return events[0][2]


@without_library
def through_rpc(call):
    method, params, options = request_of(call)
    methods_sent.add(method)
    with contextlib.closing(rpc.Conn(call.port)) as node:
        try:
            reply = rpc.text(node.call(method, *params.values(), options))
        except rpc.RpcError as error:
            return outcome_of_error(error.code)
        if call.verb == "next":
            call.when_waiting()
            return applied(value_of_event(node))
        return outcome_of_reply(call, reply)


@without_library
def through_http(call):
    """Prefers the routes for raw values, and judges those by their status alone, as `curl -f` does."""
    if call.verb.startswith("bf."):
        return "absent"
    # A query has no nil, and a GET takes no fence.
    is_raw = None not in call.options.values() if call.verb in ("put", "del") else call.verb == "get" and not call.options
    options = dict(call.options)
    headers = {"Idempotency-Key": options.pop("idem")} if options.get("idem") else {}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", call.port, timeout=HANG_SECONDS)) as node:
        if is_raw:
            query = urllib.parse.urlencode({name: json.dumps(value, separators=",:") for name, value in options.items()})
            node.request({"get": "GET", "put": "PUT", "del": "DELETE"}[call.verb],
                         f"/v1/kv/{urllib.parse.quote(call.words[0])}?{query}", "".join(call.words[1:]) or None, headers)
        else:
            method, fields = json_request_of(call)
            if headers:
                del fields["idem"]
            if method == "kv.watch":
                fields["wait_ms"] = 0
            node.request("POST", f"/v1/{method}", json.dumps(fields), {"Content-Type": "application/json", **headers})
        response = node.getresponse()
        body = response.read().decode()
        if call.verb == "next" and response.status == 200:
            fields.update(pos=json.loads(body)["pos"], wait_ms=HANG_SECONDS * 1000 // 2)
            node.request("POST", "/v1/kv.watch", json.dumps(fields), {"Content-Type": "application/json"})
            call.when_waiting()
            return applied(*(event["value"] for event in json.load(node.getresponse())["events"]))
    if response.status != 200:
        return {404: "refused", 412: "refused", 409: "fenced", 500: "unknown"}.get(response.status, "not-applied")
    if is_raw:
        return applied(body) if call.verb == "get" else "applied"
    return outcome_of_reply(call, json.loads(body))


# ---- Redis ----

def script_of(steps):
    """KVD FENCE and KVD ONCE take a script, but no MULTI block."""
    code = {"if": "if redis.call('GET', {}) ~= '{}' then return false end", "put": "redis.call('SET', {}, '{}')",
            "del": "redis.call('DEL', {})", "get": "table.insert(read, redis.call('GET', {}))",
            "incr": "table.insert(read, redis.call('INCR', {}))"}
    if any(verb not in code for verb, _, _ in steps):
        return None
    lines = [code[verb].format(f"KEYS[{n}]", value) for n, (verb, _, value) in enumerate(steps, 1)]
    return ["EVAL", "\n".join(["local read = {}", *lines, "return read"]), len(steps), *(key for _, key, _ in steps)]


def redis_command_of(call):
    if call.verb == "acquire":
        kind, name = call.words
        is_possible = kind == "lock" and call.options.keys() == {"owner", "ttl_ms"}
        return ["KVD", "LOCK", name, call.options["owner"], call.options["ttl_ms"]] if is_possible else None
    if call.verb == "release":
        return ["KVD", "UNLOCK", *call.words]
    options = {name: value for name, value in call.options.items() if not (name in ("fence", "idem") and value)}
    if options and options != {"level": "stale"}:
        return ["SET", *call.words, "NX"] if call.verb == "put" and options == {"if_rev": 0} else None
    if call.verb == "txn":
        return script_of(call.words)
    if call.verb.startswith("bf."):
        return [call.verb, *call.words, *([0.01, 100] if call.verb == "bf.reserve" else [])]
    key, value, new = [*call.words, None, None][:3]
    return {"get": ["GET", key], "put": ["SET", key, value], "del": ["DEL", key], "getset": ["GETSET", key, value],
            "incr": ["INCR", key], "cas": ["SET", key, new, "IFEQ", value], "touch": ["PEXPIRE", key, TOUCH_MS]}.get(call.verb)


@without_library
def through_redis(call):
    command = redis_command_of(call)
    if command is None:
        return "absent"
    if "idem" in call.options:
        command = ["KVD", "ONCE", call.options["idem"], *command]
    if "fence" in call.options:
        command = ["KVD", "FENCE", *call.options["fence"], *command]
    node = redis.Connection("127.0.0.1", call.port, socket_timeout=HANG_SECONDS)
    try:
        if "level" in call.options:
            node.send_command("READONLY")
            node.read_response()
        node.send_command(*command)
        reply = rpc.text(node.read_response())
    except redis.ResponseError as error:
        return outcome_of_error(str(error).split()[0])
    finally:
        node.disconnect()
    if call.verb in ("getset", "incr"):
        return applied("nil" if reply is None else reply)
    if reply in (None, 0, [0]):
        return "refused"
    return applied(*{"get": [reply], "acquire": [reply], "txn": reply}.get(call.verb, []))


# ---- kvctl ----

def kvctl_words_of(call):
    if call.verb == "txn":
        forms = {"if": "if value {0} = {1}", "put": "then put {0} {1}", "add": "then add {0} {1}", "get": "then get {0}",
                 "del": "then del {0}", "incr": "then incr {0} 1", "range": "then range {0} {2}"}
        return ["txn", *(word for verb, key, value in call.words for word in forms[verb].format(key, value, end_of(key)).split())]
    words = [word or "" for word in call.words]
    return {"touch": ["touch", *words, f"{TOUCH_MS}ms"], "add": ["txn", "then", "add", *words],
            "range": ["range", "--prefix", *words], "snapshot": ["range", "--snapshot", "--prefix", *words],
            "count": ["count", "--prefix", *words], "del-prefix": ["del", "--prefix", *words],
            "watch": ["watch", "--consistent", "--count", "0", *words], "next": ["watch", "--consistent", "--count", "1", *words],
            "follow": ["watch", "--state", "--count", "1", "--prefix", *words], "acquire": ["lock", *words, "--", "true"],
            "del-range": ["del", "--range", *words]}.get(call.verb, [call.verb, *words])


def kvctl_values_of(call, lines):
    if call.verb == "txn":  # A range of the table has one key, so each operation prints one line.
        verbs = [verb for verb, _, _ in call.words if verb != "if"]
        lines = [line for verb, line in zip(verbs, lines) if verb in ("get", "incr", "range")]
    if call.verb == "follow":
        return [item["value"] for item in json.loads(lines[0])["items"]]
    return [] if call.verb in ("add", "watch") else [line.split("\t")[-1].replace("(not found)", "nil") for line in lines]


def kvctl_command_of(call):
    kvctl = [os.environ["BIN"] + "/kvctl", "--timeout", f"{HANG_SECONDS}s"]
    command = ["true"] if call.verb == "release" else kvctl + kvctl_words_of(call)
    for name, value in call.options.items():
        name, value = ("ttl", "never") if name == "keep_ttl" else (name, value)
        command += ["--" + name.replace("_", "-"), "" if value is None else str(value)]
    # The shell reports the status of the operation, which `kvctl lock` would replace after the loss of its lock.
    if call.locks:
        command = ["sh", "-c", 'echo locked; read _; "$@"; echo status $?', "-", *command]
    for kind, name, ttl_ms in reversed(call.locks):
        words = {"lock": ["lock", name], "semaphore": ["sem", name, str(PERMITS)], "election": ["election", name, "5"]}[kind]
        command = [*kvctl, *words, *(["--ttl", f"{ttl_ms}ms"] if ttl_ms else []), "--", *command]
    return command


def through_kvctl(call):
    if call.verb == "update" or call.verb.startswith("bf.") or call.options.keys() & {"lease", "compare", "from"}:
        return "absent"
    if any(lock.kind == "lease" for lock in call.locks):
        return "absent"
    environment = {**os.environ, "KVCTL_ENDPOINTS": call.endpoints, "KVCTL_FENCE": call.variable}
    with subprocess.Popen(kvctl_command_of(call), env=environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        if call.locks:
            assert process.stdout.readline() == "locked\n", process.stderr.read()
            call.when_locked()
            if call.awaits_loss:
                process.wait(HANG_SECONDS)
            else:
                print(file=process.stdin, flush=True)
        if call.verb == "next":
            process.stdout.readline()  # The first mark.
            call.when_waiting()
        output, errors = process.communicate(timeout=HANG_SECONDS)
    lines, status = output.splitlines(), process.returncode
    if call.verb != "release" and lines and lines[-1].startswith("status "):
        status = int(lines.pop().split()[1])
    if status in STOPPED_STATUSES:
        return "lost" if call.verb == "release" else "stopped"
    if status == 0 and call.verb == "release":
        return "applied"
    if status == 0:
        return applied(*kvctl_values_of(call, lines))
    if status == 4 and "FENCED" in errors:
        return "fenced"
    return {1: "refused", 2: "not-applied", 4: "not-applied", 5: "unknown"}.get(status, f"status {status}: {errors.strip()}")


# ---- libraries ----

idle_drivers = defaultdict(list)


@contextlib.contextmanager
def driver_of(command, variable):
    """Lends a driver, which makes one call at a time and exits at the end of its input."""
    idle = idle_drivers[command, variable]
    try:
        driver = idle.pop()
    except IndexError:
        driver = subprocess.Popen(command, env={**os.environ, "KVCTL_FENCE": variable}, text=True, bufsize=1,
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    yield driver
    if driver.poll() is None:
        idle.append(driver)


def word_of(value):
    return {None: "nil", "": "empty"}.get(value) or str(value)


def ask(command, call, locks, words=None):
    """Sends the call to a driver, or in place of its option and operation these words."""
    if words is None:
        option = next((f"{name}={word_of(value)}" for name, value in call.options.items()), "-")
        words = [option, call.verb, *map(word_of, sum(call.words, []) if call.verb == "txn" else call.words)]
    with driver_of(command, call.variable) as driver:
        print(call.endpoints, ",".join(":".join(map(str, lock)) for lock in locks) or "-", *words, file=driver.stdin)
        answer = driver.stdout.readline().strip()
        if answer == "locked":
            call.when_locked()
            print("lost" if call.awaits_loss else "", file=driver.stdin)
            answer = driver.stdout.readline().strip()
        if answer == "waiting":
            call.when_waiting()
            answer = driver.stdout.readline().strip()
    return answer or "the driver has exited"


@passing_tokens
def through_libkv(call):
    has_nil = None in call.options.values() or (call.verb == "del-prefix" and not call.words[0])
    if call.verb.startswith("bf.") or call.verb in ("watch", "next", "follow") or has_nil or is_update_to_nil(call):
        return "absent"
    tokens = ([call.options.pop("fence")] if "fence" in call.options else []) + call.options.pop("under", [])
    words = None
    if call.verb == "acquire":
        words = ["-", "acquire", *call.words, call.options.get("ttl_ms", 0), call.options.get("wait_ms", 0)]
    return ask((os.environ["DRIVERS"] + "/libkv",), call, tokens, words)


def is_update_to_nil(call):
    return call.verb == "update" and None in call.words


def through_package(command, has_method):
    """Uses the package's method for the call if it has one, and otherwise its generic `call`."""
    def interface(call):
        if call.verb.startswith("bf."):
            return "absent"
        has_add = call.verb == "txn" and any(verb == "add" for verb, _, _ in call.words)
        if call.verb not in ("getset", "touch", "add", "del-range") and not has_add and has_method(call):
            return ask(command, call, call.locks)
        method, fields = json_request_of(call)
        answer = ask(command, call, call.locks, ["-", "call", method, json.dumps(fields, separators=",:")])
        return outcome_of_reply(call, json.loads(answer.removeprefix("reply "))) if answer.startswith("reply ") else answer

    return interface


def python_has_method(call):
    return call.options.keys() <= ({"idem"} if call.verb == "txn" else {"if_rev", "keep_ttl", "level", "from"})


def go_has_method(call):
    return None not in [*call.words, *call.options.values()] and "keep_ttl" not in call.options


def through_go(call):
    if is_update_to_nil(call) or any(lock.ttl_ms == 0 for lock in call.locks):
        return "absent"
    return through_package((os.environ["DRIVERS"] + "/go/driver",), go_has_method)(call)


PYTHON_DRIVER = (sys.executable, "-B", str(Path(__file__).with_name("driver.py")))
INTERFACES = {
    "kvctl": through_kvctl,
    "libkv": through_libkv,
    "http": through_http,
    "rpc": through_rpc,
    "python": through_package(PYTHON_DRIVER, python_has_method),
    "asyncio": through_package((*PYTHON_DRIVER, "aio"), python_has_method),
    "go": through_go,
    "redis": through_redis,
}
