"""Sample application of the recipe sharded-cache.

The application uses one memcached at localhost:11211 and one Redis at localhost:6379, and knows
nothing of shards. Only the standard library is used, so this file has two small clients.

HTTP interface, with `cache` for memcached and `db` for Redis:

    GET  /                      a page with these commands and the right address
    PUT  /cache/KEY             stores the request body; also /db/KEY
    GET  /cache/KEY             200 with the value, 404 without one, 502 with an error; also /db/KEY
    POST /fill/cache?count=N    writes key:0 to key:N-1 and returns counts; also /fill/db
    GET  /read/cache?count=N    reads these keys again and returns counts; also /read/db
    GET  /healthz               200 while the application runs
"""

import html
import json
import signal
import socket
import sys
import urllib.parse
from collections import Counter
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Literal, Self

PORT = 8000
MEMCACHED = ("127.0.0.1", 11211)
REDIS = ("127.0.0.1", 6379)
TIMEOUT_S = 5
VALUE_BYTES_MAX = 1 << 20
KEY_BYTES_MAX = 200
COUNT_MAX = 10_000


class StoreError(Exception):
    """memcached or Redis replied with an error, or did not reply."""


class Connection:
    """A connection to memcached or Redis. It reads lines and blocks of bytes."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, TIMEOUT_S)
        self.reader = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.reader.close()
        self.socket.close()

    def line(self) -> bytes:
        line = self.reader.readline(4096)
        if not line.endswith(b"\r\n"):
            raise StoreError("connection closed")
        return line[:-2]

    def block(self, size: int) -> bytes:
        block = self.reader.read(size + 2)
        if len(block) != size + 2:
            raise StoreError("connection closed")
        return block[:-2]


class Memcached:
    """The commands `set` and `get` of memcached's text protocol."""

    address = MEMCACHED

    @staticmethod
    def set(connection: Connection, key: bytes, value: bytes) -> None:
        connection.socket.sendall(b"set %s 0 0 %d\r\n%s\r\n" % (key, len(value), value))
        reply = connection.line()
        if reply != b"STORED":
            raise StoreError(reply.decode(errors="replace"))

    @staticmethod
    def get(connection: Connection, key: bytes) -> bytes | None:
        connection.socket.sendall(b"get %s\r\n" % key)
        reply = connection.line()
        if reply == b"END":
            return None
        if not reply.startswith(b"VALUE "):
            raise StoreError(reply.decode(errors="replace"))
        value = connection.block(int(reply.split()[3]))
        connection.line()
        return value


class Redis:
    """The commands `SET` and `GET` of the Redis protocol, version 2."""

    address = REDIS

    @staticmethod
    def command(connection: Connection, *words: bytes) -> bytes | None:
        parts = [b"*%d\r\n" % len(words)]
        parts += [b"$%d\r\n%s\r\n" % (len(word), word) for word in words]
        connection.socket.sendall(b"".join(parts))
        reply = connection.line()
        if reply.startswith(b"$"):
            size = int(reply[1:])
            return None if size < 0 else connection.block(size)
        if reply.startswith(b"-"):
            raise StoreError(reply[1:].decode(errors="replace"))
        return reply

    @classmethod
    def set(cls, connection: Connection, key: bytes, value: bytes) -> None:
        cls.command(connection, b"SET", key, value)

    @classmethod
    def get(cls, connection: Connection, key: bytes) -> bytes | None:
        return cls.command(connection, b"GET", key)


STORES: dict[str, type[Memcached] | type[Redis]] = {"cache": Memcached, "db": Redis}
SEEN: Counter[str] = Counter()


def attempt(store: str, action: Literal["get", "set"], key: bytes, *value: bytes) -> bytes | None:
    """Runs one operation on a new connection. Every failure is raised as a StoreError."""
    try:
        with Connection(STORES[store].address) as connection:
            result: bytes | None = getattr(STORES[store], action)(connection, key, *value)
    except StoreError:
        SEEN[f"{store} {action} error"] += 1
        raise
    except (OSError, ValueError, IndexError) as error:
        SEEN[f"{store} {action} error"] += 1
        raise StoreError(str(error)) from error
    SEEN[f"{store} {action}"] += 1
    return result


def fill(store: str, count: int) -> dict[str, object]:
    """Writes `count` keys. Returns how many were stored, and which errors occurred."""
    stored = 0
    errors: Counter[str] = Counter()
    for number in range(count):
        try:
            attempt(store, "set", b"key:%d" % number, b"value of key:%d" % number)
            stored += 1
        except StoreError as error:
            errors[str(error)] += 1
    return {"stored": stored, "errors": sum(errors.values()), "error_texts": errors}


