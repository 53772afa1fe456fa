"""Works while the manual's `Candidate` leads, or under `leader-elector exec`. A file lock exposes a second leader."""

import fcntl
import os
import sys

from journal import SHARED, record, repeat, stopping

lock = (SHARED / "lock").open("w")
token: int | None = None


def started_leading(new_token: int) -> None:
    global token
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        record("wrong", "two leaders")
    record("ok", new_token)
    token = new_token


def stopped_leading() -> None:
    global token
    token = None
    fcntl.flock(lock, fcntl.LOCK_UN)
    if not stopping.is_set():
        record("failed", "lost the lease")


if "singleton" in sys.argv:
    started_leading(int(os.environ["LEADER_TOKEN"]))
    repeat(lambda _: token)
else:
    os.environ.update(ELECTOR_ADDRESS="elector:4040", ELECTOR_TOKEN_FILE="/api/token")
    sys.path.append(str(SHARED))
    from candidate import Candidate

    candidate = Candidate(started_leading, stopped_leading)
    repeat(lambda _: token)
    candidate.close()
