#!/usr/bin/python3
"""tests/e2e/paused_node.py - leaves writes waiting at paused nodes, and checks that none is applied.

    paused_node.py PID TLS_PID CERTIFICATES SECONDS [NAME=COMMAND...]

PID is node 1 of the cluster, and TLS_PID a single node on the client port of node 5. The pause
is real unless $KV_SHIFT_FILE is set (shift_clocks.c). A COMMAND is like paused_client.py.
Each case is a generator, which yields before the pause begins and before it ends, and then
yields what it got and what it wants.
"""
import contextlib
import http.client
import os
import pathlib
import select
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time

from rpc import Conn, text

HOST, PATIENCE = "127.0.0.1", 90
PIDS, CERTIFICATES, SECONDS = [int(pid) for pid in sys.argv[1:3]], sys.argv[3], int(sys.argv[4])


def port(node):
    return int(os.environ["PORT_BASE"]) + 10 * node


def connect(node):
    return socket.create_connection((HOST, port(node)), timeout=PATIENCE)


def until(condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.05)


def curl(node, path, *options):
    command = ["curl", "-s", "--noproxy", "*", *options, f"http://{HOST}:{port(node)}{path}"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def get(key):
    return curl(2, f"/v1/kv/{key}", "--fail", "--retry", "9") or None


def put(key, value):
    assert "rev" in curl(2, f"/v1/kv/{key}", "--fail", "--retry", "9", "-XPUT", "-d", value)


def metric(name):
    web = http.client.HTTPConnection(HOST, port(1) + 2, timeout=PATIENCE)
    web.request("GET", "/metrics")
    lines = web.getresponse().read().decode().splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith(f"kvd_{name} ")), None)


def http_put(key, value):
    return f"PUT /v1/kv/{key} HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: {len(value)}\r\n\r\n{value}".encode()


def http_status(sock):
    response = http.client.HTTPResponse(sock)
    response.begin()
    response.read()
    return response.status


class Redis:
    def __init__(self, sock):
        self.sock, self.lines = sock, sock.makefile("rb")

    def send(self, *commands):
        self.sock.sendall("".join(command + "\r\n" for command in commands).encode())

    def hear(self, count=1):
        """The first word of each of the next lines."""
        return " ".join(self.lines.readline().decode().split()[0] for _ in range(count))

    def ask(self, command):
        self.send(command)
        return self.hear()

    def close(self):
        self.lines.close()
        self.sock.close()


def established():
    client = Redis(connect(1))
    assert client.ask("ping") == "+PONG"
    return client


def secure(sock, **options):
    context = ssl.create_default_context(cafile=f"{CERTIFICATES}/ca.crt")
    context.load_cert_chain(f"{CERTIFICATES}/root/tls.crt", f"{CERTIFICATES}/root/tls.key")
    return context.wrap_socket(sock, server_hostname=HOST, **options)


def curl_gives_up():
    """curl gave up and repeated its writes at another node"""
    incr = ["-H", "Content-Type: application/json", "-H", "Idempotency-Key: once", "-d", '{"key":"curl-count"}']
    yield
    curl(1, "/v1/kv.incr", "-m", "0.3", *incr)
    curl(1, "/v1/kv/curl-order", "-m", "0.3", "-XPUT", "-d", "placed")
    curl(2, "/v1/kv.incr", "--retry", "9", *incr)
    put("curl-order", "shipped")
    yield
    yield (get("curl-count"), get("curl-order")), ("1", "shipped")


def redis_gives_up():
    """a Redis client timed out, resent on a new connection, and then succeeded at another node"""
    first = established()
    yield
    for client in first, Redis(connect(1)):
        client.send("incr resent", "multi", "incr resent", "exec", "eval \"redis.call('incr', KEYS[1])\" 1 resent")
        client.close()
    put("resent", "3")
    yield
    yield get("resent"), "3"


def long_backlog():
    """300 clients in the listen backlog are gone"""
    yield
    for _ in range(300):
        with connect(1) as sock:
            sock.sendall(http_put("backlog", "late"))
    yield
    yield get("backlog"), None


def redis_waits():
    """a Redis client that kept its connection gets each reply, and can write again"""
    put("kept", "5")
    client = established()
    yield
    client.send("incr kept", "strlen kept", "multi", "incr kept", "exec", "select 1", "flushdb", "select 0")
    yield
    replies = "-TRYAGAIN :1 +OK +QUEUED -TRYAGAIN +OK -TRYAGAIN +OK"
    yield (client.hear(8), client.ask("incr kept")), (replies, ":6")


def rpc_waits():
    """MessagePack-RPC: a write gets BUSY, and a read its value"""
    put("rpc", "first")
    client = Conn(port(1))
    client.call("cluster.status")
    yield
    client.send("kv.put", ["rpc", "late"])
    client.send("kv.get", ["rpc"])
    yield
    write, read = sorted(text(client.receive()) for _ in range(2))
    yield (str(write[2]).split()[0], read[3]["value"]), ("BUSY", "first")


def half_read():
    """a request that was half read before the pause"""
    client = established()
    client.sock.sendall(b"set half la")
    yield
    client.send("te")
    yield
    yield (client.hear(), get("half")), ("-TRYAGAIN", None)


