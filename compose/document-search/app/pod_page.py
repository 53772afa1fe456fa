"""Relays the pod's page, because a link cannot name the random port at which Docker publishes it."""

import socket
from contextlib import suppress
from select import select

from serving import Handler

ADDRESS = ("127.0.0.1", 9600)


def relay(client: Handler) -> None:
    """Passes on the request with its headers, so that the page itself checks the token and the origin."""
    try:
        body = client.body()
        page = socket.create_connection(ADDRESS, timeout=10)
    except ValueError as error:
        return client.send_json(400, {"error": str(error)})
    except OSError as error:
        return client.send_json(502, {"error": f"the pod's page is unavailable: {error}"})

    del client.headers["Connection"]
    headers = "".join(f"{name}: {value}\r\n" for name, value in client.headers.items())
    # A browser ends a followed log by disconnecting.
    with page, suppress(OSError):
        page.sendall(f"{client.requestline}\r\n{headers}Connection: close\r\n\r\n".encode("latin-1") + body)
        while select([page, client.connection], [], [])[0] == [page] and (chunk := page.recv(65536)):
            client.wfile.write(chunk)
