"""The dialogue with the replica on standard input and output."""

import io
import json
import os
import signal
import sys
from typing import NoReturn

from ._build import build_digest
from ._calls import Execute, run_calls, with_upgrade
from ._state import Message, Stored

PROTOCOL = 1


def serve(service: str, execute: Execute, *, version: int = 1, upgrade: Execute | None = None) -> NoReturn:
    """Answers the replica that started this process, and exits when the replica does.

    `service` is the name in the cluster's genesis, and `version` is the highest version that `execute` implements.
    `upgrade` is called like `execute` when the cluster switches to another version, and for timers whose names begin with `upgrade/`.
    From now on, standard output goes to standard error, and standard input is empty.
    """
    # A KeyboardInterrupt would become the refusal of whichever call is running, on this replica only.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    replica = Replica()
    stored = Stored(replica.ask)
    hello = {"protocol": PROTOCOL, "service": service, "version": version, "build": build_digest()}
    replica.send({"hello": hello | ({"upgrade": True} if upgrade else {})})
    execute = with_upgrade(execute, upgrade)
    while True:
        message = replica.receive()
        read = "read" in message
        if not read and "execute" not in message:
            sys.exit(f"expected execute or read from the replica, not {list(message)}")
        request = message["read" if read else "execute"]
        replica.send({"done": run_calls(stored, execute, request, read=read)})


class Replica:
    """Takes standard input and output for itself, so that neither the function nor its subprocesses can disturb them."""

    def __init__(self) -> None:
        self.input = os.fdopen(os.dup(0), "rb", buffering=1 << 16)
        self.output = os.fdopen(os.dup(1), "wb")
        self.encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode
        with open(os.devnull, "rb") as empty:
            os.dup2(empty.fileno(), 0)
        os.dup2(2, 1)
        sys.stdout.flush()
        # A logger may have kept this stream. Its lines must reach the log at once, and no character may fail in one locale only.
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(line_buffering=True, errors="backslashreplace")
        sys.stdout = sys.stderr

    def send(self, message: Message) -> None:
        # Some readers take these two characters for the end of a line.
        line = self.encode(message).replace("\u2028", "\\u2028").replace("\u2029", "\\u2029")
        try:
            self.output.write(line.encode() + b"\n")
            self.output.flush()
        except BrokenPipeError:
            leave()

    def receive(self) -> Message:
        line = self.input.readline()
        if not line.endswith(b"\n"):
            leave()
        message: Message = json.loads(line.decode())
        return message

    def ask(self, question: Message) -> Message:
        self.send(question)
        return self.receive()


def leave() -> NoReturn:
    """Exits because the replica has gone. The function could catch an exception and continue."""
    os._exit(0)
