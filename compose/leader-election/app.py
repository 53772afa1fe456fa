"""Sample application of the recipe leader-election. It works only while it is the leader.

The application requests leadership from leader-elector at localhost:4040. While it leads, it adds
items to the set in the store at store:8000: it reads the set, adds an item and writes the set back.
Both requests carry the token of its lease. Only the standard library is used.

The variable HOLD chooses how the application keeps its lease:

    renew        It sends renewals. The lease survives a restart of leader-elector.
    connection   It leads for as long as its connection to leader-elector is open. When the process
                 dies, the kernel closes the connection, and the next instance leads at once.

HTTP interface:

    GET  /            whether this instance leads, its token, and how many writes were accepted
    GET  /help        these commands with the right address, to be copied
    GET  /leadership  what leader-elector knows about the election
    GET  /cluster     what leader-elector knows about the other leader-electors
    POST /kill        exits the process without resigning; its container is started again
    POST /pause       pauses between reading and writing, as a garbage collector might
    POST /resume      ends the pause
    GET  /healthz     200 while this process runs
"""

import http.client
import json
import os
import signal
import socket
import sys
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

PORT = 8000
STORE = ("store", 8000)
SIDECAR = ("127.0.0.1", 4040)
ADMIN = ("127.0.0.1", 9612)
ELECTION = "/v1/elections/work"

HELP = """\
curl http://{host}/
curl http://{host}/leadership
curl http://{host}/cluster
curl -X POST http://{host}/kill
curl -X POST http://{host}/pause
curl -X POST http://{host}/resume
"""

# How long one request waits until this instance leads.
WAIT_MS = 10_000
# Time limit of all other requests to leader-elector.
REQUEST_TIMEOUT_S = 2
# Time limit of reading and writing the set. Neither begins when the lease ends earlier.
OPERATION_S = 1
# Pause between two operations.
PACE_S = 0.05
# Pause before a failed request is sent again.
RETRY_S = 0.1
# Longest pause. It ends even if no request ends it.
PAUSE_S_MAX = 300

Address = tuple[str, int]
# A decoded response body. Its fields depend on the endpoint and the status.
JsonObject = dict[str, Any]


