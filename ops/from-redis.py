#!/usr/bin/python3
"""usage: from-redis.py HOST:PORT [DB] | kvctl import -

Prints the strings, hashes, sets and sorted sets of a running Redis as JSON lines, with their
TTLs. Keys of other types, and keys or values too long for kvd, are skipped and reported on
stderr, and the exit status is then 1. Without DB, all databases are exported. Key K of database 3 becomes {db3}K, which
Redis clients of kvd see as K in database 3. Credentials come from REDISCLI_AUTH and
REDISCLI_USER. Keys that are written during the export may or may not be included.

HyperLogLogs, bitmaps and geospatial indexes are strings and sorted sets, so they are exported,
but kvd lacks their commands. A warning on stderr reports each sign of them.
"""
from __future__ import annotations

import base64
import collections
import json
import os
import re
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from typing import Any

Command = Sequence[object]
TypedKeys = list[tuple[bytes, bytes]]

KEY_MAX, VALUE_MAX, DATABASES = 480, 1 << 20, 16
KEY_SHOWN = 80  # Bytes of a key in a message.
MAGIC = b"\xff\xfekvd\x00\x01\xfd"  # The packed values of server/redis/eval/object.h.
TOO_LONG = "too long for kvd"
# For each type: the command that returns the size, the largest size that can fit, the read command.
TYPES: dict[bytes, tuple[str, int, list[object]]] = {
    b"string": ("STRLEN", VALUE_MAX, ["GET"]),
    b"hash": ("HLEN", VALUE_MAX // 2, ["HGETALL"]),
    b"set": ("SCARD", VALUE_MAX, ["SMEMBERS"]),
    b"zset": ("ZCARD", VALUE_MAX // 9, ["ZRANGE", 0, -1, "WITHSCORES"]),
}

# For each feature that kvd lacks: a pattern for the names of its commands.
UNSUPPORTED = {
    "bitmaps": "setbit|getbit|bit(count|field|field_ro|op|pos)",
    "HyperLogLogs": "pf(add|count|merge)",
    "geospatial indexes": "geo[a-z_]+",
    "lists": "[lr]pushx?|b?[lr]pop|b?rpoplpush|b?lmove|b?lmpop|l(index|insert|len|pos|range|rem|set|trim)",
    "blocking reads": "bzpop(min|max)|bzmpop",
    "streams": "x(add|ack|len|range|revrange|read|readgroup)",
    "functions": "fcall(_ro)?",
}


class RedisError(Exception):
    """An error reply from Redis."""


class Tally:
    """Counts keys by a description, and remembers the first key of each."""

    def __init__(self) -> None:
        self.counts = collections.Counter[str]()
        self.firsts: dict[str, str] = {}

    def add(self, what: str, key: bytes) -> None:
        self.counts[what] += 1
        self.firsts.setdefault(what, json.dumps(key[:KEY_SHOWN].decode(errors="replace")))


class Redis:
    def __init__(self, host: str, port: int) -> None:
        self.file = socket.create_connection((host, port), timeout=60).makefile("rwb")

    def read(self) -> Any:
        line = self.file.readline(1 << 16)
        kind, rest = line[:1], line[1:-2]
        if not line.endswith(b"\r\n") or kind not in b"*$:+-":
            raise OSError("the connection was closed, or the server is not Redis or requires TLS")
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind == b"$" and rest != b"-1":
            data = self.file.read(int(rest) + 2)
            if len(data) < int(rest) + 2:
                raise OSError("the connection was closed")
            return data[:-2]
        if kind == b"-":
            return RedisError(rest.decode(errors="replace"))
        return int(rest) if kind == b":" else rest if kind == b"+" else None

    def replies(self, commands: Sequence[Command]) -> Iterator[Any]:
        """Pipelines the commands and yields each reply, or None if the key's type has changed."""
        for command in commands:
            words = [w if isinstance(w, bytes) else os.fsencode(str(w)) for w in command]
            self.file.write(b"*%d\r\n" % len(words))
            self.file.writelines(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)
        self.file.flush()
        for _ in commands:
            reply = self.read()
            if isinstance(reply, RedisError) and not str(reply).startswith("WRONGTYPE"):
                raise reply
            yield None if isinstance(reply, RedisError) else reply

    def call(self, *command: object) -> Any:
        return list(self.replies([command]))[0]


def sized(data: bytes) -> bytes:
    head, left = bytearray(), len(data)
    while left >= 128:
        head.append(left & 127 | 128)
        left >>= 7
    return bytes(head) + bytes([left]) + data


def packed(kind: bytes, value: bytes | list[bytes]) -> bytes:
    if isinstance(value, bytes):
        return MAGIC + b"t" + value if value.startswith(MAGIC) else value
    if kind == b"zset":
        pairs = zip(value[::2], value[1::2])
        return MAGIC + b"z" + b"".join(sized(m) + struct.pack("<d", float(s)) for m, s in pairs)
    return MAGIC + kind[:1] + b"".join(map(sized, value))


def unusable(kind: bytes, value: Any) -> str | None:
    """Describes a value that needs commands that kvd lacks, or returns None."""
    if kind == b"string" and re.match(rb"HYLL[\0\1]\0\0\0", value):
        return "HyperLogLogs, but kvd lacks PFADD and PFCOUNT"
    # GEOADD stores 52-bit integers as scores; so does a program that stores times in microseconds.
    if kind == b"zset" and all(s.is_integer() and 2**44 <= s < 2**52 for s in map(float, value[1::2])):
        return "sorted sets that may be geospatial indexes, but kvd lacks the GEO commands"
    return None


def command_warnings(redis: Redis) -> Iterator[str]:
    """Yields a line for each unsupported feature that Redis has served since it started.

    This is the only sign of bitmaps, which look like any other string.
    """
    try:
        stats = redis.call("INFO", "commandstats").decode(errors="replace")
    except RedisError:
        return
    for feature, pattern in UNSUPPORTED.items():
        names = sorted(m[1].upper() for m in re.finditer(rf"^cmdstat_({pattern}):calls=[1-9]", stats, re.M))
        if names:
            yield f"the clients of this Redis use {feature} ({', '.join(names)}), which kvd lacks"


def field(name: str, data: bytes) -> dict[str, object]:
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {name + "_b64": base64.b64encode(data).decode()}


def importable(redis: Redis, prefix: bytes, keys: list[bytes], left: Tally) -> TypedKeys:
    """Returns the keys that may fit in kvd, with their types."""
    known = []
    for key, kind in zip(keys, list(redis.replies([["TYPE", k] for k in keys]))):
        if kind == b"none":  # The key has expired or was deleted after SCAN.
            continue
        if kind not in TYPES:
            left.add("of type " + kind.decode(), prefix + key)
        elif not prefix and re.match(rb"\Z|\{(db([1-9]|1[0-5])|redis)\}", key):
            left.add("whose name is empty, or that of another database in kvd", key)
        elif len(prefix + key) > KEY_MAX:
            left.add(TOO_LONG, prefix + key)
        else:
            known.append((key, kind))
    sizes = list(redis.replies([[TYPES[kind][0], key] for key, kind in known]))
    fitting = []
    for (key, kind), size in zip(known, sizes):
        if (size or 0) <= TYPES[kind][1]:
            fitting.append((key, kind))
        else:
            left.add(TOO_LONG, prefix + key)
    return fitting


def print_keys(redis: Redis, prefix: bytes, keys: TypedKeys, left: Tally, warned: Tally) -> int:
    """Returns the number of keys printed."""
    commands: list[Command] = []
    for key, kind in keys:
        verb, *rest = TYPES[kind][2]
        commands += [[verb, key, *rest], ["PTTL", key]]
    replies = redis.replies(commands)
    count = 0
    for (key, kind), value, ttl in zip(keys, replies, replies):
        if ttl == -2:  # The key has expired or was deleted.
            continue
        if value is None or value == []:
            left.add("replaced during the export", prefix + key)
            continue
        warning = unusable(kind, value)
        value = packed(kind, value)
        if len(value) > VALUE_MAX:
            left.add(TOO_LONG, prefix + key)
            continue
        line = {**field("key", prefix + key), **field("value", value)}
        if ttl >= 0:
            line["ttl_ms"] = max(1, ttl)
        print(json.dumps(line))
        count += 1
        if warning:
            warned.add(warning, prefix + key)
    return count


def print_all(redis: Redis, wanted: int | None) -> bool:
    """Returns True if no key was left out."""
    count, left, warned = 0, Tally(), Tally()
    if os.environ.get("REDISCLI_AUTH"):
        user = os.environ.get("REDISCLI_USER")
        redis.call("AUTH", *([user] if user else []), os.environ["REDISCLI_AUTH"])
    for db in map(int, re.findall(rb"^db(\d+):keys=", redis.call("INFO", "keyspace"), re.M)):
        if wanted not in (None, db):
            continue
        if db > 0:  # INFO lists database 0 first, and Redis Cluster has no SELECT.
            redis.call("SELECT", db)
        prefix, cursor = b"{db%d}" % db if db > 0 else b"", None
        while cursor != b"0":
            cursor, keys = redis.call("SCAN", cursor or 0, "COUNT", 200)
            if db < DATABASES:
                count += print_keys(redis, prefix, importable(redis, prefix, keys, left), left, warned)
            else:
                for key in keys:
                    left.add(f"of database {db}, which kvd lacks", key)
    sys.stdout.flush()
    summary = [f"{count} keys"]
    summary += [f"left out: {left.counts[why]} {why} (first key: {key})" for why, key in sorted(left.firsts.items())]
    print("from-redis: " + "; ".join(summary), file=sys.stderr)
    warnings = [
        f"exported {what} (count: {warned.counts[what]}, first key: {key})"
        for what, key in sorted(warned.firsts.items())
    ]
    for warning in [*warnings, *command_warnings(redis)]:
        print(f"from-redis: warning: {warning}; keep the programs that need them on Redis", file=sys.stderr)
    return not left.counts


def main(words: list[str]) -> int:
    address = re.fullmatch(r"(?:redis://)?\[?([^@/]+?)\]?:(\d{1,5})", words[0]) if words else None
    if words in (["-h"], ["--help"]):
        print(__doc__, end="")
        return 0
    if not address or len(words) > 2 or not all(w.isdecimal() for w in words[1:]):
        print("from-redis: " + __doc__.splitlines()[0], file=sys.stderr)
        return 2
    try:
        is_complete = print_all(Redis(address[1], int(address[2])), int(words[1]) if words[1:] else None)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        print("from-redis: the pipe or the connection was closed; the export is incomplete", file=sys.stderr)
        return 1
    except (OSError, RedisError, ValueError, OverflowError) as error:
        hint = " Set REDISCLI_AUTH" if str(error).startswith("NOAUTH") else ""
        print(f"from-redis: {words[0]}: {error}{hint}", file=sys.stderr)
        return 1
    return 0 if is_complete else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
