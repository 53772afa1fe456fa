"""A leaf that responds with the request that it received, and adds the method to the file `methods`."""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

HEADERS = ["scatter-shard", "scatter-shards", "authorization", "x-tenant", "traceparent"]


class Leaf(BaseHTTPRequestHandler):
    def respond(self):
        with open("methods", "a") as methods:
            print(self.command, file=methods)

        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        headers = [f"{name}={self.headers[name]}" for name in HEADERS if name in self.headers]
        request = " ".join([self.command, self.path, *headers, body]).strip()
        text = json.dumps([request]).encode()

        self.send_response(404 if "missing" in self.path else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_HEAD = do_POST = respond


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Leaf).serve_forever()
