"""The web application: serves the page, stores uploads as files, and searches through one backend."""

import hashlib
import json
import logging
import socket
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urlencode, urlsplit
from urllib.request import urlopen

import cache
import pod_page
from files import REPORT, UPLOADS, log_to, write_atomically
from serving import Handler, serve

BACKEND = "http://127.0.0.1:8080/search"
PAGE = Path(__file__).with_name("page.html")
SAMPLES = Path(__file__).with_name("samples.json")


def count(metric: str) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as statsd:
        statsd.sendto(f"{metric}:1|c".encode(), ("127.0.0.1", 8125))


def search(query: str) -> dict[str, object]:
    count("searches")
    if cached := cache.get(query):
        count("cache_hits")
        return {"hits": json.loads(cached), "complete": True, "cached": True}

    with urlopen(f"{BACKEND}?{urlencode({'q': query})}", timeout=10) as response:
        hits = json.load(response)["hits"]
        # The backend forbids caching exactly when its result is partial.
        complete = "no-store" not in response.headers.get("Cache-Control", "")
    if complete:
        cache.put(query, json.dumps(hits).encode())
    return {"hits": hits, "complete": complete, "cached": False}


def store(upload: object) -> str:
    match upload:
        case {"title": str(title), "text": str(text)} if title.strip() and text.strip():
            content = json.dumps({"title": title[:200], "text": text}, ensure_ascii=False).encode()
        case _:
            raise ValueError("a document needs a title and a text")

    # The same content gets the same id, so a client can safely repeat an upload.
    document_id = hashlib.sha256(content).hexdigest()[:32]
    file = UPLOADS / f"{document_id}.json"
    if not file.exists():
        write_atomically(file, content)
    return document_id


class Web(Handler):
    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        if path == "/":
            self.send(200, PAGE.read_bytes(), "text/html; charset=utf-8")
        elif path.startswith("/mgmt/"):
            pod_page.relay(self)
        elif path == "/report" and REPORT.exists():
            self.send(200, REPORT.read_bytes())
        elif path == "/search":
            try:
                result = search(self.query())
            except (OSError, HTTPException) as error:
                self.send_json(503, {"error": f"the search is unavailable: {error}"})
            else:
                self.send_json(200, result)
        else:
            self.send_json(404, {"error": "not found"})

    def do_POST(self) -> None:
        if self.path == "/mgmt/v1/login":
            return pod_page.relay(self)
        if self.path != "/documents":
            return self.send_json(404, {"error": "not found"})
        try:
            self.send_json(202, {"id": store(json.loads(self.body()))})
        except ValueError as error:
            self.send_json(400, {"error": str(error)})
        else:
            count("uploads")

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        logging.info("%s %r", code, self.requestline)


if __name__ == "__main__":
    UPLOADS.mkdir(exist_ok=True)
    for sample in json.loads(SAMPLES.read_bytes()):
        store(sample)
    log_to("/logs/web.log")
    serve(Web)
