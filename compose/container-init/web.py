"""Sample application of the recipe container-init: a web service that counts its visits in Redis.

The service knows nothing of container-init. Only the standard library is used.

HTTP interface:

    GET  /          the number of visits
    POST /visit     counts a visit, and returns the new number
    GET  /health    200 if Redis replies, otherwise 503
    GET  /metrics   the service's own metric, for Prometheus
"""

import signal
import socket
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = 8000
REDIS = ("redis", 6379)
TIMEOUT_S = 1


def add_visits(count: int) -> int:
    """Adds to the number of visits in Redis, and returns the sum."""
    with socket.create_connection(REDIS, TIMEOUT_S) as connection:
        connection.sendall(f"INCRBY visits {count}\r\n".encode())
        reply = connection.makefile("rb").readline()
    if not reply.startswith(b":"):
        raise OSError(f"unexpected reply {reply!r}")
    return int(reply[1:])


class Handler(BaseHTTPRequestHandler):
    """Handles one request."""

    # Visits that this process has counted since its start.
    visits_counted = 0
    lock = threading.Lock()

    def do_GET(self) -> None:
        if self.path == "/metrics":
            self.respond(200, f"# TYPE web_visits_total counter\nweb_visits_total {Handler.visits_counted}")
        elif self.path in ("/", "/health"):
            self.visit(0)
        else:
            self.respond(404, "not found")

    def do_POST(self) -> None:
        if self.path == "/visit":
            self.visit(1)
        else:
            self.respond(404, "not found")

    def visit(self, count: int) -> None:
        try:
            visits = add_visits(count)
        except OSError as error:
            self.respond(503, f"Redis request failed: {error}")
            return
        with Handler.lock:
            Handler.visits_counted += count
        self.respond(200, f"visits: {visits}")

    def respond(self, status: int, text: str) -> None:
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because checks and scrapes would fill the log."""


class DualStackServer(ThreadingHTTPServer):
    """Serves both IPv4 and IPv6, because a pod may have only one of them."""

    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    DualStackServer(("", PORT), Handler).serve_forever()
