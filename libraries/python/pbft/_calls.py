"""Runs the calls of one `execute` or `read`, and builds its `done`."""

import sys
import traceback
from collections.abc import Callable
from contextlib import suppress

from ._call import Call, Effect, NeedsOrdering
from ._prefetch import Prefetcher
from ._ranges import Ranges
from ._state import Entries, Message, Refused, State, Stored, plain_text

MAX_DONE_BYTES = 8 << 20
MAX_WRITES = 65536
MAX_TRACEBACKS = 64
MAX_TRACEBACK_LENGTH = 8000
UPGRADE_TIMERS = "upgrade/"

# A traceback can differ between machines, so it must not become a result.
FAILED = "the program failed on this call"

Execute = Callable[[State, Call], str]


def with_upgrade(execute: Execute, upgrade: Execute | None) -> Execute:
    """Returns a function that passes the calls of an upgrade to `upgrade`, and all others to `execute`."""
    if upgrade is None:
        return execute
    return lambda state, call: (upgrade if (call.timer or "").startswith(UPGRADE_TIMERS) else execute)(state, call)


def run_calls(stored: Stored, execute: Execute, request: Message, *, read: bool) -> Message:
    """Returns the body of the `done` that answers `request`."""
    if request.get("forget"):
        stored.forget()

    writes: Entries = {}
    own: Entries = {}
    ranges = Ranges(stored.scan, writes)
    state = State(stored, ranges, own)
    calls = request["calls"]

    def dry_run(fields: Message) -> None:
        own.clear()
        execute(state, Call(fields, request, []))

    prefetcher = Prefetcher(stored, calls, dry_run)
    results: list[Message | None] = []
    separate_writes: list[Entries] | None = [] if request.get("separate_writes") else None
    effects: list[Effect] = []
    # The lists of events, timers and errors, unless they are empty.
    lists: dict[str, list[Message]] = {}

    def report(position: int, error: BaseException) -> None:
        # Only a cluster that has migrated logs the errors of a `done`.
        if "accounts" not in request:
            sys.excepthook(type(error), error, error.__traceback__)
        elif len(lists.setdefault("errors", [])) < MAX_TRACEBACKS:
            lists["errors"].append({"call": position, "text": describe(error)})

    size = 0
    count = 0
    for position, fields in enumerate(calls):
        # This happens between calls, so that the function never runs inside itself.
        if position and stored.has_missed:
            prefetcher.fetch_from(position)
        stored.has_missed = False
        own.clear()
        effects.clear()
        call = Call(fields, request, effects)
        kind, text, error = run_call(execute, state, call)
        if error is not None:
            with suppress(Exception):
                report(position, error)
        if read and (own or effects or call._asked_time):
            results.append(None)
        else:
            results.append({kind: text})
            size += utf8_size(text)
            if kind != "ok":
                own.clear()
                effects.clear()
            for name, effect in effects:
                lists.setdefault(name, []).append({"call": position, **effect})
                size += effect_size(effect)
                count += 1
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
    return done | lists


def run_call(execute: Execute, state: State, call: Call) -> tuple[str, str, BaseException | None]:
    """Returns the kind of the result, its text, and the exception of a call that has failed."""
    try:
        try:
            result = execute(state, call)
            if not (type(result) is str and result.isascii()):
                result = plain_text(result)
            return "ok", result, None
        except Refused as refusal:
            return "refused", plain_text(str(refusal)), None
    except Refused as invalid_reason:
        return "refused", str(invalid_reason), None
    except NeedsOrdering:
        # The function may have asked a copy of the call.
        call._asked_time = True
        return "refused", FAILED, None
    except BaseException as error:  # noqa: BLE001 (not even SystemExit may end the program)
        return "refused", FAILED, error


def describe(error: BaseException) -> str:
    """The end of the traceback, without the frame of `run_call`."""
    frames = error.__traceback__.tb_next if error.__traceback__ else None
    text = "".join(traceback.format_exception(type(error), error, frames))
    return text[-MAX_TRACEBACK_LENGTH:].encode(errors="backslashreplace").decode()


def effect_size(effect: Message) -> int:
    texts = [*effect.values(), *(effect.get("timer") or {}).values()]
    return sum(utf8_size(text) for text in texts if isinstance(text, str))


def utf8_size(text: str | None) -> int:
    if text is None:
        return 0
    return len(text) if text.isascii() else len(text.encode())
