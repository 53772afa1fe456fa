"""Serves four SQLite shards, and a fifth database for the undivided data. The argument is the port.

A request has `sql` in its JSON body, and may have `limit` and `offset`. The header Scatter-Shard chooses the database.
"""

import json
import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

DATABASES = [sqlite3.connect(":memory:") for _ in range(5)]


def decimal(number):
    """Writes a number as drivers write the type DECIMAL: in quotes."""
    return None if number is None else f"{number:.2f}"


class Leaf(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        database = DATABASES[int(self.headers["Scatter-Shard"])]
        sql = request["sql"]
        total = len(database.execute(sql).fetchall())

        rows = []
        if sql.startswith("SELECT"):
            page = [request.get("limit", -1), request.get("offset", 0)]
            rows = [dict(row) for row in database.execute(f"{sql} LIMIT ? OFFSET ?", page)]

        body = json.dumps({"rows": rows, "total": total}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


for connection in DATABASES:
    connection.row_factory = sqlite3.Row
    connection.create_function("decimal", 1, decimal)
HTTPServer(("127.0.0.1", int(sys.argv[1])), Leaf).serve_forever()
