"""Sample store of the recipe leader-election: a set that is read and written as a whole.

An instance that reads the set, adds an item and writes the set back undoes what others have written
in the meantime. The store prevents this with the tokens of the leases: a later leader has a higher
token, and the store refuses each request whose token is lower than the highest it has seen. That
holds for reads as well. Otherwise an old leader could write after the new leader has read the set,
and before the new leader writes. Only the standard library is used.

HTTP interface:

    GET  /set?token=N            {"items": [...]}, or 409 when the token is too low
    PUT  /set                    {"items": [...], "added": ITEM, "token": N, "writer": NAME}
                                 200, or 409 when the token is too low
    GET  /leaders                the instances that have written, one a line, the latest last
    GET  /report                 how many writes were accepted and refused, and what was lost
    POST /fencing?on=true|false  whether the store checks tokens
    GET  /help                   these commands with the right address, to be copied
    GET  /healthz                200 while the store runs
"""

import json
import signal
import socket
import sys
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = 8000
TIMEOUT_S = 5
BODY_BYTES_MAX = 1 << 20
# A set of this size is checked for lost items and emptied, so that it does not grow without bound.
ITEMS_MAX = 5_000
# How many of the latest leaders are remembered.
HISTORY_MAX = 1_000

HELP = """\
curl http://{host}/leaders
curl http://{host}/report
curl -X POST 'http://{host}/fencing?on=false'
curl -X POST 'http://{host}/fencing?on=true'
"""


class Store:
    """The set, and counts of what was done to it."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.fencing = True
        self.items: list[str] = []
        self.acknowledged: set[str] = set()
        self.counts = {"accepted": 0, "refused": 0, "backwards": 0, "shared_tokens": 0}
        self.lost = 0
        self.token_highest = 0
        self.token_last = 0
        # Names of writers by token, in the order in which the tokens were first used.
        self.writers: dict[int, str] = {}

    def read(self, token: int) -> list[str] | None:
        """Returns the set to a leader that will change it, or None if its token is too low."""
        with self.lock:
            if self.fencing and token < self.token_highest:
                return None
            self.token_highest = max(self.token_highest, token)
            return list(self.items)

    def write(self, items: list[str], added: str, token: int, writer: str) -> bool:
        """Replaces the set. Returns False, and changes nothing, if the token is too low."""
        with self.lock:
            if self.fencing and token < self.token_highest:
                self.counts["refused"] += 1
                return False
            if self.writers.setdefault(token, writer) != writer:
                self.counts["shared_tokens"] += 1
            while len(self.writers) > HISTORY_MAX:
                del self.writers[next(iter(self.writers))]
            self.counts["accepted"] += 1
            self.counts["backwards"] += token < self.token_last
            self.token_last = token
            self.token_highest = max(self.token_highest, token)
            self.items = items
            self.acknowledged.add(added)
            if len(self.items) >= ITEMS_MAX:
                self.lost += self.missing()
                self.items, self.acknowledged = [], set()
            return True

    def missing(self) -> int:
        """How many items were accepted and are not in the set."""
        return len(self.acknowledged.difference(self.items))

    def leaders(self) -> str:
        with self.lock:
            return "".join(f"{writer}\n" for writer in self.writers.values())

    def report(self) -> dict[str, object]:
        with self.lock:
            lost = self.lost + self.missing()
            return {
                "result": "accepted updates are lost" if lost else "every accepted update is there",
                **self.counts,
                "lost": lost,
                "fencing": self.fencing,
                "token": self.token_last,
                "writer": self.writers.get(self.token_last),
                "leaders": [{"token": t, "writer": w} for t, w in self.writers.items()],
            }


STORE = Store()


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
        url = urllib.parse.urlsplit(self.path)
        if url.path == "/set":
            token = urllib.parse.parse_qs(url.query).get("token", [""])[0]
            items = STORE.read(int(token)) if token.isdecimal() else None
            if not token.isdecimal():
                self.respond(400, {"error": "bad_request"})
            elif items is None:
                self.respond(409, {"error": "stale", "highest": STORE.token_highest})
            else:
                self.respond(200, {"items": items})
        elif self.path == "/leaders":
            self.send(200, STORE.leaders(), "text/plain; charset=utf-8")
        elif self.path in ("/", "/report"):
            self.respond(200, STORE.report())
        elif self.path == "/help":
            host = self.headers.get("Host", f"localhost:{PORT}")
            self.send(200, HELP.format(host=host), "text/plain; charset=utf-8")
        elif self.path == "/healthz":
            self.respond(200, {"ok": True})
        else:
            self.respond(404, {"error": "not_found"})

    def do_PUT(self) -> None:
        size = self.headers.get("Content-Length", "")
        if self.path != "/set":
            self.respond(404, {"error": "not_found"})
            return
        if not size.isdecimal() or int(size) > BODY_BYTES_MAX:
            self.respond(413, {"error": "too_large"})
            return
        try:
            body = json.loads(self.rfile.read(int(size)))
            items = [str(item) for item in body["items"]]
            write = items, str(body["added"]), int(body["token"]), str(body["writer"])
        except (ValueError, KeyError, TypeError):
            self.respond(400, {"error": "bad_request"})
            return
        if len(items) > ITEMS_MAX:
            self.respond(413, {"error": "too_large"})
        elif STORE.write(*write):
            self.respond(200, {"accepted": True})
        else:
            self.respond(409, {"error": "stale", "highest": STORE.token_highest})

    def do_POST(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        on = urllib.parse.parse_qs(url.query).get("on", [""])[0]
        if url.path != "/fencing" or on not in ("true", "false"):
            self.respond(404, {"error": "not_found"})
            return
        STORE.fencing = on == "true"
        self.respond(200, {"fencing": STORE.fencing})

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the health check alone would fill the log."""


class DualStackServer(ThreadingHTTPServer):
    """Serves both IPv4 and IPv6, because a pod may have only one of them."""

    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET


def main() -> None:
    # The first process of a container ignores SIGTERM unless it has a handler for it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    DualStackServer(("", PORT), Handler).serve_forever()


if __name__ == "__main__":
    main()