def read(store: str, count: int) -> dict[str, object]:
    """Reads `count` keys. A value that differs from the written one counts as wrong."""
    hits, misses, wrong = 0, 0, 0
    errors: Counter[str] = Counter()
    for number in range(count):
        try:
            value = attempt(store, "get", b"key:%d" % number)
        except StoreError as error:
            errors[str(error)] += 1
            continue
        if value is None:
            misses += 1
        elif value == b"value of key:%d" % number:
            hits += 1
        else:
            wrong += 1
    return {
        "hits": hits,
        "misses": misses,
        "wrong": wrong,
        "errors": sum(errors.values()),
        "error_texts": errors,
    }


PAGE = """<!doctype html><meta charset="utf-8"><title>sharded-cache</title>
<h1>An application and its cache</h1>
<p>This application uses one memcached at localhost:11211 and one Redis at localhost:6379.
At both addresses listens ambassador-proxy, which spreads the keys over several servers.</p>
<pre>curl -X POST 'http://{host}/fill/cache?count=300'
curl 'http://{host}/read/cache?count=300'
curl -X PUT -d hello http://{host}/db/greeting
curl http://{host}/db/greeting</pre>
<h2>Operations so far</h2><table>{rows}</table>
"""


class Handler(BaseHTTPRequestHandler):
    """Serves the HTTP interface that is described at the head of this file."""

    timeout = TIMEOUT_S

    def respond(self, status: int, body: str | bytes, kind: str = "text/plain; charset=utf-8") -> None:
        body = body if isinstance(body, bytes) else body.encode()
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def page(self) -> None:
        host = html.escape(self.headers.get("Host", f"localhost:{PORT}"))
        rows = "".join(f"<tr><td>{k}<td>{n}" for k, n in sorted(dict(SEEN).items()))
        self.respond(200, PAGE.format(host=host, rows=rows), "text/html; charset=utf-8")

    def key(self, text: str) -> bytes | None:
        key = urllib.parse.unquote_to_bytes(text)
        plain = all(byte > 32 and byte != 127 for byte in key)
        return key if 0 < len(key) <= KEY_BYTES_MAX and plain else None

    def one(self, store: str, name: str, *value: bytes) -> None:
        key = self.key(name)
        if key is None:
            self.respond(400, f"a key has 1 to {KEY_BYTES_MAX} bytes and no blanks\n")
            return
        try:
            found = attempt(store, "set" if value else "get", key, *value)
        except StoreError as error:
            self.respond(502, f"{error}\n")
            return
        if value:
            self.respond(204, b"")
        elif found is None:
            self.respond(404, "no such key\n")
        else:
            self.respond(200, found, "application/octet-stream")

    def many(self, work: Callable[[str, int], dict[str, object]], store: str, query: str) -> None:
        count = urllib.parse.parse_qs(query).get("count", ["300"])[0]
        if not count.isdecimal() or int(count) > COUNT_MAX:
            self.respond(400, f"count is a number up to {COUNT_MAX}\n")
            return
        self.respond(200, json.dumps(work(store, int(count))) + "\n", "application/json")

    def route(self) -> tuple[list[str], str]:
        url = urllib.parse.urlsplit(self.path)
        return url.path.split("/", 2)[1:] + [""], url.query

    def do_GET(self) -> None:
        (first, second, *_), query = self.route()
        if first == "" and second == "":
            self.page()
        elif first == "healthz":
            self.respond(200, "ok\n")
        elif first in STORES:
            self.one(first, second)
        elif first == "read" and second in STORES:
            self.many(read, second, query)
        else:
            self.respond(404, "no such page\n")

    def do_PUT(self) -> None:
        (first, second, *_), _ = self.route()
        size = self.headers.get("Content-Length", "")
        if first not in STORES:
            self.respond(404, "no such page\n")
        elif not size.isdecimal() or int(size) > VALUE_BYTES_MAX:
            self.respond(413, f"a value has a Content-Length up to {VALUE_BYTES_MAX}\n")
        else:
            self.one(first, second, self.rfile.read(int(size)))

    def do_POST(self) -> None:
        (first, second, *_), query = self.route()
        if first == "fill" and second in STORES:
            self.many(fill, second, query)
        else:
            self.respond(404, "no such page\n")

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
