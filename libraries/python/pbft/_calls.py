"""Runs the calls of one `execute` or `read`, and builds its `done`."""

import sys
from collections.abc import Callable
from contextlib import suppress

from ._prefetch import Prefetcher
from ._ranges import Ranges
from ._state import Entries, Message, Refused, State, Stored, plain_text

MAX_DONE_BYTES = 8 << 20
MAX_WRITES = 65536

# A traceback can differ between machines, so it must not become a result.
FAILED = "the program failed on this call"


class NeedsOrdering(Exception):
    """A read has asked for the time."""


class Call:
    """One operation of a client.

    `client` is the client's signing key in hexadecimal, and `version` is the version of the service that the cluster runs.
    """

    __slots__ = ("_asked_time", "_time", "client", "operation", "version")

    def __init__(self, client: str, operation: str, version: int, time: int | None) -> None:
        self.client = client
        self.operation = operation
        self.version = version
        self._time = time
        self._asked_time = False

    @property
    def time(self) -> int:
        """The agreed time in microseconds since 1970. A call that uses it cannot be answered as a read."""
        if self._time is None:
            self._asked_time = True
            raise NeedsOrdering
        return self._time


Execute = Callable[[State, Call], str]


def run_calls(stored: Stored, execute: Execute, request: Message, *, read: bool) -> Message:
    """Returns the body of the `done` that answers `request`."""
    if request.get("forget"):
        stored.forget()

    version = request["version"]
    time = request.get("time")
    writes: Entries = {}
    own: Entries = {}
    ranges = Ranges(stored.scan, writes)
    state = State(stored, ranges, own)
    calls = request["calls"]

    def dry_run(fields: Message) -> None:
        own.clear()
        execute(state, Call(fields["client"], fields["operation"], version, time))

    prefetcher = Prefetcher(stored, calls, dry_run)
    results: list[Message | None] = []
    separate_writes: list[Entries] | None = [] if request.get("separate_writes") else None
    size = 0
    count = 0
    for position, fields in enumerate(calls):
        # This happens between calls, so that the function never runs inside itself.
        if position and stored.has_missed:
            prefetcher.fetch_from(position)
        stored.has_missed = False
        own.clear()
        call = Call(fields["client"], fields["operation"], version, time)
        kind, text = run_call(execute, state, call)
        if read and (own or call._asked_time):
            results.append(None)
        else:
            results.append({kind: text})
            size += utf8_size(text)
            if kind != "ok":
                own.clear()
            if ranges.live is not None:
                ranges.follow(own)
            if separate_writes is None:
                for key, value in own.items():
                    size += utf8_size(value) + (-utf8_size(writes[key]) if key in writes else utf8_size(key))
                    writes[key] = value
                count = len(writes)
            else:
                for key, value in own.items():
                    size += utf8_size(key) + utf8_size(value)
                count += len(own)
                writes.update(own)
                separate_writes.append(own.copy())
        if size > MAX_DONE_BYTES or count > MAX_WRITES:
            return {"too_large": True}
    # Even without writes, the separate form tells the replica that a refusal of one call leaves the other results valid.
    done: Message = {"results": results} if separate_writes is None else {"results": results, "separate_writes": separate_writes}
    if writes:
        stored.remember(writes.items())
        if separate_writes is None:
            done["writes"] = writes
    return done


def run_call(execute: Execute, state: State, call: Call) -> tuple[str, str]:
    try:
        try:
            result = execute(state, call)
            if not (type(result) is str and result.isascii()):
                result = plain_text(result)
            return "ok", result
        except Refused as refusal:
            return "refused", plain_text(str(refusal))
    except Refused as invalid_reason:
        return "refused", str(invalid_reason)
    except NeedsOrdering:
        # The function may have asked a copy of the call.
        call._asked_time = True
        return "refused", FAILED
    except BaseException:  # noqa: BLE001 (not even SystemExit may end the program)
        with suppress(Exception):
            sys.excepthook(*sys.exc_info())
        return "refused", FAILED


def utf8_size(text: str | None) -> int:
    if text is None:
        return 0
    return len(text) if text.isascii() else len(text.encode())
