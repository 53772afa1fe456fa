"""Logs orders with Python's rotating file handler, and records the name and length of each line."""

import contextlib
import logging
import os
from logging.handlers import RotatingFileHandler

from journal import HOST, repeat, setting


class Handler(RotatingFileHandler):
    def handleError(self, record: logging.LogRecord) -> None:
        # Closing drops the buffered line, which would otherwise be written after its failure was recorded.
        stream, self.stream = self.stream, None
        with contextlib.suppress(OSError, AttributeError):
            stream.close()
        raise


log = logging.getLogger("orders")
log.addHandler(Handler(f"/logs/{HOST}.log", maxBytes=100_000, backupCount=100))


def order(number: int) -> str:
    # A line fills whole pages, so a full disk takes either all of a usual line or nothing.
    length = int(setting("size", "1")) * os.sysconf("SC_PAGESIZE") - 1
    name = f"{HOST}-{number}"
    log.warning(f"{name} {os.urandom(length).hex()}"[:length])
    return f"{name} {length}"


repeat(order)
