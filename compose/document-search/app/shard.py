"""A search server for one part of the documents. Usage: shard.py DATABASE"""

import json
import re
import sqlite3
import sys
from contextlib import closing

from serving import Handler, serve

SCHEMA = """
    CREATE TABLE IF NOT EXISTS ids (id TEXT PRIMARY KEY);
    CREATE VIRTUAL TABLE IF NOT EXISTS documents USING fts5(id UNINDEXED, title, text);
"""
SEARCH = """
    SELECT id, title, substr(snippet(documents, 2, '', '', '…', 20), 1, 300) AS excerpt, -rank AS score
    FROM documents(?) ORDER BY rank LIMIT 20
"""


def connect() -> closing[sqlite3.Connection]:
    database = sqlite3.connect(sys.argv[1], timeout=10)
    database.row_factory = sqlite3.Row
    return closing(database)


class Shard(Handler):
    def do_GET(self) -> None:
        with connect() as database:
            if self.path == "/count":
                return self.send_json(200, database.execute("SELECT count(*) FROM ids").fetchone()[0])

            # Quotes keep the user's words from being read as operators.
            words = " OR ".join(f'"{word}"' for word in re.findall(r"\w+", self.query())[:20]) or '""'
            # Both queries must see the same documents.
            database.execute("BEGIN")
            hits = [dict(row) for row in database.execute(SEARCH, [words])]
            total = database.execute("SELECT count(*) FROM documents(?)", [words]).fetchone()[0]
        self.send_json(200, {"hits": hits, "total": total})

    def do_PUT(self) -> None:
        document = json.loads(self.body())
        document["id"] = self.path.removeprefix("/documents/")
        with connect() as database, database:
            # A document may be delivered more than once.
            if database.execute("INSERT OR IGNORE INTO ids VALUES (:id)", document).rowcount:
                database.execute("INSERT INTO documents VALUES (:id, :title, :text)", document)
        self.send_json(200, {})


if __name__ == "__main__":
    with connect() as new_database:
        new_database.executescript(SCHEMA)
    serve(Shard)
