#!/usr/bin/python3
"""tests/e2e/narrow_link.py - a TCP proxy on loopback that limits the rate towards each client; for 349.

    narrow_link.py PORT BYTES_PER_S      prints its own port, and runs until it is killed
"""
import contextlib
import socket
import sys
import threading
import time


def copy(source, target, seconds_per_byte):
    with contextlib.suppress(OSError), source:
        while data := source.recv(16384):
            time.sleep(len(data) * seconds_per_byte)
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
while True:
    client, node = listener.accept()[0], socket.create_connection(("127.0.0.1", int(sys.argv[1])))
    for way in (client, node, 0), (node, client, 1 / int(sys.argv[2])):
        threading.Thread(target=copy, args=way, daemon=True).start()
