"""Reads 16 cached pages at once with python-memcached, and records how many it found."""

import memcache
from journal import repeat, setting

client = memcache.Client(["proxy:11211"])
PAGES = {f"page{number}": f"text {number}" for number in range(16)}


def read(_number: int) -> int:
    if setting("refill"):
        client.set_multi(PAGES)
    found = client.get_multi(list(PAGES))
    assert found.items() <= PAGES.items(), found
    return len(found)


repeat(read)
