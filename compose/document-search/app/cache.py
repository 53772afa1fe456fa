"""A client of one memcached on localhost. The application also works while the cache is down."""

import hashlib
import socket
from contextlib import suppress

ADDRESS = ("127.0.0.1", 11211)
EXPIRY_SECONDS = 5


def key(text: str) -> bytes:
    # A hash keeps the user's text out of the protocol.
    return hashlib.sha256(text.encode()).hexdigest().encode()


def get(text: str) -> bytes | None:
    with suppress(OSError), socket.create_connection(ADDRESS, 1) as server, server.makefile("rb") as reply:
        server.sendall(b"get %s\r\n" % key(text))
        header = reply.readline().split()
        if header[:1] == [b"VALUE"]:
            value = reply.read(int(header[3]))
            if reply.read(7) == b"\r\nEND\r\n":
                return value
    return None


def put(text: str, value: bytes) -> None:
    with suppress(OSError), socket.create_connection(ADDRESS, 1) as server:
        server.sendall(b"set %s 0 %d %d\r\n%s\r\n" % (key(text), EXPIRY_SECONDS, len(value), value))
        server.recv(100)
