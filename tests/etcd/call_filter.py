"""Installs a seccomp filter on this process and its children. The constants are from linux/filter.h, prctl.h and seccomp.h."""

import ctypes
import os
import platform
import struct
import sys

CALLS = {
    "x86_64": {"seccomp": 317, "fsync": 74, "fdatasync": 75, "prctl": 157},
    "aarch64": {"seccomp": 277, "fsync": 82, "fdatasync": 83, "prctl": 167},
}[platform.machine()]
NUMBER, FIRST_ARGUMENT = 0, 16
ALLOW, NOTIFY, FAIL = 0x7FFF0000, 0x7FC00000, 0x50000
NEW_LISTENER, WAIT_KILLABLE = 8, 32
_SET_NO_NEW_PRIVS = 38
_SET_MODE_FILTER = 1


def load(offset: int) -> bytes:
    return struct.pack("HBBI", 0x20, 0, 0, offset)


def skip(value: int, if_equal: int = 0, otherwise: int = 0) -> bytes:
    """Compares the loaded word with `value`, and skips that many instructions."""
    return struct.pack("HBBI", 0x15, if_equal, otherwise, value)


def answer(action: int) -> bytes:
    return struct.pack("HBBI", 0x06, 0, 0, action)


def install(instructions: list[bytes], flags: int = 0) -> int:
    """With NEW_LISTENER, returns the descriptor on which the notifications arrive."""
    code = ctypes.create_string_buffer(b"".join(instructions))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    result = libc.syscall(CALLS["seccomp"], _SET_MODE_FILTER, flags, struct.pack("HP", len(instructions), ctypes.addressof(code)))
    if result < 0:
        sys.exit(f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
    return int(result)
