"""Starts a program for which the kernel refuses some system calls, as sandboxes and old kernels do.

Usage: without_calls.py ERROR CALL,CALL... PROGRAM ARGUMENT...
"""

import ctypes
import errno
import os
import platform
import struct
import sys

# The numbers of each call on x86_64 and on aarch64.
NUMBERS = {
    "clone3": (435, 435),
    "close_range": (436, 436),
    "copy_file_range": (326, 285),
    "getrusage": (98, 165),
    "getxattr": (191, 8),
    "linkat": (265, 37),
    "link": (86, 37),
    "pidfd_open": (434, 434),
    "pidfd_send_signal": (424, 424),
    "prctl": (157, 167),
    "recvmsg": (47, 212),
    "renameat2": (316, 276),
    "sendfile": (40, 71),
    "setxattr": (188, 5),
    "splice": (275, 76),
    "statx": (332, 291),
}
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x50000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2

error, calls, *command = sys.argv[1:]
column = ["x86_64", "aarch64"].index(platform.machine())

steps = [(LOAD, 0, 0, 0)]
for call in calls.split(","):
    steps.append((JUMP_IF_EQUAL, 0, 1, NUMBERS[call][column]))
    steps.append((RETURN, 0, 0, FAIL | getattr(errno, error)))
steps.append((RETURN, 0, 0, ALLOW))

code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = ctypes.create_string_buffer(struct.pack("HP", len(steps), ctypes.addressof(code)))
libc = ctypes.CDLL(None)
if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0:
    sys.exit("PR_SET_NO_NEW_PRIVS failed")
if libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0) != 0:
    sys.exit("PR_SET_SECCOMP failed")
os.execv(command[0], command)
