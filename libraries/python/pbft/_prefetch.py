"""Finds the keys that the next calls will read, so that one `get` fetches them all.

A dry run executes a call until it first needs the replica, and discards its result, its writes and its output. The function is
interrupted and not given a guess, because a state that cannot occur could send it into an endless loop.
"""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from ._state import MAX_PREFETCHED_KEY, Interrupted, Message, Refused, Stored, plain_text

# Limits the dry runs for one message, relative to the number of its calls.
DRY_RUNS_PER_CALL = 4
# This many dry runs cost about as much as the round trip that one more key would save.
MAX_FRUITLESS_RUNS = 16


class Prefetcher:
    """Fills the cache for the calls of one message."""

    def __init__(self, stored: Stored, calls: list[Message], dry_run: Callable[[Message], None]) -> None:
        self.stored = stored
        self.calls = calls
        self.dry_run = dry_run
        self.runs_left = DRY_RUNS_PER_CALL * len(calls)

    def fetch_from(self, position: int) -> None:
        """Fetches the first uncached key of each call from `position` on."""
        if not self.runs_left:
            return
        with silence():
            keys = self.missed_keys(self.calls[position : position + self.runs_left])
        if keys:
            self.stored.fetch_many(keys)

    def missed_keys(self, calls: list[Message]) -> list[str]:
        keys: dict[str, None] = {}
        fruitless = 0
        for call in calls:
            self.runs_left -= 1
            key = self.missed_key(call)
            if key is None or key in keys:
                fruitless += 1
                if fruitless == MAX_FRUITLESS_RUNS:
                    break
            else:
                keys[key] = None
                fruitless = 0
        return list(keys)

    def missed_key(self, call: Message) -> str | None:
        self.stored.interrupts = True
        try:
            self.dry_run(call)
        except Interrupted as interruption:
            return usable_key(interruption.args[0])
        except BaseException:  # noqa: BLE001, S110 (the real run reports any failure)
            pass
        finally:
            self.stored.interrupts = False
        return None


def usable_key(key: object) -> str | None:
    if not (isinstance(key, str) and 0 < len(key) <= MAX_PREFETCHED_KEY):
        return None
    try:
        return plain_text(key)
    except Refused:
        return None


@contextmanager
def silence() -> Iterator[None]:
    """Discards output at the descriptors, because a logger keeps its own reference to the stream."""
    flush()
    log = os.dup(2)
    with open(os.devnull, "wb") as nowhere:
        redirect_output(nowhere.fileno())
    try:
        yield
    finally:
        flush()
        redirect_output(log)
        os.close(log)


def redirect_output(descriptor: int) -> None:
    os.dup2(descriptor, 1)
    os.dup2(descriptor, 2)


def flush() -> None:
    for stream in sys.stderr, sys.__stdout__:
        # The function may have closed or replaced the stream.
        with suppress(Exception):
            if stream:
                stream.flush()
