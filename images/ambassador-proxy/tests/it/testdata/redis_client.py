"""What an application does with redis-py, through the proxy.

Arguments: the ports of an ordinary pool, of one that speaks RESP2 only, and of one with a password.
"""

import sys
import time

import redis

VERSION = int(redis.__version__.split(".")[0])


def battery(name, port, **options):
    client = redis.Redis(host="127.0.0.1", port=port, **options)
    prefix = name + ":"
    keys = [prefix + str(number) for number in range(200)]
    assert client.ping() is True
    assert client.echo("hello") in (b"hello", "hello")
    assert client.set(keys[0], "value", ex=100) is True
    assert client.get(keys[0]) == b"value"
    assert 0 < client.ttl(keys[0]) <= 100
    assert client.get(prefix + "missing") is None
    assert client.mset({key: key for key in keys}) is True
    assert client.mget(keys) == [key.encode() for key in keys]
    assert client.mget([keys[3], prefix + "missing", keys[1]]) == [
        keys[3].encode(),
        None,
        keys[1].encode(),
    ]
    assert client.exists(*keys[:50]) == 50
    assert client.touch(*keys[:50]) == 50
    assert client.delete(*keys[:100]) == 100
    assert client.unlink(*keys[100:]) == 100
    assert client.incr(prefix + "n", 5) == 5
    assert client.hset(prefix + "h", "field", "1") == 1
    assert client.hset(prefix + "h", mapping={"a": "2", "b": "3"}) == 2
    assert client.hget(prefix + "h", "field") == b"1"
    assert client.hgetall(prefix + "h") == {b"field": b"1", b"a": b"2", b"b": b"3"}
    assert dict(client.hscan_iter(prefix + "h")) == client.hgetall(prefix + "h")
    assert client.rpush(prefix + "l", "x", "y", "z") == 3
    assert client.lrange(prefix + "l", 0, -1) == [b"x", b"y", b"z"]
    assert client.sadd(prefix + "s", "m") == 1
    assert client.smembers(prefix + "s") == {b"m"}
    assert client.zadd(prefix + "z", {"one": 1, "two": 2.5}) == 2
    scores = client.zrange(prefix + "z", 0, -1, withscores=True)
    assert [tuple(pair) for pair in scores] == [(b"one", 1.0), (b"two", 2.5)], scores
    assert client.zscore(prefix + "z", "two") == 2.5
    assert client.eval("return {KEYS[1], ARGV[1]}", 1, prefix + "e", "a") == [
        (prefix + "e").encode(),
        b"a",
    ]
    assert client.setbit(prefix + "bits", 7, 1) == 0
    assert client.type(prefix + "z") == b"zset"
    binary = bytes(range(256)) * 400
    assert client.set(prefix + "binary", binary) is True
    assert client.get(prefix + "binary") == binary
    pipeline = client.pipeline(transaction=False)
    for number in range(300):
        pipeline.set(prefix + "p" + str(number), number)
        pipeline.get(prefix + "p" + str(number))
    results = pipeline.execute()
    assert results[1::2] == [str(number).encode() for number in range(300)]
    pipeline = client.pipeline(transaction=False)
    pipeline.set(prefix + "t", "text")
    pipeline.incr(prefix + "t")
    pipeline.get(prefix + "t")
    results = pipeline.execute(raise_on_error=False)
    assert results[0] is True and results[2] == b"text", results
    assert isinstance(results[1], redis.ResponseError), results
    # Without arguments a pipeline is a transaction.
    with client.pipeline() as pipeline:
        results = pipeline.incr(prefix + "n").incr(prefix + "n").execute()
    assert results == [6, 7], results
    try:
        with client.pipeline() as pipeline:
            pipeline.watch(prefix + "n")
            client.set(prefix + "n", 7)
            pipeline.multi()
            pipeline.incr(prefix + "n").execute()
        raise AssertionError("the transaction ran although its watched key had changed")
    except redis.WatchError:
        pass
    assert client.get(prefix + "n") == b"7"
    assert client.pipeline().set(prefix + "u", 1).execute() == [True]
    found = set(client.scan_iter(match=prefix + "p*", count=20))
    assert found == {(prefix + "p" + str(number)).encode() for number in range(300)}, len(found)
    try:
        client.execute_command("NOSUCH", "x")
        raise AssertionError("an unknown command succeeded")
    except redis.ResponseError as error:
        assert "unknown command" in str(error), error
    assert client.get(prefix + "t") == b"text"
    assert client.info()["redis_mode"] == "standalone"
    assert abs(client.time()[0] - time.time()) < 60, client.time()
    # A lock is released and extended by scripts, on whichever server its key is.
    for number in range(10):
        with client.lock(prefix + "lock" + str(number), timeout=10) as lock:
            assert lock.owned() and lock.extend(5), number
        assert client.get(prefix + "lock" + str(number)) is None
    if VERSION >= 5:
        assert client.client_id() > 0
        assert client.client_setname("worker") is True
    for _ in range(3):
        client.connection_pool.disconnect()
        assert client.get(prefix + "t") == b"text"
    client.close()
    print(name, "ok")


def main():
    plain, resp2, secret = (int(port) for port in sys.argv[1:4])
    battery("default", plain)
    battery("db0", plain, db=0, client_name="worker")
    battery(
        "pool", plain, connection_pool=redis.BlockingConnectionPool(host="127.0.0.1", port=plain, max_connections=2)
    )
    old = {"protocol": 2} if VERSION >= 5 else {}
    battery("resp2", resp2, **old)
    if VERSION >= 5:
        battery("protocol-3", plain, protocol=3)
        battery("protocol-2", plain, protocol=2)
    battery("password", secret, password="secret")
    battery("user", secret, username="default", password="secret")
    try:
        redis.Redis(host="127.0.0.1", port=secret, password="wrong").ping()
        raise AssertionError("the wrong password was taken")
    except redis.RedisError as error:
        assert "invalid" in str(error), error
    try:
        redis.Redis(host="127.0.0.1", port=secret).ping()
        raise AssertionError("no password was needed")
    except redis.RedisError as error:
        assert "uthentica" in str(error), error
    print("all ok", redis.__version__)


main()
