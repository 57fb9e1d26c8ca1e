#!/usr/bin/python3
"""tests/e2e/hostile_redis.py - broken and greedy Redis clients, on bare sockets.

    hostile_redis.py CLIENTPORT OTHERCLIENTPORT

Prints "ok ..." or "not ok ..." per test. After each one witnesses, connected since the
beginning, must still be served by this node and by another one.
"""
import random
import socket
import sys

CLIENT, OTHER = (int(a) for a in sys.argv[1:])
prng = random.Random(7)


class Conn:
    def __init__(self, port=CLIENT):
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.file = self.sock.makefile("rb")

    def send(self, *words):
        self.sock.sendall(b"*%d\r\n" % len(words) +
                          b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))

    def line(self):
        """The next line of answers; b"" when the node has closed."""
        try:
            return self.file.readline().rstrip()
        except ConnectionResetError:
            return b""

    def call(self, *words):
        self.send(*words)
        return self.line()


def begins(got, want):
    assert got.startswith(want), (got[:200], want)


def refused(data, why):
    """Commands before the bad input are answered, then the error; later commands are not."""
    c = Conn()
    c.sock.sendall(b"PING\r\n" + data + b"PING\r\n")
    begins(c.line(), b"+PONG")
    begins(c.line(), b"-ERR Protocol error: " + why)
    assert c.line() == b"", data


def huge_lengths():
    for count in (b"99999999999", b"9" * 30, b"x"):
        refused(b"*" + count + b"\r\n", b"invalid multibulk length")
    for length in (b"99999999999", b"9" * 30, b"-5"):
        refused(b"*1\r\n$" + length + b"\r\n", b"invalid bulk length")


def wrong_shapes():
    refused(b"*1\r\n*1\r\n", b"expected '$'")
    refused(b"*1\r\n$2\r\nPING\r\n", b"expected CR LF")
    refused(b"GET \0\r\n", b"a control character")


def unbalanced_quotes():
    refused(b'SET quoted "a\r\n', b"unbalanced quotes")
    refused(b"SET quoted 'a'b\r\n", b"unbalanced quotes")
    c = Conn()
    c.sock.sendall(b'SETNX quoted "a b\\x41"\r\nGET quoted\r\n')
    assert [c.line() for _ in range(3)] == [b":1", b"$4", b"a bA"]


def a_value_that_is_too_large():
    c = Conn()
    for size in ((1 << 20) + 1, 12 << 20):
        value = (b"\r\nSET large inside\r\n" * size)[:size]
        begins(c.call(b"SET", b"large", value), b"-ERR string exceeds maximum allowed size")
        begins(c.call(b"EXISTS", b"large"), b":0")
    begins(c.call(b"SET", b"large", b"v" * (1 << 20)), b"+OK")


def garbage():
    whole = b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nvalue\r\n"
    inputs = [whole[:n] for n in range(1, len(whole))]
    inputs += [first + prng.randbytes(prng.randrange(70000)) for first in (b"*", b"a") * 20]
    for _ in range(300):
        data = bytearray(whole)
        data[prng.randrange(len(data))] = prng.randrange(256)
        inputs.append(data)
    for data in inputs:
        with socket.create_connection(("127.0.0.1", CLIENT), timeout=60) as s:
            try:
                s.sendall(data)
            except ConnectionError:
                pass


def stopped(*scripts):
    """Each script first writes a key in the witnesses' slot, so they share a leader."""
    c = Conn()
    for script, why in scripts:
        c.send(b"EVAL", b"redis.call('set', KEYS[1], 1) " + script, b"1", b"{witness}script")
        witness()
        begins(c.line(), b"-ERR the script " + why)
        begins(c.call(b"EXISTS", b"{witness}script"), b":0")


def endless_scripts():
    stopped((b"while true do end", b"exceeds"),
            (b"while true do pcall(function() while true do end end) end", b"exceeds"),
            (b"while true do redis.pcall('get', KEYS[1]) end", b"exceeds"),
            (b"local s = 'x' while true do s = s .. s end", b""))


def a_pattern_of_lua():
    stopped((b"string.find(string.rep('a', 200), string.rep('a*', 30) .. 'b')", b"exceeds"))


def a_pattern_of_keys_and_channels():
    name, pattern = b"a" * 400, b"a*" * 100 + b"b"
    c, listener = Conn(), Conn()
    begins(c.call(b"SET", name, b"1"), b"+OK")
    c.send(b"KEYS", pattern)
    witness()
    begins(c.line(), b"*0")
    begins(listener.call(b"PSUBSCRIBE", pattern), b"*3")
    begins(c.call(b"PUBLISH", name, b"1"), b":0")
    begins(c.call(b"PUBLISH", name + b"b", b"1"), b":1")


def witness():
    global witnessed
    for conn in witnesses:
        witnessed += 1
        got = conn.call(b"INCR", b"witness")
        assert got == b":%d" % witnessed, got


witnesses, witnessed = [Conn(), Conn(OTHER)], 0
for test in (huge_lengths, wrong_shapes, unbalanced_quotes, a_value_that_is_too_large, garbage,
             endless_scripts, a_pattern_of_lua, a_pattern_of_keys_and_channels):
    title = "harms nobody: " + test.__name__.replace("_", " ")
    try:
        test()
        witness()
        print("ok", title, flush=True)
    except Exception as e:  # noqa: BLE001
        print(f"{type(e).__name__}: {e}")
        print("not ok", title, flush=True)
