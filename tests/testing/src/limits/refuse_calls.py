"""Runs a command under a seccomp filter that refuses the optional calls of Linux, as sandboxes and old kernels do."""

import ctypes
import errno
import os
import platform
import signal
import struct
import sys

# The number of each call on x86-64 and on aarch64.
OPTIONAL_CALLS: dict[str, tuple[int, int]] = {
    "clone3": (435, 435),
    "close_range": (436, 436),
    "copy_file_range": (326, 285),
    "faccessat2": (439, 439),
    "fadvise64": (221, 223),
    "fallocate": (285, 47),
    "inotify_init1": (294, 26),
    "ioprio_set": (251, 30),
    "memfd_create": (319, 279),
    "openat2": (437, 437),
    "pidfd_open": (434, 434),
    "pidfd_send_signal": (424, 424),
    "prctl": (157, 167),
    "process_vm_readv": (310, 270),
    "ptrace": (101, 117),
    "renameat2": (316, 276),
    "rseq": (334, 293),
    "sched_setaffinity": (203, 122),
    "sched_setscheduler": (144, 119),
    "setpriority": (141, 140),
    "statx": (332, 291),
}

LOAD_NUMBER = 0x20
JUMP_IF_EQUAL = 0x15
RETURN = 0x06
REFUSE = 0x0005_0000 | errno.ENOSYS
ALLOW = 0x7FFF_0000
PR_SET_SECCOMP = 22
PR_SET_NO_NEW_PRIVS = 38
SECCOMP_MODE_FILTER = 2


def instruction(code: int, value: int, skip_if_false: int = 0) -> bytes:
    return struct.pack("HBBI", code, 0, skip_if_false, value)


def install_filter() -> None:
    column = ["x86_64", "aarch64"].index(platform.machine())
    instructions = [instruction(LOAD_NUMBER, 0)]
    for numbers in OPTIONAL_CALLS.values():
        instructions.append(instruction(JUMP_IF_EQUAL, numbers[column], skip_if_false=1))
        instructions.append(instruction(RETURN, REFUSE))
    instructions.append(instruction(RETURN, ALLOW))

    code = ctypes.create_string_buffer(b"".join(instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0):
        sys.exit(f"installing the seccomp filter failed: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    install_filter()
    # Python ignores these signals, and the command would inherit that.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    os.execvp(sys.argv[1], sys.argv[1:])
