"""Helpers for the benchmarks with many keys or many watchers."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterable

from clusters import Endpoint
from grpc_client import Connection, message, parse, poll_until
from harness import expect

PUTS_PER_TRANSACTION = 125
CONCURRENT_TRANSACTIONS = 8
# The keys in a page of a list, as in Kubernetes.
PAGE = 500


def call_all(connection: Connection, method: str, requests: list[bytes]) -> list[bytes]:
    responses: list[bytes | None] = []
    for request in requests:
        connection.call(method, request, responses.append)
    poll_until(f"{method} is answered", [connection], lambda: len(responses) == len(requests))
    expect(None not in responses, f"{method} failed")
    return [response for response in responses if response]


def fill(endpoint: Endpoint, entries: Iterable[tuple[bytes, bytes]]) -> None:
    puts = (message({2: message({2: message({1: key, 2: value})})}) for key, value in entries)
    transactions = iter(lambda: b"".join(itertools.islice(puts, PUTS_PER_TRANSACTION)), b"")
    with contextlib.closing(Connection(endpoint.port, endpoint.host)) as connection:
        while group := list(itertools.islice(transactions, CONCURRENT_TRANSACTIONS)):
            call_all(connection, "KV/Txn", group)


def timed(name: str, work: Callable[[], object]) -> str:
    began = time.monotonic()
    work()
    return f"{name} {time.monotonic() - began:.2f} s"


def create_watchers(connection: Connection, keys: range) -> None:
    responses: list[bytes | None] = []
    stream = connection.open("Watch/Watch", responses.append)
    for number in keys:
        connection.send(stream, message({1: message({1: b"/watched/%d" % number})}))
    poll_until("the watchers are created", [connection], lambda: len(responses) == len(keys))
    expect(all(response and 4 not in parse(response) for response in responses), "a watcher was refused")
