"""A service whose operations are steps, separated by semicolons. go/scripted.go is the same in Go."""

import copy
import itertools
import logging
import os
import subprocess
import sys
from collections import UserString
from contextlib import suppress

from pbft import Refused, serve

RUNS = itertools.count()
EARLY_INPUT = sys.stdin
EARLY_OUTPUT = sys.stdout


class Odd(str):
    """A string with behaviour of its own, as a member of an enum has."""

    def __str__(self):
        return "odd"

    def __hash__(self):
        return 0

    def __ge__(self, other):
        return False


def execute(state, call):
    if call.operation == "wrong result":
        return 7
    if call.operation == "invalid result":
        return "\ud800"
    return ",".join(run(state, call, step.split(" ")) for step in call.operation.split(";"))


def run(state, call, words):
    match words:
        case ["get", key]:
            return state.get(key, "absent")
        case ["set", key, value]:
            state[key] = value
        case ["delete", key]:
            state.pop(key, None)
        case ["range", start, stop]:
            return " ".join(f"{key}={value}" for key, value in state.range(start, stop or None))
        case ["take"]:
            key, _ = next(state.range("q/", "q0"))
            del state[key]
            return key
        case ["fetch", *keys]:
            state.prefetch(keys)
        case ["grow"]:
            for key, value in state.range():
                state[key + "+"] = value
        case ["fill", count, size]:
            state.update((str(number), "x" * int(size)) for number in range(int(count)))
        case ["call"]:
            return f"{call.client} {call.version}"
        case ["caller"]:
            return "|".join([call.account, call.user or "", call.timer or "", *call.accounts])
        case ["emit", topic, text]:
            call.emit(topic, text)
        case ["schedule", name, time, operation]:
            call.schedule(name, int(time), operation)
        case ["cancel", name]:
            call.cancel(name)
        case ["time"]:
            return str(call.time)
        case ["print"]:
            print("printed" + sys.stdin.read())
        case ["print", "early"]:
            print("printed" + EARLY_INPUT.read(), file=EARLY_OUTPUT)
        case ["print", "descriptor"]:
            os.write(1, b"printed" + os.read(0, 1) + b"\n")
        case ["print", "subprocess"]:
            subprocess.run(["sh", "-c", "cat; echo printed"], check=True)
        case ["typed", *step]:
            return run(state, call, [step[0], *map(Odd, step[1:])])
        case ["format", key]:
            return str(state[key])
        case ["copied", *step]:
            return run(state, copy.copy(call), step)
        case ["wrong", "key"]:
            state.get(UserString("a"))
        case ["refuse"]:
            raise Refused("no")
        case ["fail"]:
            raise ValueError("local detail")
        case ["abort"]:
            sys.exit(3)
        case ["invalid", "key"]:
            state.get("\ud800")
        case ["invalid", "value"]:
            state["key"] = "\ud800"
        case ["invalid", "bound"]:
            state.range("\ud800")
        case ["invalid", "reason"]:
            raise Refused("\ud800")
        case ["swallow", *step]:
            with suppress(BaseException):
                run(state, call, step)
        case ["wrong", "value"]:
            state["key"] = b"bytes"
        case ["recurse", depth]:
            state.get(depth)
            run(state, call, ["recurse", str(int(depth) + 1)])
        case ["deepest", key]:
            return str(deepest_read(state, key))
        case ["log", text]:
            logging.getLogger().warning(text)
        case ["insist", key]:
            while True:
                with suppress(BaseException):
                    return state.get(key, "absent")
        case ["count"]:
            return str(next(RUNS))
    return ""


def deepest_read(state, key, depth=0):
    """The greatest depth of recursion at which the key can be read."""
    try:
        return deepest_read(state, key, depth + 1)
    except RecursionError:
        state.get(key)
        return depth


serve("scripted", execute, version=2, upgrade=lambda state, call: f"upgraded {call.operation}")
