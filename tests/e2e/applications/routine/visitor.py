"""Requests the URL in the first argument, and records each body."""

import sys
from urllib.request import urlopen

from journal import repeat

repeat(lambda _: urlopen(sys.argv[1], timeout=30).read().decode())
