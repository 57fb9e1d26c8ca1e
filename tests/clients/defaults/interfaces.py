"""tests/clients/defaults/interfaces.py - performs an operation of table.txt through each of kvd's interfaces.

An interface is a function from a Call to an outcome. It reports only what its own caller can see.

The clients with a library run in drivers, which read one line for each call and print its outcome:

    ENDPOINTS LOCK OPTION VERB ARGUMENT...

LOCK is a name; the driver acquires that lock, prints "locked", and reads an empty line before it continues. For libkv,
LOCK is NAME:TOKEN. OPTION is NAME=VALUE. Both can be "-". Each step of a transaction has three words.
The verb `call` takes a method and its JSON, and prints "reply JSON" on success.
"""
import contextlib
import functools
import http.client
import json
import os
import subprocess
import sys
import urllib.parse
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Callable

import redis

sys.path.insert(0, str(Path(__file__).parents[2] / "e2e"))
import rpc

HOUR_MS = 3_600_000
TOUCH_MS = 2 * HOUR_MS
HANG_SECONDS = 60
BARE_PROTOCOLS = ("http", "rpc", "redis")
methods_sent = set()  # By the interface rpc.


@dataclass
class Call:
    endpoints: str
    verb: str
    words: list  # None stands for nil. For a transaction, [verb, key, value] of each step.
    options: dict  # At most one.
    lock: str = ""  # The lock within which the call is made.
    when_locked: Callable = lambda: None  # Runs between the grant and the call.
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


def fence_of(call):
    """Acquires the call's lock for an interface without blocks, and returns [name, token]."""
    with contextlib.closing(rpc.Conn(call.port)) as node:
        token = node.call("lock.acquire", call.lock, {"owner": "holder", "ttl_ms": HOUR_MS})[b"token"]
    call.when_locked()
    return [call.lock, token]


# ---- methods, as HTTP and MessagePack-RPC share them ----

def request_of(call):
    """Returns the method, its parameters in order, and its options."""
    if call.verb == "txn":
        compares = [["value", key, "=", value] for verb, key, value in call.words if verb == "if"]
        then = [[verb, key, *{"put": [value], "add": [value], "incr": [1], "range": [end_of(key)]}.get(verb, [])]
                for verb, key, value in call.words if verb != "if"]
        options = dict(call.options)
        return "kv.txn", {"compare": options.pop("compare", compares), "then": then, "else": []}, options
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
    field = {"count": "count", "del-prefix": "deleted", "del-range": "deleted"}.get(verb)
    return [reply[field]] if field else []


def outcome_of_reply(call, reply):
    flag = {"get": "found", "bf.exists": "found", "del": "deleted", "txn": "succeeded"}.get(call.verb, "swapped")
    if not reply.get(flag, True) or not all(reply.get("each", [])):
        return "refused"
    if call.verb != "txn":
        return applied(*values_of(call.verb, reply))
    verbs = [verb for verb, _, _ in call.words if verb != "if"]
    return applied(*(value for verb, result in zip(verbs, reply["results"]) for value in values_of(verb, result)))


def outcome_of_error(code):
    return {"FENCED": "fenced", "UNKNOWN": "unknown"}.get(code, "not-applied")


def without_library(send):
    """Adds what the manual leaves to the users of a bare protocol: the fence, and the retry."""
    def interface(call):
        if call.verb == "update":
            return "absent"
        if call.lock:
            call.options["fence"] = fence_of(call)
        if call.loses_response:
            if call.writes:
                call.options["idem"] = uuid.uuid4().hex
            send(call)
        return send(call)

    return interface


@without_library
def through_rpc(call):
    method, params, options = request_of(call)
    methods_sent.add(method)
    with contextlib.closing(rpc.Conn(call.port)) as node:
        try:
            return outcome_of_reply(call, rpc.text(node.call(method, *params.values(), options)))
        except rpc.RpcError as error:
            return outcome_of_error(error.code)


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
            node.request("POST", f"/v1/{method}", json.dumps(fields), {"Content-Type": "application/json", **headers})
        response = node.getresponse()
        body = response.read().decode()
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
    options = {name: value for name, value in call.options.items() if not (name in ("fence", "idem") and value)}
    if options:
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
    return applied(*{"get": [reply], "txn": reply}.get(call.verb, []))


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
            "del-range": ["del", "--range", *words]}.get(call.verb, [call.verb, *words])


