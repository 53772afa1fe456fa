"""Reads a prefix of an S3 store with DuckDB, and prints the rows of a query and all keys as JSON.

Usage: read.py ENDPOINT PREFIX QUERY OUTPUT
All objects under the prefix are also written to the file OUTPUT, one after the other, as `rclone cat` prints them.
"""

import json
import sys
from pathlib import Path

import duckdb
import s3fs


class Bucket(s3fs.S3FileSystem):
    """S3 has no directories. s3fs makes them up in the results of a pattern, and DuckDB would try to read them."""

    async def _glob(self, path, **options):
        entries = await super()._glob(path, **options | {"detail": True})
        return [key for key, entry in entries.items() if entry["type"] == "file"]


endpoint, prefix, query, output = sys.argv[1:]
store = Bucket(endpoint_url=endpoint, key="any", secret="any")

# DuckDB's own client for S3 is an extension that it would download from the internet.
database = duckdb.connect(config={"autoinstall_known_extensions": False})
# A slow query would print a progress bar before the JSON.
database.execute("SET enable_progress_bar = false")
database.register_filesystem(store)
rows = database.sql(query).fetchall()

keys = store.find(prefix)
Path(output).write_bytes(b"".join(store.cat_file(key) for key in keys))
print(json.dumps({"rows": rows, "keys": keys}, default=str))
