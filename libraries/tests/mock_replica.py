"""Plays the replica's side of docs/reference/program-protocol.md."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
TIME = 1_800_000_000_000_000


def encode(message):
    line = json.dumps(message, ensure_ascii=False, separators=(",", ":"))
    for separator in "\x85\u2028\u2029":
        line = line.replace(separator, f"\\u{ord(separator):04x}")
    return line.encode() + b"\n"


def python_program(path):
    return [sys.executable, str(CHECKOUT / path)]


def go_program(path, folder):
    program = Path(folder) / Path(path).name
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=CHECKOUT / path, check=True)
    return [str(program)]


class Replica:
    def __init__(self, command):
        self.state = {}
        self.questions = []
        # Lowered to give the short answers that the protocol allows.
        self.answer_length = 1024
        self.log = tempfile.TemporaryFile()  # noqa: SIM115 (closed by stop)
        environment = os.environ | {"PYTHONPATH": str(CHECKOUT / "libraries/python")}
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, env=environment)
        self.hello = self.receive()

    def stop(self):
        """Closes the program's input, and returns its exit code."""
        with self.process, self.log:
            self.process.stdin.close()
            return self.process.wait(timeout=10)

    def logged(self):
        self.log.seek(0)
        return self.log.read().decode()

    def send(self, message):
        self.process.stdin.write(encode(message))
        self.process.stdin.flush()

    def receive(self):
        line = self.process.stdout.readline()
        assert line, f"the program has ended: {self.logged()}"
        assert len(line) <= 64 << 20
        assert "\u2028".encode() not in line and "\u2029".encode() not in line
        return json.loads(line.decode())

    def execute(self, *operations, **fields):
        return self.run("execute", operations, {"time": TIME, **fields})

    def read(self, *operations, **fields):
        return self.run("read", operations, fields)

    def run(self, kind, operations, fields):
        calls = [call if isinstance(call, dict) else {"client": "a1", "operation": call} for call in operations]
        self.send({kind: {"version": 1, **fields, "calls": calls}})
        done = self.answer_until_done()
        for key, value in (write for writes in [done.get("writes", {}), *done.get("separate_writes", [])] for write in writes.items()):
            if value is None:
                self.state.pop(key, None)
            else:
                self.state[key] = value
        return done

    def answer_until_done(self):
        self.questions = []
        while "done" not in (message := self.receive()):
            self.questions.append(message)
            self.send(self.answer(message))
        return message["done"]

    def answer(self, question):
        if "get" in question:
            assert 1 <= len(question["get"]) <= 1024
            return {"values": [self.state.get(key) for key in question["get"][: self.answer_length]]}
        bounds = question["range"]
        start, stop = bounds["from"].encode(), bounds.get("to")
        keys = sorted(key.encode() for key in self.state)
        keys = [key.decode() for key in keys if start <= key and (stop is None or key < stop.encode())]
        length = min(bounds["limit"], self.answer_length)
        return {"entries": [[key, self.state[key]] for key in keys[:length]], "more": len(keys) > length}
