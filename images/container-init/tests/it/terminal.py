"""Runs a command on a pseudo-terminal, and plays a user.

Usage: terminal.py STEP... -- COMMAND...

A step is `wait:TEXT`, `type:TEXT` or `resize`. Of each line on the terminal that has a result such as `=done`, the
result is printed. The whole screen goes to standard error. The exit code is that of the command.
"""

import os
import re
import subprocess
import sys
import termios


def read(terminal: int) -> bytes:
    """The next output, or nothing when all processes have closed the terminal."""
    try:
        return os.read(terminal, 4096)
    except OSError:
        return b""


def main() -> int:
    dashes = sys.argv.index("--")
    terminal, device = os.openpty()
    process = subprocess.Popen(sys.argv[dashes + 1 :], stdin=device, stdout=device, stderr=device)
    os.close(device)

    screen = b""
    for step in sys.argv[1:dashes]:
        action, _, text = step.partition(":")
        if action == "type":
            os.write(terminal, text.encode())
        elif action == "resize":
            termios.tcsetwinsize(terminal, (50, 132))
        else:
            while text.encode() not in screen and (output := read(terminal)):
                screen += output
    while output := read(terminal):
        screen += output

    sys.stderr.buffer.write(screen)
    for result in re.findall(rb"=([a-z ]+)\r\n", screen):
        print(result.decode())
    return process.wait()


if __name__ == "__main__":
    sys.exit(main())
