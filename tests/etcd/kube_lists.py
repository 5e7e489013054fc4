"""A kube-apiserver with many objects, beside a writer: a part of the benchmark, and a check."""

import contextlib
import http.client
import json
import os
import random
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from clusters import Endpoint
from grpc_client import fields_of, message, parse
from harness import HOST, expect, expect_equal, free_ports, http_get, wait_until, workspace
from kube_server import Server
from lists import PAGE, fill, timed
from scenarios import Scenario

NAMESPACES = 8
# One object in this many has the label that the selector asks for.
SHARDS = 100
STEP_TIMEOUT = 600
# The start of an object in Kubernetes' protobuf encoding.
MAGIC = b"k8s\0"
ALL = "/api/v1/configmaps"
CHECKED_OBJECTS = 20_000
FOLLOWED_WRITES = 400
WRITES_IN_FLIGHT = 16


def measure(endpoint: Endpoint, objects: int) -> str:
    fill(endpoint, map(_stored_object, range(objects)))
    with workspace() as space, contextlib.ExitStack() as stack:
        server = Server(endpoint.url, free_ports(), str(space.folder), "/registry", 300)
        stack.callback(server.stop)
        stack.enter_context(_repeating(1, lambda: expect_equal("the store's health", http_get(endpoint.port, "/health")[0], 200)))
        # Without the watch cache, every list reaches the store.
        server.start("configmaps", STEP_TIMEOUT)
        with _repeating(0.1, lambda: fill(endpoint, [_stored_object(random.randrange(objects))])):
            with _repeating(1, lambda: expect(server.is_ready(), "a probe of kube-apiserver failed")):
                figures = _lists(server, objects)
            server.stop()
            return ", ".join([*figures, timed("restart until the cache is warm", lambda: _warm_cache(server, objects))])


def list_and_follow(scenario: Scenario) -> str:
    """A server starts during a fault, lists all objects and follows a writer: straight from the store, and then with its cache."""
    fill(scenario.endpoint, map(_stored_object, range(CHECKED_OBJECTS)))
    server = Server(scenario.endpoint.url, free_ports(), str(scenario.space.folder), "/registry", 300)
    scenario.inject()
    try:
        server.start("configmaps", STEP_TIMEOUT)
        _check_server(server, "direct")
        server.stop()
        _warm_cache(server, CHECKED_OBJECTS)
        _check_server(server, "cached")
    finally:
        server.stop()
    return f"listed {CHECKED_OBJECTS} objects and followed {FOLLOWED_WRITES} writes, without the watch cache and with it"


def _check_server(server: Server, namespace: str) -> None:
    for limit in (PAGE, 0):
        expect_equal(f"the objects with limit={limit}", _count(server, f"{ALL}?labelSelector=shard&limit={limit}"), CHECKED_OBJECTS)
    _follow_writer(server, namespace)
    counters = ("etcd_request_errors_total", "apiserver_terminated_watchers_total")
    samples = server.open("GET", "/metrics").read().decode().splitlines()
    # While it starts, the server closes one of its own clients, and counts the reads in flight as errors of service accounts.
    samples = [line for line in samples if 'resource="serviceaccounts"' not in line]
    expect_equal("the server's errors", [line for line in samples if line.startswith(counters) and float(line.split()[-1])], [])


def _follow_writer(server: Server, namespace: str) -> None:
    server.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    start = server.call("GET", path)["metadata"]["resourceVersion"]
    objects = [{"metadata": {"name": f"new-{number}"}, "data": {"v": os.urandom(1024).hex()}} for number in range(FOLLOWED_WRITES)]
    with server.open("GET", f"{path}?watch=1&resourceVersion={start}") as stream, ThreadPoolExecutor(WRITES_IN_FLIGHT) as pool:
        answers = pool.map(lambda body: server.call("POST", path, body), objects)
        lines = [stream.readline() for _ in objects]
        written = sorted(answers, key=lambda answer: int(answer["metadata"]["resourceVersion"]))
    for line, answer in zip(lines, written):
        expect(line, "the watch ended early")
        expect_equal("an event", json.loads(line), {"type": "ADDED", "object": answer})


def _stored_object(number: int) -> tuple[bytes, bytes]:
    """A ConfigMap of 2 KiB as the server stores it. Creating them through its API would take most of the run."""
    name = b"object-%07d" % number
    namespace = b"space-%d" % (number % NAMESPACES)
    metadata = message({1: name, 3: namespace, 5: name, 11: message({1: b"shard", 2: b"%d" % (number % SHARDS)})})
    body = message({1: metadata, 2: message({1: b"value", 2: os.urandom(1024).hex().encode()})})
    return b"/registry/configmaps/%s/%s" % (namespace, name), MAGIC + message({1: message({1: b"v1", 2: b"ConfigMap"}), 2: body})


@contextlib.contextmanager
def _repeating(pause: float, step: Callable[[], object]) -> Iterator[None]:
    """Repeats a step in the background, and raises its failure at the end."""
    done = threading.Event()

    def repeat() -> None:
        while not done.wait(pause):
            step()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        running.result()


def _lists(server: Server, objects: int) -> list[str]:
    def by_namespace() -> None:
        paths = [f"/api/v1/namespaces/space-{number}/configmaps?limit={PAGE}" for number in range(NAMESPACES)]
        with ThreadPoolExecutor(NAMESPACES) as pool:
            expect_equal("the objects of all namespaces", sum(pool.map(lambda path: _count(server, path), paths)), objects)

    def check(query: str, expected: int) -> None:
        expect_equal(f"the objects for {query}", _count(server, f"{ALL}?{query}"), expected)

    # The server has a few ConfigMaps of its own, which lack the label.
    return [
        timed("paged", lambda: check(f"labelSelector=shard&limit={PAGE}", objects)),
        timed("unpaged", lambda: check("labelSelector=shard", objects)),
        timed("selector", lambda: check(f"labelSelector=shard=0&limit={PAGE}", len(range(0, objects, SHARDS)))),
        timed("eight listers", by_namespace),
    ]


def _warm_cache(server: Server, objects: int) -> None:
    server.start("secrets", STEP_TIMEOUT)
    # Only the cache serves this list. The answer is 429 until it is warm.
    path = f"{ALL}?labelSelector=shard=0&resourceVersion=0"
    wait_until("the watch cache is warm", lambda: server.open("GET", path).status != 429, STEP_TIMEOUT)
    expect_equal("the cached objects", _count(server, path), len(range(0, objects, SHARDS)))


def _count(server: Server, path: str) -> int:
    """Lists through all pages."""
    headers = {"Authorization": f"Bearer {server.token}", "Accept": "application/vnd.kubernetes.protobuf"}
    count = 0
    token = b""
    with contextlib.closing(http.client.HTTPSConnection(HOST, server.port, context=server.tls, timeout=STEP_TIMEOUT)) as connection:
        while True:
            connection.request("GET", f"{path}&continue={urllib.parse.quote(token)}", headers=headers)
            response = connection.getresponse()
            body = response.read()
            expect(response.status == 200, f"{path} answered {response.status}: {body[:300]!r}")
            fields = fields_of(parse(body.removeprefix(MAGIC))[2])
            _, metadata = next(fields)
            count += sum(1 for _ in fields)
            token = parse(metadata).get(3, b"")
            if not token:
                return count
