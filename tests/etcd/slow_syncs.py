"""Runs a program whose every fsync and fdatasync takes longer: slow_syncs.py MILLISECONDS PROGRAM [ARGUMENT...]

A seccomp filter hands just these calls to a helper process, which lets each continue after the delay. Unlike a preloaded library, this
works for Go programs. Unlike strace, it stops no thread for signals or other calls. The delays of concurrent syncs overlap.
It needs Linux 5.19.
"""

import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

sys.dont_write_bytecode = True

from call_filter import ALLOW, CALLS, NEW_LISTENER, NOTIFY, NUMBER, WAIT_KILLABLE, answer, install, load, skip

# From linux/seccomp.h.
RECEIVE, SEND = 0xC0502100, 0xC0182101
NOTIFICATION_BYTES = 80
CONTINUE = 1


def delay_syncs(listener: int, program: int, delay: float) -> None:
    """Runs until the process with the descriptor `program` ends."""
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        ready = select.select([listener, program], [], [], timeout)[0]
        if program in ready:
            return
        # A signal may withdraw a call before it is received. It then arrives again.
        with contextlib.suppress(FileNotFoundError):
            if ready:
                call = fcntl.ioctl(listener, RECEIVE, bytes(NOTIFICATION_BYTES))[:8]
                waiting.append((time.monotonic() + delay, call))
            while waiting and waiting[0][0] <= time.monotonic():
                fcntl.ioctl(listener, SEND, waiting.popleft()[1] + struct.pack("qiI", 0, 0, CONTINUE))


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    delay = float(sys.argv[1]) / 1000
    program = os.pidfd_open(os.getpid())
    is_sync = [load(NUMBER), skip(CALLS["fsync"], if_equal=1), skip(CALLS["fdatasync"], otherwise=1)]
    listener = install([*is_sync, answer(NOTIFY), answer(ALLOW)], NEW_LISTENER | WAIT_KILLABLE)
    if os.fork() == 0:
        delay_syncs(listener, program, delay)
    else:
        os.execvp(sys.argv[2], sys.argv[2:])


if __name__ == "__main__":
    main()
