"""Increments keys with redis-py's defaults, until a line arrives. Arguments: the URL, and one key for each client."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import redis

url, *keys = sys.argv[1:]
started = threading.Barrier(len(keys) + 1, timeout=60)
stopping = threading.Event()


def count(key):
    address = urlsplit(url)
    client = redis.Redis(address.hostname, address.port, password=address.password)
    client.incr(key)
    confirmed = 1
    started.wait()
    while not stopping.is_set():
        time.sleep(0.02)
        client.incr(key)
        confirmed += 1
    client.incr(key)
    return f"{key}: {confirmed + 1} confirmed"


with ThreadPoolExecutor(len(keys)) as threads:
    results = threads.map(count, keys)
    started.wait()
    print("counting", flush=True)
    sys.stdin.readline()
    stopping.set()
    print("\n".join(results))
