"""Adds to 16 hashes with redis-py. A repeated request or another request's reply gives a wrong number."""

import os

import redis
from journal import HOST, repeat, setting

client = redis.Redis("proxy", socket_timeout=20)


def add(number: int) -> str:
    cart = f"cart{number % 16}"
    picture = os.urandom(int(setting("size", "100")))
    try:
        assert client.hincrby(cart, f"{HOST}-{number}", number) == number, cart
        client.hset(cart, HOST, picture.hex())
        assert client.hget(cart, HOST) == picture.hex().encode(), cart
        client.hdel(cart, HOST)
    except redis.RedisError as error:
        raise RuntimeError(f"{cart} {error}") from error
    return f"{HOST}-{number} {number}"


repeat(add)
