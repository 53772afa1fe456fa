"""Sample application of the recipe metrics: a mailer that sends its metrics as statsd packets.

The mailer only knows the address localhost:9125, and nothing of Prometheus. It sends ten mails a
second by itself. Only the standard library is used.

HTTP interface:

    GET  /                  how many mails, lines and packets were sent, to compare metrics with
    GET  /help              these commands with the right address, to be copied
    POST /burst?count=N     sends N lines for one counter, as fast as possible
    POST /flood?count=N     sends N lines for N different metrics, as an application does that puts
                            user numbers into names or tags
    GET  /healthz           200 while the mailer runs
"""

import json
import random
import signal
import socket
import sys
import threading
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = 8000
STATSD = ("127.0.0.1", 9125)
TIMEOUT_S = 5
COUNT_MAX = 10_000_000
# Pause between two mails.
MAIL_EVERY_S = 0.1
# Lines in one UDP packet of a burst or a flood.
LINES_PER_PACKET = 20
REGIONS = ("eu", "us")
TEMPLATES = ("receipt", "welcome")

HELP = """\
curl http://{host}/
curl -X POST 'http://{host}/burst?count=100000'
curl -X POST 'http://{host}/flood?count=1000000'
"""


class Mailer:
    """Pretends to send mails, and sends a statsd line about each of them."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.counts = {"sent": 0, "lines": 0, "datagrams": 0, "burst": 0, "flood": 0}

    def say(self, lines: list[str]) -> None:
        """Sends one UDP packet. statsd has no acknowledgements, so a lost packet goes unnoticed."""
        try:
            self.socket.sendto("\n".join(lines).encode(), STATSD)
        except OSError:
            return
        self.counts["lines"] += len(lines)
        self.counts["datagrams"] += 1

    def mail(self) -> None:
        region, template = random.choice(REGIONS), random.choice(TEMPLATES)
        took_ms = random.lognormvariate(4, 0.7)
        with self.lock:
            self.counts["sent"] += 1
            self.say(
                [
                    # DogStatsD: the labels are tags.
                    f"mailer.sent:1|c|#template:{template},region:{region}",
                    # Plain statsd: the label is a part of the name. mapping.yml makes a label of it.
                    f"mailer.smtp.{region}.delivery:{took_ms:.3f}|ms",
                    # The rate 0.1 says that this line stands for ten events.
                    f"mailer.debug.{template}:1|c|@0.1",
                    f"mailer.queue:{random.randrange(50)}|g",
                    f"mailer.recipients:user{random.randrange(100)}|s",
                ]
            )

    def run(self) -> None:
        while True:
            self.mail()
            time.sleep(MAIL_EVERY_S)

    def burst(self, count: int) -> None:
        for start in range(0, count, LINES_PER_PACKET):
            size = min(LINES_PER_PACKET, count - start)
            with self.lock:
                self.say(["mailer.burst:1|c"] * size)
                self.counts["burst"] += size

    def flood(self, count: int) -> None:
        run = f"{random.getrandbits(32):08x}"
        for start in range(0, count, LINES_PER_PACKET):
            numbers = range(start, min(start + LINES_PER_PACKET, count))
            lines = [
                f"mailer.opened:1|c|#user:{run}-{number}" if number % 2 else f"mailer.user-{run}-{number}.opened:1|c"
                for number in numbers
            ]
            with self.lock:
                self.say(lines)
                self.counts["flood"] += len(lines)


MAILER = Mailer()


class Handler(BaseHTTPRequestHandler):
    """Serves the HTTP interface that is described at the head of this file."""

    timeout = TIMEOUT_S

    def respond(self, status: int, body: object) -> None:
        self.send(status, json.dumps(body) + "\n", "application/json")

    def send(self, status: int, text: str, content_type: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        host = self.headers.get("Host", f"localhost:{PORT}")
        if self.path == "/":
            self.respond(200, {**MAILER.counts, "help": f"curl http://{host}/help"})
        elif self.path == "/help":
            self.send(200, HELP.format(host=host), "text/plain; charset=utf-8")
        elif self.path == "/healthz":
            self.respond(200, {"ok": True})
        else:
            self.respond(404, {"error": "no such page"})

    def do_POST(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        work = {"/burst": MAILER.burst, "/flood": MAILER.flood}.get(url.path)
        count = urllib.parse.parse_qs(url.query).get("count", [""])[0]
        if work is None:
            self.respond(404, {"error": "no such page"})
        elif not count.isdecimal() or int(count) > COUNT_MAX:
            self.respond(400, {"error": f"count is a number up to {COUNT_MAX}"})
        else:
            work(int(count))
            self.respond(200, MAILER.counts)

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the health check alone would fill the log."""


class DualStackServer(ThreadingHTTPServer):
    """Serves both IPv4 and IPv6, because a pod may have only one of them."""

    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET


def main() -> None:
    # The first process of a container ignores SIGTERM unless it has a handler for it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    threading.Thread(target=MAILER.run, daemon=True).start()
    DualStackServer(("", PORT), Handler).serve_forever()


if __name__ == "__main__":
    main()
