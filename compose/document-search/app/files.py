"""Writes data files and log files."""

import logging
import os
import uuid
from logging.handlers import RotatingFileHandler
from pathlib import Path

UPLOADS = Path("/data/uploads")
REPORT = Path("/data/report.json")


def write_atomically(path: Path, content: bytes) -> None:
    temporary = path.with_name(f"{uuid.uuid4()}.part")
    with temporary.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)


def log_to(path: str) -> None:
    handler = RotatingFileHandler(path, maxBytes=50_000_000, backupCount=2)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s", handlers=[handler])
