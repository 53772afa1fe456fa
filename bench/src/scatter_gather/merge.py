"""Merges the files 0.json to 7.json with orjson. Prints the CPU time in seconds, and then the result."""

import gc
import heapq
import sys
import time
from collections import Counter
from collections.abc import Callable
from operator import itemgetter
from pathlib import Path
from typing import Any

import orjson  # type: ignore[import-not-found, unused-ignore]

Document = dict[str, Any]


def group(documents: list[Document]) -> Document:
    groups: dict[str, Document] = {}
    for document in documents:
        for row in document["rows"]:
            total = groups.setdefault(row["name"], row)
            if total is not row:
                total["cents"] += row["cents"]
                total["time"] = min(total["time"], row["time"])
                total["score"] = max(total["score"], row["score"])
    return {"rows": heapq.nlargest(10, groups.values(), key=itemgetter("cents"))}


def topk(documents: list[Document]) -> Document:
    rows = (row for document in documents for row in document["rows"])
    return {"rows": heapq.nlargest(10, rows, key=itemgetter("time"))}


def set_union(documents: list[Document]) -> Document:
    return {"names": list(dict.fromkeys(name for document in documents for name in document["names"]))}


def histogram(documents: list[Document]) -> Document:
    counts: Counter[str] = Counter()
    for document in documents:
        counts.update(document["counts"])
    return {"counts": counts}


def total(documents: list[Document]) -> Document:
    return {"total": sum(document["total"] for document in documents)}


MERGERS: dict[str, Callable[[list[Document]], Document]] = {
    "group": group,
    "topk": topk,
    "set-union": set_union,
    "histogram": histogram,
    "sum": total,
}


def main() -> None:
    bodies = [Path(f"{shard}.json").read_bytes() for shard in range(8)]
    gc.disable()
    start = time.process_time()
    result = orjson.dumps(MERGERS[sys.argv[1]]([orjson.loads(body) for body in bodies]))
    print(time.process_time() - start)
    print(result.decode())


if __name__ == "__main__":
    main()
