"""Runs the operations of memcached/libraries.rs. Arguments: `pylibmc` or `memcache`, and the ports."""

import importlib
import json
import sys

library, *ports = sys.argv[1:]
client = importlib.import_module(library).Client([f"127.0.0.1:{port}" for port in ports])


def write_quietly(keys):
    options = {}
    if library == "pylibmc":
        client.behaviors = {"_noreply": True}
    else:
        options["noreply"] = True
    try:
        return [client.set(keys[0], f"of-{keys[0]}", **options), client.delete(keys[1], **options)]
    finally:
        if library == "pylibmc":
            client.behaviors = {"_noreply": False}


OPERATIONS = {
    "get": lambda keys: {keys[0]: client.get(keys[0])},
    "get_multi": client.get_multi,
    "set": lambda keys: client.set(keys[0], f"of-{keys[0]}"),
    "quiet": write_quietly,
    "clear": lambda _: client.flush_all(),
}

for line in sys.stdin:
    operation, *keys = line.split()
    try:
        result = OPERATIONS[operation](keys)
    except Exception as error:
        result = type(error).__name__
    print(json.dumps(result, default=bytes.decode), flush=True)
