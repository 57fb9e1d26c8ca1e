"""tests/e2e/hold_port.py - listens on a loopback port for as long as a process exists.

    hold_port.py PORT PID

Exits with status 0 and leaves a child that holds the port, or with 1 if the port is in use.
"""
import os
import socket
import sys
import time

port, pid = map(int, sys.argv[1:])
try:
    listener = socket.create_server(("127.0.0.1", port))
except OSError:
    sys.exit(1)
if os.fork() != 0:
    sys.exit(0)
# Whoever reads the script's output waits until every copy of these descriptors is closed.
os.closerange(0, 3)
while os.path.exists(f"/proc/{pid}"):
    time.sleep(0.2)
