"""Sample servers of the recipe scatter-gather: a search in the files of Python's standard library.

The first argument says what to run:

leaf     a server for one part of the files. GET /search?q=TEXT&part=N&of=M searches in part N of M.
         GET /slow?ms=N delays all later responses.
merge    a server that gets the responses of all leaves in a POST request and merges them
health   checks whether the server in this container responds, and exits
"""

import heapq
import json
import pathlib
import signal
import socket
import sys
import time
import urllib.request
import zlib
from functools import lru_cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NotRequired, TypedDict
from urllib.parse import parse_qs, urlsplit

PORT = 8000
HITS = 10
ROOT = pathlib.Path(json.__file__).parent.parent
delay_s = 0.0


class Hit(TypedDict):
    file: str
    score: int


class SearchResponse(TypedDict):
    total: int
    hits: list[Hit]


class LeafResult(TypedDict):
    status: str
    body: NotRequired[SearchResponse]


class MergeRequest(TypedDict):
    results: list[LeafResult]


@lru_cache
def texts(part: int, of: int) -> dict[str, str]:
    """The files of a part: their content by their path in the library."""
    paths = (path.relative_to(ROOT).as_posix() for path in ROOT.rglob("*.py"))
    selected = (path for path in paths if zlib.crc32(path.encode()) % of == part)
    return {path: (ROOT / path).read_text("utf-8", "replace") for path in selected}


def search(query: dict[str, str]) -> SearchResponse:
    """Counts how often a text occurs in the files of a part. Lists the files with most hits."""
    files = texts(int(query["part"]), int(query["of"]))
    counts = {path: text.count(query["q"]) for path, text in files.items()}
    hits: list[Hit] = [{"file": path, "score": count} for path, count in counts.items() if count]
    return {"total": sum(counts.values()), "hits": best(hits)}


def merge(gathered: MergeRequest) -> SearchResponse:
    """Merges the responses of the leaves that succeeded."""
    responses = [result["body"] for result in gathered["results"] if result["status"] == "ok"]
    hits = [hit for response in responses for hit in response["hits"]]
    return {"total": sum(response["total"] for response in responses), "hits": best(hits)}


def best(hits: list[Hit]) -> list[Hit]:
    return heapq.nlargest(HITS, hits, key=lambda hit: hit["score"])


class Server(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        global delay_s
        url = urlsplit(self.path)
        query = {name: values[0] for name, values in parse_qs(url.query).items()}
        if url.path == "/slow":
            delay_s = float(query["ms"]) / 1000
            return self.respond({})
        if url.path == "/health":
            return self.respond({})
        time.sleep(delay_s)
        self.respond(search(query))

    def do_POST(self) -> None:
        size = int(self.headers["Content-Length"])
        self.respond(merge(json.loads(self.rfile.read(size))))

    def respond(self, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the health check alone would fill the log."""


class DualStackServer(ThreadingHTTPServer):
    """Serves both IPv4 and IPv6, because a pod may have only one of them."""

    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET


if sys.argv[1] == "health":
    urllib.request.urlopen(f"http://127.0.0.1:{PORT}/health", timeout=2)
else:
    # The first process of a container ignores SIGTERM unless it has a handler for it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    DualStackServer(("", PORT), Server).serve_forever()
