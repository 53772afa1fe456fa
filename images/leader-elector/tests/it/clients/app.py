"""Issues invoices while it leads, as a script or in a gunicorn worker."""

import os
import signal
import subprocess
import threading
import time

from candidate import Candidate

token = 0


def record(event):
    with open("events", "a") as file:
        file.write(f"{event} {os.getpid()} {token}\n")


def started_leading(new_token):
    global token
    token = new_token
    record("started")
    threading.Thread(target=work, args=[new_token], daemon=True).start()


def stopped_leading():
    global token
    record("stopped")
    token = 0


def work(own_token):
    while token == own_token:
        subprocess.run(["sh", "write.sh", str(os.getpid()), str(own_token)])


def application(environment, respond):
    respond("204 No Content", [])
    return []


if __name__ == "__main__":
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    candidate = Candidate(started_leading, stopped_leading)
    record("running")
    while not signals:
        time.sleep(0.1)
    candidate.close()
else:
    record("running")