def send_behind(sock, data):
    """Fills the socket before it returns, and sends the rest when the node reads again."""
    sent = os.write(sock.fileno(), data)  # A socket with a timeout does not block.
    threading.Thread(target=sock.sendall, args=[data[sent:]], daemon=True).start()


def large_request():
    """a request that exceeds the socket's buffer"""
    yield
    sock = connect(1)
    send_behind(sock, http_put("large", "x" * 1000000))
    yield
    yield (http_status(sock), get("large")), (429, None)


def long_pipeline():
    """a pipeline that exceeds the socket's buffer"""
    client = established()
    yield
    send_behind(client.sock, (b"set pipeline " + b"x" * 1010 + b"\r\n") * 1000)
    yield
    yield (set(client.hear(1000).split()), get("pipeline")), ({"-TRYAGAIN"}, None)


def idle_connections():
    """idle connections, from before the pause and from the backlog, and a new one can write"""
    before = established()
    yield
    backlog = Redis(connect(1))
    yield
    yield [client.ask("incr idle") for client in (before, backlog, Redis(connect(1)))], [":1", ":2", ":3"]


def tls_established():
    """TLS: a write that waited is refused, and its retry succeeds"""
    sock = secure(connect(5))
    sock.sendall(http_put("tls", "first"))
    assert http_status(sock) == 200
    yield
    sock.sendall(http_put("tls", "late"))
    yield
    status = http_status(sock)
    sock.sendall(http_put("tls", "new"))
    yield (status, http_status(sock)), (429, 200)


def tls_half_done():
    """TLS: a write that waited behind the end of a handshake"""
    sock = secure(connect(5), do_handshake_on_connect=False)
    sock.setblocking(False)
    try:
        sock.do_handshake()
    except ssl.SSLWantReadError:
        select.select([sock], [], [], PATIENCE)  # The node's part of the handshake.
    sock.settimeout(PATIENCE)
    yield
    with contextlib.suppress(OSError):  # The node may close a handshake that takes too long.
        sock.do_handshake()
        sock.sendall(b"set behind late\r\n")
    yield
    with contextlib.suppress(OSError):
        sock.recv(1)
    yield Redis(secure(connect(5))).ask("exists behind"), ":0"


def tls_not_begun():
    """TLS: a client whose handshake begins after the pause can write"""
    yield
    sock = connect(5)
    yield
    yield Redis(secure(sock)).ask("incr begun"), ":1"


def package(name, command):
    endpoints = ",".join(f"{HOST}:{port(node)}" for node in (1, 2, 3))
    with subprocess.Popen(f"{command} {endpoints} {name}/", shell=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout.readline() == "ready\n"
        yield
        client.communicate("\n")
    assert client.returncode == 0
    later = {"order": "shipped", "deleted": "new", "tree/leaf": "new"}
    for key, value in later.items():
        put(f"{name}/{key}", value)
    yield
    yield {key: get(f"{name}/{key}") for key in ("count", *later)}, {"count": "1", **later}


def are_stopped():
    return all(") T " in pathlib.Path(f"/proc/{pid}/stat").read_text(encoding="ascii") for pid in PIDS)


def pause(cases):
    for pid in PIDS:
        os.kill(pid, signal.SIGSTOP)
    try:
        until(are_stopped)
        for case in cases.values():
            next(case)
        if "KV_SHIFT_FILE" in os.environ:
            with open(os.environ["KV_SHIFT_FILE"], "wb") as file:
                file.truncate(SECONDS)
        else:
            time.sleep(SECONDS)
        assert are_stopped(), "a node got SIGCONT, as it does when this script's process group is orphaned"
    finally:
        for pid in PIDS:
            os.kill(pid, signal.SIGCONT)


def report(sentence, got, want):
    if got != want:
        print(f"got {got!r:.300}, want {want!r}")
    print("ok" if got == want else "not ok", sentence, flush=True)


def main():
    # The slow preparations come first, because a node limits the time for a request and for a handshake.
    cases = {f"{name}: an increment, a put and two deletions are applied once": package(name, command)
             for name, command in (argument.split("=", 1) for argument in sys.argv[5:])}
    for case in (curl_gives_up, redis_gives_up, long_backlog, redis_waits, rpc_waits, large_request, long_pipeline,
                 idle_connections, tls_established, tls_not_begun, half_read, tls_half_done):
        cases[case.__doc__] = case()
    for case in cases.values():
        next(case)
    accepted = metric("connections_accepted_total")
    pause(cases)
    until(lambda: metric("connections_accepted_total") > accepted + 300)
    until(lambda: "rev" in curl(1, "/v1/kv/resumed", "-XPUT", "-d", "1"))
    until(lambda: metric("requests_in_use") == 0)
    for sentence, case in cases.items():
        try:
            report(sentence, *next(case))
        except (OSError, IndexError, TypeError) as error:
            report(sentence, error, "no error")
    with open(f"{os.environ['CLUSTER_DIR']}/n1/log", encoding="utf-8") as log:
        report("the node logs one line", log.read().count("paused_s="), 1)
    report("and counts the pause and the refusals",
           (metric("pauses_total"), (metric("pause_refusals_total") or 0) > 300), (1, True))


if __name__ == "__main__":
    main()
