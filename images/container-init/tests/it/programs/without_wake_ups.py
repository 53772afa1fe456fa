"""Runs a command under a seccomp filter that refuses signalfd4 and eventfd2."""

import ctypes
import errno
import os
import platform
import struct
import sys

SIGNALFD4, EVENTFD2 = {"x86_64": (289, 290), "aarch64": (74, 19)}[platform.machine()]
LOAD_NUMBER = 0x20
JUMP_IF_EQUAL = 0x15
RETURN = 0x06
# Each instruction has a code, the instructions to skip if a comparison is true and if it is false, and a value.
FILTER = [
    (LOAD_NUMBER, 0, 0, 0),
    (JUMP_IF_EQUAL, 2, 0, SIGNALFD4),
    (JUMP_IF_EQUAL, 1, 0, EVENTFD2),
    (RETURN, 0, 0, 0x7FFF_0000),
    (RETURN, 0, 0, 0x0005_0000 | errno.ENOSYS),
]
PR_SET_SECCOMP = 22
PR_SET_NO_NEW_PRIVS = 38
SECCOMP_MODE_FILTER = 2

code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in FILTER))
program = struct.pack("HP", len(FILTER), ctypes.addressof(code))
libc = ctypes.CDLL(None)
if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0):
    sys.exit("installing the seccomp filter failed")
os.execvp(sys.argv[1], sys.argv[1:])
