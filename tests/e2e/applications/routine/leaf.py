"""Serves the files of the shard in the first argument, and requires the key that the test has set."""

import os
import sys
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

from journal import SHARED, setting, stopping


class Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        if self.headers.get("Authorization", "") == setting("key"):
            super().do_GET()
        else:
            self.send_error(401)


os.chdir(SHARED / sys.argv[1])
threading.Thread(target=ThreadingHTTPServer(("", 8000), Handler).serve_forever, daemon=True).start()
stopping.wait()
