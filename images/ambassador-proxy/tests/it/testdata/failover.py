"""Runs redis-py with retries, a Celery worker and an RQ worker, and reports which of them survive a disturbance.

REDIS_URL is `redis://HOST:PORT`, `cluster://HOST:PORT`, or `sentinel://HOST:PORT` together with SENTINEL_NAME.
CLIENTS names the clients. The script prints `ready` and waits for the end of its standard input. It then prints the
names of the survivors, and on the next line the number of errors that the client `counting` got.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from urllib.parse import urlparse

import redis
from celery import Celery
from kombu.exceptions import OperationalError
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, Worker

URL = urlparse(os.environ["REDIS_URL"])
SENTINEL_NAME = os.environ["SENTINEL_NAME"]
WAIT_S = 60

app = Celery("failover", broker=URL.geturl())
app.conf.broker_transport_options = {"master_name": SENTINEL_NAME, "global_keyprefix": "{celery}"}


@app.task(name="mark")
def mark(path):
    os.makedirs(path, exist_ok=True)


def connect(**options):
    if URL.scheme == "sentinel":
        return redis.Sentinel([(URL.hostname, URL.port)]).master_for(SENTINEL_NAME, **options)
    if URL.scheme == "cluster":
        return redis.RedisCluster(URL.hostname, URL.port, **options)
    return redis.from_url(URL.geturl(), **options)


class RetryingClient:
    """Writes all the time. The first error that redis-py does not retry ends it."""

    def __init__(self):
        self.paths = []
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        client = connect(retry=Retry(ConstantBackoff(0.1), 10 * WAIT_S))
        while True:
            path = self.paths.pop() if self.paths else None
            client.incr("{celery}counter")
            if path:
                os.makedirs(path, exist_ok=True)
            time.sleep(0.01)

    def submit(self, path):
        self.paths.append(path)

    def is_alive(self):
        return self.thread.is_alive()

    def stop(self):
        pass


class CountingClient(RetryingClient):
    """Writes all the time with the default retries of redis-py, and counts the errors."""

    errors = 0

    def write(self):
        # `from_url` and the Sentinel client do not apply the default retries of the other clients.
        default_retry = redis.Redis(URL.hostname, URL.port).get_retry()
        client = connect() if URL.scheme == "cluster" else connect(retry=default_retry)
        while True:
            path = self.paths.pop() if self.paths else None
            try:
                client.incr("{celery}counter")
            except (redis.RedisError, redis.exceptions.RedisClusterException):
                self.errors += 1
            else:
                if path:
                    os.makedirs(path, exist_ok=True)
            time.sleep(0.01)


class JobWorker:
    def __init__(self, arguments, submit):
        self.submit = submit
        command = [sys.executable, *arguments]
        self.process = subprocess.Popen(command, cwd=Path(__file__).parent, stdout=sys.stderr, start_new_session=True)

    def is_alive(self):
        return self.process.poll() is None

    def stop(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def submit_to_celery(path):
    with app.connection_for_write() as connection:
        # Kombu's retry fails with a producer that is not from its pool, also on a direct connection.
        mark.apply_async([path], producer=connection.Producer(), retry=False)


def submit_to_rq(path):
    Queue(connection=connect()).enqueue("os.makedirs", path, exist_ok=True)


def start(name):
    if name == "celery":
        return JobWorker(["-m", "celery", "--app", "failover", "worker", "--concurrency", "1"], submit_to_celery)
    if name == "rq":
        return JobWorker([__file__, "rq-worker"], submit_to_rq)
    if name == "counting":
        return CountingClient()
    return RetryingClient()


def works(client, path):
    """Whether the client does a job. The job is submitted repeatedly, because a failover can lose it."""
    deadline = time.monotonic() + WAIT_S
    while client.is_alive() and not os.path.exists(path) and time.monotonic() < deadline:
        with contextlib.suppress(redis.RedisError, OperationalError):
            client.submit(path)
        time.sleep(0.5)
    return client.is_alive() and os.path.exists(path)


def wait_for_idle_rq():
    """RQ exits if it loses Redis during a job, also on a direct connection."""
    queue = Queue(connection=connect())
    deadline = time.monotonic() + WAIT_S
    while queue.count > 0 or Worker.all(queue=queue)[0].get_state() != "idle":
        assert time.monotonic() < deadline, "the RQ worker stays busy"
        time.sleep(0.05)


def main():
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        clients = {name: start(name) for name in os.environ["CLIENTS"].split()}
        for client in clients.values():
            stack.callback(client.stop)

        for name, client in clients.items():
            assert works(client, f"{directory}/{name}-before"), f"{name} does not work"
        if "rq" in clients:
            wait_for_idle_rq()
        print("ready", flush=True)

        sys.stdin.read()
        print(*(name for name, client in clients.items() if works(client, f"{directory}/{name}-after")))
        print(clients["counting"].errors if "counting" in clients else 0)


if __name__ == "__main__":
    if sys.argv[1:] == ["rq-worker"]:
        Worker(["default"], connection=connect()).work()
    else:
        main()
