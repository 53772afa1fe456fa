"""Uses Redis as ordinary applications do, with the default settings of their libraries.

Usage: applications.py USE...

REDIS_URL is the address of Redis. If HASH_TAG is set, it stands in the names of locks and before Celery's keys.
The workers of Celery and RQ import this file for their tasks.
"""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from celery import Celery

URL = os.environ["REDIS_URL"]
HASH_TAG = os.environ.get("HASH_TAG", "")
WAIT_S = 60

app = Celery("applications", broker=URL, backend=URL)
if HASH_TAG:
    app.conf.broker_transport_options = {"global_keyprefix": HASH_TAG}
    app.conf.result_backend_transport_options = {"global_keyprefix": HASH_TAG}


@app.task(name="total")
def total(numbers):
    return sum(numbers)


def wait_until(what, condition):
    deadline = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)


@contextlib.contextmanager
def worker(program, *arguments):
    command = [Path(sys.executable).with_name(program), *arguments]
    process = subprocess.Popen(command, cwd=Path(__file__).parent, start_new_session=True)
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def in_parallel(clients, work):
    with ThreadPoolExecutor(clients) as threads:
        for future in [threads.submit(work) for _ in range(clients)]:
            future.result()


def celery():
    """The worker blocks for tasks, and both results and remote control are published."""
    from celery import chord

    with worker("celery", "--app", "applications", "worker", "--concurrency", "1"):
        results = [total.delay([number, 1]) for number in range(10)]
        assert [result.get(WAIT_S) for result in results] == list(range(1, 11))
        parts = [total.s([number, number]) for number in range(4)]
        assert chord(parts)(total.s()).get(WAIT_S) == 12
        wait_until("the worker responds to a broadcast", lambda: app.control.ping(limit=1))


def rq():
    """The worker blocks for jobs and subscribes to commands. A job with a dependency is enqueued under WATCH."""
    from rq import Queue, Worker
    from rq.command import send_shutdown_command

    client = redis.from_url(URL)
    queue = Queue(connection=client)
    with worker("rq", "worker", "--url", URL, "--name", "only"):
        first = queue.enqueue("math.factorial", 5)
        second = queue.enqueue("math.factorial", 6, depends_on=first)
        failing = queue.enqueue("math.factorial", -1)
        wait_until("the jobs have ended", lambda: second.is_finished and failing.is_failed)
        assert [first.return_value(), second.return_value()] == [120, 720]

        send_shutdown_command(client, "only")
        wait_until("the worker has obeyed", lambda: Worker.count(connection=client) == 0)


def lock():
    """Clients that find the lock taken wait with BLPOP. A second holder would lose an increment."""
    from redis_lock import Lock

    client = redis.from_url(URL)
    client.set("guarded", 0)

    def increment():
        for _ in range(10):
            with Lock(client, f"{HASH_TAG}counter"):
                value = int(client.get("guarded"))
                time.sleep(0.002)
                client.set("guarded", value + 1)

    in_parallel(4, increment)
    assert client.get("guarded") == b"40"


def django():
    """`set_many` sends a transaction with unrelated keys, and `clear` sends FLUSHDB."""
    from django.conf import settings
    from django.core.cache import cache

    settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}})
    values = {f"{number * 7919}-page": number for number in range(30)}
    cache.set_many(values)
    assert cache.get_many(values) == values
    assert cache.incr("0-page", 5) == 5
    cache.clear()
    assert cache.get_many(values) == {}


def transaction():
    """All clients read the same balance in their first attempt, so only WATCH keeps them from losing a deposit."""
    client = redis.from_url(URL)
    client.set("balance", 0)
    have_read = threading.Barrier(4)

    def deposit(pipeline):
        balance = int(pipeline.get("balance"))
        if balance == 0:
            have_read.wait(WAIT_S)
        pipeline.multi()
        pipeline.set("balance", balance + 1)

    in_parallel(4, lambda: client.transaction(deposit, "balance"))
    assert client.get("balance") == b"4"


if __name__ == "__main__":
    uses = {use.__name__: use for use in [celery, rq, lock, django, transaction]}
    for name in sys.argv[1:]:
        uses[name]()
        print(f"{name} works")
