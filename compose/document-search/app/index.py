"""Sends an uploaded document to the shard that its id selects. Usage: index.py FILE"""

import sys
from pathlib import Path
from urllib.request import Request, urlopen

SHARDS = ["http://shard-0:8000", "http://shard-1:8000"]

if __name__ == "__main__":
    file = Path(sys.argv[1])
    shard = SHARDS[int(file.stem, 16) % len(SHARDS)]
    urlopen(Request(f"{shard}/documents/{file.stem}", file.read_bytes(), method="PUT"), timeout=20).close()
