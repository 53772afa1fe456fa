"""Runs the operations of memcached/libraries.rs. Arguments: the library's module, and the ports."""

import importlib
import json
import sys
from functools import partial

library, *ports = sys.argv[1:]
servers = [f"127.0.0.1:{port}" for port in ports]


def connect():
    if library == "django":
        from django.core.cache.backends.memcached import PyMemcacheCache

        return PyMemcacheCache(servers, {"KEY_FUNCTION": lambda key, *_: key, "OPTIONS": {"ignore_exc": True}})
    module = importlib.import_module(library)
    if library == "pymemcache":
        return module.HashClient(servers, ignore_exc=True, default_noreply=False)
    return module.Client(servers)


client = connect()


def render_page(keys):
    misses = []

    def compute(key):
        misses.append(key)
        return f"of-{key}"

    for key in keys:
        if library == "django":
            client.get_or_set(key, partial(compute, key))
        elif client.get(key) is None:
            client.set(key, compute(key))
    return misses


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
    "get_multi": lambda keys: client.get_multi(keys),
    "page": render_page,
    "update": lambda keys: client.set(keys[0], "new"),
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
