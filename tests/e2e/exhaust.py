#!/usr/bin/python3
"""tests/e2e/exhaust.py - exhausts a node's client port, then probes its monitoring port.

    exhaust.py connections|input|output CLIENTPORT HTTPPORT

Fails unless the client port refuses service and /livez, /readyz and /metrics answer
meanwhile. `input` and `output` are sized for --memory-bytes 16M.
"""
import sys
import time
import urllib.request

import msgpack

import rpc

CLIENT, HTTP = int(sys.argv[2]), int(sys.argv[3])
VALUE = b"v" * 1000000
GETS = msgpack.packb([0, 1, "kv.get", [b"k"]]) * 30


def get(path):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{HTTP}{path}", timeout=60) as response:
        return response.read().decode()


def is_refused(*request):
    try:
        conn = rpc.Conn(CLIENT)
        conn.call(*request)
        conn.close()
    except rpc.RpcError as error:
        return error.code == "BUSY"
    except (EOFError, ConnectionError):
        return True
    return False


def crowd(count, data):
    conns = [rpc.Conn(CLIENT) for _ in range(count)]
    for conn in conns if data else ():
        conn.send_raw(data)
    return conns


def main(resource):
    if resource == "connections":
        held, request = crowd(200, b""), ("kv.get", b"k")
    elif resource == "input":
        held, request = crowd(12, msgpack.packb([0, 1, "kv.put", [b"k", VALUE]])[:-1]), ("kv.put", b"k", VALUE)
    else:
        rpc.Conn(CLIENT).call("kv.put", b"k", VALUE)
        held, request = crowd(12, GETS), ("kv.get", b"k")
    end = time.monotonic() + 60
    while not is_refused(*request):
        assert time.monotonic() < end, "the client port still serves"
        if resource == "output":  # The node disconnects slow readers, so they are replaced.
            held = held[1:] + crowd(1, GETS)
        time.sleep(0.05)
    assert get("/livez") == "ok\n"
    assert get("/readyz") == "ok\n"
    assert "\nkvd_" in get("/metrics")


main(sys.argv[1])
