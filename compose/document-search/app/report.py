"""The periodic job: counts the documents of all shards. Only one copy of it may run."""

import json
import logging
import time
import uuid
from http.client import HTTPException
from urllib.request import urlopen

from files import REPORT, log_to, write_atomically
from index import SHARDS


def count_documents(shard: str) -> int | None:
    try:
        with urlopen(f"{shard}/count", timeout=2) as response:
            return int(response.read())
    except (OSError, HTTPException):
        return None


if __name__ == "__main__":
    log_to("/logs/report.log")
    process = uuid.uuid4().hex[:8]
    while True:
        counts = [count_documents(shard) for shard in SHARDS]
        write_atomically(REPORT, json.dumps({"process": process, "time": time.time(), "shards": counts}).encode())
        logging.info("process=%s shards=%s", process, counts)
        time.sleep(2)
