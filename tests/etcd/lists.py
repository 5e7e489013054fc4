"""The benchmark's part for large ranges, and for many watchers that are created at once."""

import contextlib
import itertools
import os
import time
from collections.abc import Callable, Iterable

from clusters import Endpoint
from grpc_client import Connection, fields_of, message, parse, poll_until
from harness import expect, expect_equal

PUTS_PER_TRANSACTION = 125
CONCURRENT_TRANSACTIONS = 8
PAGE = 500
WATCHERS = 2000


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


def measure(endpoint: Endpoint, keys: int) -> str:
    fill(endpoint, ((b"/items/%040d" % number, os.urandom(100)) for number in range(keys)))
    with contextlib.closing(Connection(endpoint.port, endpoint.host)) as connection:
        return ", ".join([
            timed("paged", lambda: _list(connection, keys, PAGE)),
            timed("unpaged", lambda: _list(connection, keys, 0)),
            timed(f"{WATCHERS} watchers", lambda: create_watchers(connection, range(WATCHERS))),
        ])


def _list(connection: Connection, remaining: int, limit: int) -> None:
    """Reads as Kubernetes does. A put after the first page makes the list's revision a past one."""
    start = b"/items/"
    revision = 0
    while remaining:
        [response] = call_all(connection, "KV/Range", [message({1: start, 2: b"/items0", 3: limit, 4: revision})])
        fields = list(fields_of(response))
        page = dict(fields)
        expect_equal("the count", page[4], remaining)
        remaining -= sum(number == 2 for number, _ in fields)
        start = parse(page[2])[1] + b"\0"
        if not revision:
            revision = parse(page[1])[3]
            call_all(connection, "KV/Put", [message({1: b"/other"})])


def create_watchers(connection: Connection, keys: range) -> None:
    responses: list[bytes | None] = []
    stream = connection.open("Watch/Watch", responses.append)
    for number in keys:
        connection.send(stream, message({1: message({1: b"/watched/%d" % number})}))
    poll_until("the watchers are created", [connection], lambda: len(responses) == len(keys))
    expect(all(response and 4 not in parse(response) for response in responses), "a watcher was refused")
