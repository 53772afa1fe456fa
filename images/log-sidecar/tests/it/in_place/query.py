"""Runs each argument as a query of DuckDB, and prints the rows of all of them as JSON."""

import json
import sys

import duckdb

database = duckdb.connect(config={"autoinstall_known_extensions": False})
database.execute("SET enable_progress_bar = false")
print(json.dumps([database.execute(query).fetchall() for query in sys.argv[1:]], default=str))
