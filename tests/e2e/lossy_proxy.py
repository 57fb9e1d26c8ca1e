#!/usr/bin/python3
"""tests/e2e/lossy_proxy.py - an HTTP proxy that loses the first response to each request.

    lossy_proxy.py PORT NODE_PORT

The node executes every request, but the client gets a response only when it sends the same
bytes again, apart from a new `attempt`. Before the proxy returns the result of a kv.range,
it writes the key cfg/late, which a watch reports only if it starts from that read.
Prints "ready" once it listens.
"""
import http.client
import http.server
import re
import sys

unanswered: set[bytes] = set()


def call(path: str, body: bytes) -> tuple[int, bytes]:
    node = http.client.HTTPConnection("127.0.0.1", int(sys.argv[2]), timeout=60)
    node.request("POST", path, body, {"Content-Type": "application/json"})
    response = node.getresponse()
    return response.status, response.read()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, reply = call(self.path, body)
        request = re.sub(rb'"attempt": ?[0-9]+', b"", body)
        if request not in unanswered:
            unanswered.add(request)
            return
        unanswered.remove(request)
        if self.path == "/v1/kv.range":
            call("/v1/kv.put", b'{"key":"cfg/late","value":"yes"}')
        self.send_response(status)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
print("ready", flush=True)
server.serve_forever()
