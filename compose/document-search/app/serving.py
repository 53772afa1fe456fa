"""The HTTP server that the web application and the shards are built on."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

BODY_BYTES_MAX = 1_000_000


class Handler(BaseHTTPRequestHandler):
    timeout = 30

    def query(self) -> str:
        return parse_qs(urlsplit(self.path).query).get("q", [""])[0]

    def body(self) -> bytes:
        length = int(self.headers.get("Content-Length", "0"))
        if not 0 <= length <= BODY_BYTES_MAX:
            raise ValueError(f"the request must have at most {BODY_BYTES_MAX} bytes")
        return self.rfile.read(length)

    def send(self, status: int, body: bytes, content_type: str = "application/json") -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def send_json(self, status: int, value: object) -> None:
        self.send(status, json.dumps(value).encode())


def serve(handler: type[Handler]) -> None:
    ThreadingHTTPServer(("", 8000), handler).serve_forever()
