"""The benchmark's part for a kube-apiserver with many objects, beside a writer and a health probe."""

import contextlib
import http.client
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

NAMESPACES = 8
# One object in this many has the label that the selector asks for.
SHARDS = 100
STEP_TIMEOUT = 600
# The start of an object in Kubernetes' protobuf encoding.
MAGIC = b"k8s\0"
ALL = "/api/v1/configmaps"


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
