#!/usr/bin/env python3
"""Prints each ledger's CPU time for a payment, beside a mock of the replica. It needs Linux and Go."""

import random
import tempfile
import time
from pathlib import Path

from mock_replica import TIME, Replica, encode, go_program, python_program

PAYMENTS = 50_000


def cpu_seconds(pid):
    return sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def measure(command, accounts, calls_per_message):
    """Returns the program's CPU time and the elapsed time, in microseconds for each payment."""
    generator = random.Random(1)
    replica = Replica(command)
    clients = [f"{number:064x}" for number in range(64)]
    replica.state = dict.fromkeys(clients, "1000000")
    operations = [f"pay {generator.randrange(accounts)} 1" for _ in range(PAYMENTS)]
    payments = [{"client": generator.choice(clients), "operation": operation} for operation in operations]
    groups = [payments[start : start + calls_per_message] for start in range(0, PAYMENTS, calls_per_message)]
    lines = [encode({"execute": {"version": 1, "time": TIME, "calls": calls}}) for calls in groups]
    cpu, start = cpu_seconds(replica.process.pid), time.monotonic()
    for line in lines:
        replica.process.stdin.write(line)
        replica.process.stdin.flush()
        replica.answer_until_done()
    seconds = (cpu_seconds(replica.process.pid) - cpu, time.monotonic() - start)
    replica.stop()
    return [1e6 * figure / PAYMENTS for figure in seconds]


with tempfile.TemporaryDirectory() as folder:
    ledgers = {"ledger.py": python_program("examples/ledger/ledger.py")}
    ledgers["ledger.go"] = go_program("examples/ledger", folder)
    for name, command in ledgers.items():
        for accounts, calls in [(1000, 256), (10_000_000, 256), (1000, 1)]:
            cpu, elapsed = measure(command, accounts, calls)
            print(f"{name:12} {accounts:10} accounts, {calls:3} calls a message: {cpu:5.1f} µs of CPU, {elapsed:5.1f} µs elapsed")