def kvctl_values_of(call, lines):
    if call.verb == "txn":  # A range of the table has one key, so each operation prints one line.
        verbs = [verb for verb, _, _ in call.words if verb != "if"]
        lines = [line for verb, line in zip(verbs, lines) if verb in ("get", "incr", "range")]
    return [] if call.verb == "add" else [line.split("\t")[-1].replace("(not found)", "nil") for line in lines]


def through_kvctl(call):
    if call.verb == "update" or call.verb.startswith("bf.") or call.options.keys() & {"lease", "compare"}:
        return "absent"
    kvctl = [os.environ["BIN"] + "/kvctl", "--timeout", f"{HANG_SECONDS}s"]
    command = kvctl + kvctl_words_of(call)
    for name, value in call.options.items():
        name, value = ("ttl", "never") if name == "keep_ttl" else (name, value)
        command += ["--" + name.replace("_", "-"), "" if value is None else str(value)]
    # The shell reports the status of the operation, which `kvctl lock` would replace after the loss of its lock.
    if call.lock:
        command = [*kvctl, "lock", call.lock, "--ttl", "1h", "--", "sh", "-c", 'echo locked; read _; "$@"; echo $?', "-", *command]
    environment = {**os.environ, "KVCTL_ENDPOINTS": call.endpoints, "KVCTL_FENCE": call.variable}
    with subprocess.Popen(command, env=environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        if call.lock:
            assert process.stdout.readline() == "locked\n", process.stderr.read()
            call.when_locked()
        output, errors = process.communicate("\n" if call.lock else None)
    lines = output.splitlines()
    status = int(lines.pop()) if call.lock else process.returncode
    if status == 0:
        return applied(*kvctl_values_of(call, lines))
    if status == 4 and "FENCED" in errors:
        return "fenced"
    return {1: "refused", 2: "not-applied", 4: "not-applied", 5: "unknown"}.get(status, f"status {status}: {errors.strip()}")


# ---- libraries ----

@functools.cache
def driver_of(command, variable):
    """A driver exits at the end of its input."""
    return subprocess.Popen(command, env={**os.environ, "KVCTL_FENCE": variable}, text=True, bufsize=1,
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def word_of(value):
    return {None: "nil", "": "empty"}.get(value) or str(value)


def ask(command, call, lock, words=None):
    """Sends the call to a driver, or in place of its option and operation these words."""
    if words is None:
        option = next((f"{name}={word_of(value)}" for name, value in call.options.items()), "-")
        words = [option, call.verb, *map(word_of, sum(call.words, []) if call.verb == "txn" else call.words)]
    driver = driver_of(command, call.variable)
    print(call.endpoints, lock or "-", *words, file=driver.stdin)
    answer = driver.stdout.readline().strip()
    if answer == "locked":
        call.when_locked()
        print(file=driver.stdin)
        answer = driver.stdout.readline().strip()
    return answer or "the driver has exited"


def through_libkv(call):
    has_nil = None in call.options.values() or (call.verb == "del-prefix" and not call.words[0])
    if call.verb.startswith("bf.") or has_nil:
        return "absent"
    return ask((os.environ["DRIVERS"] + "/libkv",), call, call.lock and "{}:{}".format(*fence_of(call)))


def through_package(command, has_method):
    """Uses the package's method for the call if it has one, and otherwise its generic `call`."""
    def interface(call):
        if call.verb.startswith("bf."):
            return "absent"
        has_add = call.verb == "txn" and any(verb == "add" for verb, _, _ in call.words)
        if call.verb not in ("getset", "touch", "add", "del-range") and not has_add and has_method(call):
            return ask(command, call, call.lock)
        method, fields = json_request_of(call)
        answer = ask(command, call, call.lock, ["-", "call", method, json.dumps(fields, separators=",:")])
        return outcome_of_reply(call, json.loads(answer.removeprefix("reply "))) if answer.startswith("reply ") else answer

    return interface


def python_has_method(call):
    return call.options.keys() <= ({"idem"} if call.verb == "txn" else {"if_rev", "keep_ttl"})


def go_has_method(call):
    return None not in [*call.words, *call.options.values()] and "keep_ttl" not in call.options


PYTHON_DRIVER = (sys.executable, "-B", str(Path(__file__).with_name("driver.py")))
INTERFACES = {
    "kvctl": through_kvctl,
    "libkv": through_libkv,
    "http": through_http,
    "rpc": through_rpc,
    "python": through_package(PYTHON_DRIVER, python_has_method),
    "asyncio": through_package((*PYTHON_DRIVER, "aio"), python_has_method),
    "go": through_package((os.environ["DRIVERS"] + "/go/driver",), go_has_method),
    "redis": through_redis,
}
