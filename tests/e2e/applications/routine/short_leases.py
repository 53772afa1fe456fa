"""Acquires and releases leases until the test has enough, so that every member has to write to its disk."""

import itertools
import os
import sys

from journal import setting, stopping

os.environ.update(ELECTOR_ADDRESS="elector:4040", ELECTOR_TOKEN_FILE="/api/token")
sys.path.append("/shared")
from candidate import post  # noqa: E402

for number in itertools.count():
    if stopping.wait(0.1) or setting("enough"):
        break
    status, lease = post("/becomeLeader", f'{{"election": "report-{number % 50}"}}', 10)
    if status == 200:
        post("/resign", lease, 10)
