"""A program whose operations are steps, separated by semicolons."""

import time

from pbft import Refused, serve


def execute(state, call):
    return ",".join(filter(None, (run(state, call, step.split(" ")) for step in call.operation.split(";"))))


def run(state, call, words):
    match words:
        case ["add", key]:
            state[key] = str(int(state.get(key, 0)) + 1)
            return state[key]
        case ["get", key]:
            return state.get(key, "absent")
        case ["emit", topic, text]:
            call.emit(topic, text)
        case ["schedule", name, seconds, *operation]:
            call.schedule(name, call.time + int(seconds) * 1_000_000, " ".join(operation))
        case ["caller"]:
            return f"{call.account} {call.user} {'+'.join(call.accounts)}"
        case ["long"]:
            return "x" * 1000
        case ["print", count]:
            for number in range(int(count)):
                print("line", number)
        case ["sleep", milliseconds]:
            time.sleep(int(milliseconds) / 1000)
        case ["edition"]:
            return "first"
        case ["refuse", *reason]:
            raise Refused(" ".join(reason) if call.user else "no user")
        case ["fail"]:
            raise ValueError("a mistake")
        case _:
            raise Refused("unknown operation")
    return ""


def upgrade(state, call):
    state["upgraded"] = call.operation + str(call.version)
    if len(state["upgraded"]) < 3:
        call.schedule(call.timer, call.time, state["upgraded"])
    return ""


serve("steps", execute, version=2, upgrade=upgrade)
