"""Starts threads until the kernel refuses one, writes the file `pid`, and waits for a signal."""

import contextlib
import os
import signal
import threading

threading.stack_size(256 * 1024)
with contextlib.suppress(RuntimeError):
    for _ in range(100):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
    raise SystemExit("there is no limit of processes")

with open("pid", "w") as file:
    print(os.getpid(), file=file)
signal.pause()