def boottime_s() -> float:
    """The clock that leases are measured with. It also runs while the machine sleeps."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def call(
    address: Address, method: str, path: str, body: object = None, timeout_s: float = REQUEST_TIMEOUT_S
) -> tuple[int, JsonObject]:
    """Sends one request with JSON. Returns the status and the decoded response."""
    host, port = address
    connection = http.client.HTTPConnection(host, port, timeout=timeout_s)
    try:
        text = None if body is None else json.dumps(body)
        connection.request(method, path, text, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.loads(response.read() or b"{}")
    finally:
        connection.close()


class Lease:
    """A lease from leader-elector. This instance leads until the lease ends."""

    def __init__(self, grant: JsonObject) -> None:
        self.holder: str = grant["holder"]
        self.token: int = grant["token"]
        self.over = False
        self.extend(grant)

    def extend(self, grant: JsonObject) -> None:
        """Takes over the new end of the lease after a renewal."""
        # The latest response is the body of the next renewal or resignation.
        self.grant = grant
        # The deadline is a time on this machine's clock, so it does not matter how long the response
        # was on its way.
        self.deadline_s: float = grant["deadline_boottime_ns"] / 1e9
        self.renew_s: float = boottime_s() + grant["renew_after_ms"] / 1000

    def left_s(self) -> float:
        """Seconds until the lease ends."""
        return 0 if self.over else max(0, self.deadline_s - boottime_s())


class Application:
    """Works while it leads, and counts what it did."""

    def __init__(self) -> None:
        self.lease: Lease | None = None
        self.go = threading.Event()
        self.go.set()
        self.paused = False
        self.items = 0
        self.counts = {"accepted": 0, "refused": 0, "errors": 0}

    def status(self) -> dict[str, object]:
        lease = self.lease
        left_s = lease.left_s() if lease else 0
        return {
            "leading": left_s > 0,
            "token": lease.token if lease else None,
            "valid_for_ms": round(left_s * 1000),
            "paused": self.paused,
            "process": os.getpid(),
            **self.counts,
        }

    def run(self) -> None:
        lead = {"renew": self.lead_by_renewing, "connection": self.lead_by_connection}
        while True:
            try:
                lead[os.environ["HOLD"]]()
            except (OSError, http.client.HTTPException, ValueError):
                # leader-elector may still be starting.
                time.sleep(RETRY_S)

    def lead_by_renewing(self) -> None:
        """Waits for a lease, then works and renews the lease until it is lost."""
        # When a response is lost, the request is sent again with the same id. If the lease was
        # already granted to the first request, the response is that lease.
        request = {"wait_ms": WAIT_MS, "request_id": str(uuid.uuid4())}
        status: int | None = None
        grant: JsonObject = {}
        while status != 200:
            try:
                timeout_s = WAIT_MS / 1000 + REQUEST_TIMEOUT_S
                status, grant = call(SIDECAR, "POST", f"{ELECTION}/acquire", request, timeout_s)
            except (OSError, http.client.HTTPException, ValueError):
                status, grant = 504, {}
            if status not in (200, 504):
                request["request_id"] = str(uuid.uuid4())
            if status != 200 and grant.get("error") != "held":
                time.sleep(RETRY_S)
        self.lease = Lease(grant)
        try:
            while self.keep(self.lease):
                self.work(self.lease)
                time.sleep(PACE_S)
        finally:
            self.resign(self.lease)

    def keep(self, lease: Lease) -> bool:
        """Renews the lease when it is time. Returns False when the lease is lost."""
        if boottime_s() < lease.renew_s:
            return True
        try:
            status, grant = call(SIDECAR, "POST", f"{ELECTION}/renew", lease.grant)
        except (OSError, http.client.HTTPException, ValueError):
            # Without a renewal, the lease is still valid until its deadline.
            return True
        if status == 200:
            lease.extend(grant)
        return status != 409

    def lead_by_connection(self) -> None:
        """Waits for a lease, then works for as long as the connection is open."""
        connection = http.client.HTTPConnection(*SIDECAR)
        try:
            headers = {"Accept": "text/event-stream", "Content-Type": "application/json"}
            connection.request("POST", f"{ELECTION}/acquire", "{}", headers)
            response = connection.getresponse()
            if response.status != 200:
                time.sleep(RETRY_S)
                return
            reader = threading.Thread(target=self.read_events, args=(response,), daemon=True)
            reader.start()
            while reader.is_alive():
                if self.lease:
                    self.work(self.lease)
                time.sleep(PACE_S)
        finally:
            self.lease = None
            connection.close()

    def read_events(self, response: http.client.HTTPResponse) -> None:
        """Takes over each new state of the lease until the lease or the connection ends."""
        event = None
        while event not in ("lost", "failed"):
            line = response.readline()
            if not line:
                break
            name, _, value = line.decode().strip().partition(": ")
            if name == "event":
                event = value
            elif name == "data" and event == "elected":
                self.lease = Lease(json.loads(value))
            elif name == "data" and event == "renewed":
                assert self.lease, "received a renewal without a lease"
                self.lease.extend(json.loads(value))
        if self.lease:
            self.lease.over = True

    def work(self, lease: Lease) -> None:
        """Adds one item to the set, unless the lease ends too soon for that."""
        if lease.left_s() < OPERATION_S:
            return
        self.items += 1
        item = f"{lease.token}/{self.items}"
        try:
            path = f"/set?token={lease.token}"
            status, found = call(STORE, "GET", path, timeout_s=OPERATION_S / 2)
            if status != 200:
                self.counts["refused"] += 1
                return
            if not self.go.is_set():
                self.paused = True
                self.go.wait(PAUSE_S_MAX)
                self.paused = False
            write = {
                "items": found["items"] + [item],
                "added": item,
                "token": lease.token,
                "writer": lease.holder,
            }
            status, _ = call(STORE, "PUT", "/set", write, OPERATION_S / 2)
            self.counts["accepted" if status == 200 else "refused"] += 1
        except (OSError, http.client.HTTPException, ValueError, KeyError):
            self.counts["errors"] += 1

    def resign(self, lease: Lease) -> None:
        """Gives the lease back, so that the next instance need not wait until it ends."""
        self.lease = None
        try:
            call(SIDECAR, "POST", f"{ELECTION}/resign", lease.grant)
        except (OSError, http.client.HTTPException, ValueError):
            # The lease ends by itself.
            pass


APPLICATION = Application()


class Handler(BaseHTTPRequestHandler):
    """Serves the HTTP interface that is described at the head of this file."""

    timeout = REQUEST_TIMEOUT_S

    def respond(self, status: int, body: object) -> None:
        self.send(status, json.dumps(body) + "\n", "application/json")

    def send(self, status: int, text: str, content_type: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def pass_on(self, address: Address, path: str) -> None:
        try:
            self.respond(*call(address, "GET", path, timeout_s=1))
        except (OSError, http.client.HTTPException, ValueError) as error:
            self.respond(502, {"error": str(error)})

    def do_GET(self) -> None:
        host = self.headers.get("Host", f"localhost:{PORT}")
        if self.path == "/":
            self.respond(200, {**APPLICATION.status(), "help": f"curl http://{host}/help"})
        elif self.path == "/help":
            self.send(200, HELP.format(host=host), "text/plain; charset=utf-8")
        elif self.path == "/leadership":
            self.pass_on(SIDECAR, ELECTION)
        elif self.path == "/cluster":
            self.pass_on(ADMIN, "/mgmt/v1/cluster")
        elif self.path == "/healthz":
            self.respond(200, {"ok": True})
        else:
            self.respond(404, {"error": "not_found"})

    def do_POST(self) -> None:
        if self.path == "/kill":
            self.respond(200, {"killed": os.getpid()})
            os._exit(137)
        elif self.path in ("/pause", "/resume"):
            if self.path == "/pause":
                APPLICATION.go.clear()
            else:
                APPLICATION.go.set()
            self.respond(200, APPLICATION.status())
        else:
            self.respond(404, {"error": "not_found"})

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the health check alone would fill the log."""


class DualStackServer(ThreadingHTTPServer):
    """Serves both IPv4 and IPv6, because a pod may have only one of them."""

    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET


def main() -> None:
    # The first process of a container ignores SIGTERM unless it has a handler for it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    server = DualStackServer(("", PORT), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    APPLICATION.run()


if __name__ == "__main__":
    main()
