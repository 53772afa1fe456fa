#!/usr/bin/env -S python3 -IS
"""Programs that run under an init process and print what happens to them. The first argument selects one."""

import os
import signal
import sys
import time

# Waiting signals are taken in the order of their numbers, so an init process passes this one on last.
MARKER = signal.SIGRTMAX
# The C library keeps 32 and 33 for itself.
CATCHABLE = sorted(set(range(1, 65)) - {signal.SIGKILL, signal.SIGSTOP, 32, 33})
INIT = os.getppid()


def say(text: str) -> None:
    os.write(1, f"{text}\n".encode())


def block_signals() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, CATCHABLE)


def received() -> list[int]:
    """Waits until the init process has passed on all its signals, and returns those that have arrived."""
    os.kill(INIT, MARKER)
    signal.sigwait([MARKER])
    return [int(signal.sigwait([number])) for number in sorted(signal.sigpending())]


def state(pid: int | str) -> str:
    """The state of a process as a letter, or nothing if the process does not exist."""
    try:
        with open(f"/proc/{pid}/stat") as stat:
            return stat.read().rpartition(") ")[2][:1]
    except OSError:
        return ""


def fork_and_wait_until_ready(has_own_session: bool) -> int:
    """Like os.fork, but the parent goes on only when the child is in its session."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0 and has_own_session:
        os.setsid()
    os.close(writer)
    os.read(reader, 1)
    return pid


def signal_table() -> None:
    """Sends each signal to the init process, and prints those that do not come back."""
    block_signals()
    missing = []
    for number in CATCHABLE[:-1]:
        os.kill(INIT, number)
        if received() != [number]:
            missing.append(number)
    say(f"missing {missing}")


def usr1_and_usr2() -> None:
    block_signals()
    os.kill(INIT, signal.SIGUSR1)
    os.kill(INIT, signal.SIGUSR2)
    say(f"got {received()}")


def group() -> None:
    """Prints whether a signal for the init process also reaches a child of the program."""
    block_signals()
    reader, writer = os.pipe()
    if os.fork() == 0:
        os.read(reader, 1)
        say("group" if signal.SIGUSR1 in signal.sigpending() else "single")
        return
    os.kill(INIT, signal.SIGUSR1)
    received()
    os.write(writer, b".")
    os.wait()


def position() -> None:
    if os.getsid(0) == os.getpid():
        say("leads a session")
    elif os.getpgrp() == os.getpid():
        say("leads a group")
    else:
        say("leads nothing")


def suspended() -> None:
    """Sends SIGTSTP to the init process. A child in another session sees the program stop, and sends SIGCONT."""
    program = os.getpid()
    if fork_and_wait_until_ready(has_own_session=True) != 0:
        os.kill(INIT, signal.SIGTSTP)
        os.wait()
        say("continued")
        return
    while state(program) != "T":
        time.sleep(0.003)
    say("stopped")
    # dumb-init sends SIGSTOP to itself, which discards a SIGCONT that has arrived just before.
    while state(program) == "T":
        os.kill(INIT, signal.SIGCONT)
        time.sleep(0.003)


def suspended_often() -> None:
    """Like `suspended`, 300 times. The child sends a single SIGCONT, at the moment when the program stops."""
    program = os.getpid()
    if fork_and_wait_until_ready(has_own_session=True) != 0:
        os.wait()
        say("continued")
        return
    # On one CPU, this process often wakes up and runs before the init process has finished with the signal.
    one_cpu = {min(os.sched_getaffinity(0))}
    for pid in (INIT, program, 0):
        os.sched_setaffinity(pid, one_cpu)
    for _ in range(300):
        os.kill(INIT, signal.SIGTSTP)
        while state(program) != "T":
            time.sleep(0)
        os.kill(INIT, signal.SIGCONT)
        while state(program) == "T":
            time.sleep(0)


def short_children() -> None:
    """Leaves 1,000 children to the init process, and waits until it has reaped all of them."""
    reader, writer = os.pipe()
    if os.fork() == 0:
        pids = [os.posix_spawn("/bin/true", ["true"], {}, setsid=number % 2 == 0) for number in range(1000)]
        os.write(writer, " ".join(map(str, pids)).encode())
        return
    os.close(writer)
    with open(reader) as pipe:
        orphans = pipe.read().split()
    os.wait()
    while any(state(pid) for pid in orphans):
        time.sleep(0.003)
    say(f"{len(orphans)} reaped")


def double_fork() -> None:
    """Starts a daemon that fails, and prints who has adopted it."""
    reader, writer = os.pipe()
    if os.fork() == 0:
        os.setsid()
        parent = os.getpid()
        if os.fork() != 0:
            return
        while os.getppid() == parent:
            time.sleep(0.003)
        say("adopted" if os.getppid() == INIT else "not adopted")
        os.write(writer, str(os.getpid()).encode())
        sys.exit(9)
    daemon = os.read(reader, 20).decode()
    os.wait()
    while state(daemon):
        time.sleep(0.003)


def leftover(has_own_session: bool = True, ends: bool = True) -> None:
    """Dies as a killed supervisor does, and leaves a worker behind."""
    block_signals()
    if fork_and_wait_until_ready(has_own_session) != 0:
        os.kill(os.getpid(), signal.SIGKILL)
    signal.sigwait([signal.SIGTERM])
    say("worker got SIGTERM")
    if not ends:
        signal.pause()


def leftover_in_group() -> None:
    leftover(has_own_session=False)


def stubborn_leftover() -> None:
    leftover(ends=False)


def stop() -> None:
    """Requests a stop with SIGTERM, and prints each signal. Only SIGQUIT terminates this program."""
    block_signals()
    os.kill(INIT, signal.SIGTERM)
    number = 0
    while number != signal.SIGQUIT:
        number = signal.sigwait(CATCHABLE)
        say(signal.Signals(number).name)


def kill_init() -> None:
    """Kills the init process, and prints whether this program gets a signal."""
    block_signals()
    os.kill(INIT, signal.SIGKILL)
    while state(INIT):
        time.sleep(0.003)
    say("told" if signal.SIGTERM in signal.sigpending() else "not told")


def kill_parent_of_init() -> None:
    block_signals()
    os.kill(int(os.environ["PARENT"]), signal.SIGKILL)
    say(signal.Signals(signal.sigwait(CATCHABLE)).name)


def foreground() -> None:
    say("=foreground" if os.tcgetpgrp(0) == os.getpgrp() else "=background")
    say("=session" if os.getsid(0) == os.getpid() else "=group")


def place_on_terminal() -> None:
    """Like `foreground`, but the terminal need not be the standard input."""
    try:
        terminal = os.open("/dev/tty", os.O_RDONLY)
    except OSError:
        say("=no terminal")
        return
    say("=foreground" if os.tcgetpgrp(terminal) == os.getpgrp() else "=background")


def sleep() -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    say("ready")
    time.sleep(600)


def read_after_suspension() -> None:
    """Waits until it is continued after Ctrl-Z, and then prints a line from the terminal."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCONT})
    say("ready")
    signal.sigwait({signal.SIGCONT})
    say("continued")
    say("=" + os.read(0, 100).decode().strip())


def resize() -> None:
    """Prints whether SIGWINCH arrives before a line is typed."""
    block_signals()
    say("ready")
    os.read(0, 100)
    say("=resized" if signal.SIGWINCH in received() else "=not resized")


if __name__ == "__main__":
    globals()[sys.argv[1]]()
