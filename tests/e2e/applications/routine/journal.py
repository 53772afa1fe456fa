"""Repeats a client's request, and records each result in a file that the test reads."""

import fcntl
import itertools
import signal
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path

SHARED = Path("/shared")
HOST = socket.gethostname()
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())


def record(outcome: str, detail: object) -> None:
    with (SHARED / "journal").open("a") as journal:
        journal.write(f"{outcome} {HOST} {' '.join(str(detail).split())}\n")


def setting(name: str, default: str = "") -> str:
    """Returns a value that the test may change at any time."""
    try:
        return (SHARED / name).read_text().strip()
    except FileNotFoundError:
        return default


def attempt(request: Callable[[int], object], number: int) -> None:
    try:
        if (result := request(number)) is not None:
            record("ok", result)
    except AssertionError as error:
        record("wrong", error)
    except Exception as error:
        record("failed", error)


def repeat(request: Callable[[int], object]) -> None:
    """A request returns what it got, or None if there was nothing to do. A failed assertion is a wrong result."""
    # The numbers start at the time in milliseconds, so that a restarted client repeats none.
    for number in itertools.count(time.time_ns() // 1_000_000):
        if stopping.wait(0.2):
            return
        # The test takes this lock to wait for the requests in flight.
        with (SHARED / "journal").open() as journal:
            fcntl.flock(journal, fcntl.LOCK_SH)
            if not setting("idle"):
                attempt(request, number)
