"""Responds to every GET request with metrics, on the port in its first argument."""

import faulthandler
import signal
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

PAGE: bytes = b"# HELP shop_orders_total Orders\n# TYPE shop_orders_total counter\nshop_orders_total 3\n"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(PAGE)))
        self.end_headers()
        self.wfile.write(PAGE)

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""


def serve_clients() -> None:
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()


faulthandler.register(signal.SIGUSR1)
serve_clients()
