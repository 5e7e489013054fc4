"""The parts of the benchmark. Each function measures one system and returns a line of figures."""

import collections
import contextlib
import http.client
import re
import ssl
import subprocess
import time
from collections.abc import Iterator
from functools import partial

from clusters import Endpoint
from grpc_client import Connection, message, parse, poll, poll_until
from harness import (
    ENVIRONMENT, HOST, Failure, call, expect, expect_equal, free_ports, output_of, prefix_range, wait_until, workspace,
)

# Below the limits on concurrent HTTP/2 streams of both servers.
STREAMS_PER_CONNECTION = 100


@contextlib.contextmanager
def _connections(endpoint: Endpoint, count: int) -> Iterator[list[Connection]]:
    with contextlib.ExitStack() as cleanup:
        yield [cleanup.enter_context(contextlib.closing(Connection(endpoint.port))) for _ in range(count)]


def _answer(what: str, response: bytes | None) -> bytes:
    if response is None:
        raise Failure(f"{what} failed")
    return response


def _percentiles(seconds: list[float]) -> str:
    ordered = sorted(seconds)
    return f"p50 {ordered[len(ordered) // 2] * 1e3:.2f} ms, p99 {ordered[len(ordered) * 99 // 100] * 1e3:.2f} ms"


def _count(endpoint: Endpoint, prefix: str) -> int:
    return int(call(endpoint.port, "kv/range", prefix_range(prefix) | {"count_only": True}).get("count", 0))


def check_perf(endpoints: list[Endpoint], load: str) -> str:
    urls = ",".join(endpoint.url for endpoint in endpoints)
    command = ["etcdctl", f"--endpoints={urls}", "--dial-timeout=30s", "--command-timeout=60s", "check", "perf", f"--load={load}"]
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=600, check=False)
    figures = re.findall(r"(?:Throughput|Slowest request|Stddev|ERROR)[^\r\n]*", done.stdout)
    expect(figures, f"check perf exited with {done.returncode}: {done.stdout[-300:]}{done.stderr[-1000:]}")
    expect("Cleanup failed" not in done.stdout, f"check perf could not delete its keys: {done.stdout[-300:]}")
    return "; ".join(figures)


def kube_apiserver(endpoint: Endpoint) -> str:
    with workspace() as space:
        key, certificate, port = space.folder / "kube.key", space.folder / "kube.crt", free_ports()
        output_of("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key)
        output_of("openssl", "req", "-x509", "-key", key, "-out", certificate, "-subj", "/CN=kube", "-addext", f"subjectAltName=IP:{HOST}")
        trust = ssl.create_default_context(cafile=certificate)
        options = f"""--etcd-servers={endpoint.url} --bind-address={HOST} --advertise-address={HOST} --secure-port={port}
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 --authorization-mode=RBAC
            --tls-cert-file=kube.crt --tls-private-key-file=kube.key --service-account-issuer=local
            --service-account-key-file=kube.key --service-account-signing-key-file=kube.key"""

        def is_ready() -> bool:
            with contextlib.closing(http.client.HTTPSConnection(HOST, port, timeout=10, context=trust)) as connection:
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200

        began = time.monotonic()
        space.spawn("kube-apiserver", "kube-apiserver", *options.split())
        wait_until("kube-apiserver is ready", is_ready)
        return f"ready after {time.monotonic() - began:.1f} s"


def watch(endpoint: Endpoint, watchers: int, keys: int, puts: int) -> str:
    """Times single puts of 100 bytes and their events. Each watcher has a stream of its own and watches one of `keys` keys."""
    audience, warmup = watchers // keys, puts // 10
    answers: list[float] = []
    events: list[float] = []
    put_times, first_times, last_times = [], [], []

    def note(what: str, times: list[float], response: bytes | None) -> None:
        times.append(time.perf_counter())
        _answer(what, response)

    with _connections(endpoint, 1 + -(-watchers // STREAMS_PER_CONNECTION)) as connections:
        for watcher in range(watchers):
            connection = connections[1 + watcher // STREAMS_PER_CONNECTION]
            stream = connection.open("Watch/Watch", partial(note, "a watch", events))
            connection.send(stream, message({1: message({1: b"watched/%d" % (watcher % keys)})}))
        poll_until("the watches are created", connections, lambda: len(events) == watchers)
        for number in range(warmup + puts):
            answers.clear()
            events.clear()
            request = message({1: b"watched/%d" % (number % keys), 2: bytes(100)})
            connections[0].call("KV/Put", request, partial(note, "a put", answers))
            sent = time.perf_counter()
            poll_until("a put's events arrive", connections, lambda: bool(answers) and len(events) >= audience)
            expect_equal("the number of events for a put", len(events), audience)
            if number >= warmup:
                put_times.append(answers[0] - sent)
                first_times.append(events[0] - sent)
                last_times.append(events[-1] - sent)
    figures = {"put": put_times, "event": first_times, "event after put": [a - b for a, b in zip(first_times, put_times)]}
    if audience > 1:
        figures["last event"] = last_times
    return "; ".join(f"{name} {_percentiles(times)}" for name, times in figures.items())


class _LeaseHolders:
    """Grants leases with one key each, and renews each one a third of its TTL after its last renewal, as etcd's client does."""

    GRANTS_IN_FLIGHT = 64

    def __init__(self, connections: list[Connection], count: int, ttl: int) -> None:
        self._writer, self._ttl = connections[0], ttl
        self._streams = [(connection, connection.open("Lease/LeaseKeepAlive", self._renewed)) for connection in connections]
        self._ungranted = iter(range(1, count + 1))
        self._due: collections.deque[tuple[float, int]] = collections.deque()
        self._sent: dict[int, float] = {}
        self.attached = 0
        self.renewal_times: list[float] = []
        for _ in range(self.GRANTS_IN_FLIGHT):
            self._grant_next()

    def renew_due(self) -> None:
        while self._due and self._due[0][0] <= time.monotonic():
            lease = self._due.popleft()[1]
            self._sent[lease] = time.monotonic()
            connection, stream = self._streams[lease % len(self._streams)]
            connection.send(stream, message({1: lease}))

    def _grant_next(self) -> None:
        if lease := next(self._ungranted, None):
            self._writer.call("Lease/LeaseGrant", message({1: self._ttl, 2: lease}), partial(self._granted, lease))

    def _granted(self, lease: int, response: bytes | None) -> None:
        _answer("a grant", response)
        self._due.append((time.monotonic() + self._ttl / 3, lease))
        self._writer.call("KV/Put", message({1: b"leased/%d" % lease, 3: lease}), self._attached)

    def _attached(self, response: bytes | None) -> None:
        _answer("a put with a lease", response)
        self.attached += 1
        self._grant_next()

    def _renewed(self, response: bytes | None) -> None:
        fields = parse(_answer("a keep-alive stream", response))
        lease, is_alive = fields[2], 3 in fields
        self.renewal_times.append(time.monotonic() - self._sent.pop(lease))
        if is_alive:
            self._due.append((time.monotonic() + self._ttl / 3, lease))


def leases(endpoint: Endpoint, count: int, ttl: int) -> str:
    """Keeps `count` leases alive for twice their TTL, then lets them all expire."""
    with _connections(endpoint, 10) as connections:
        began = time.monotonic()
        holders = _LeaseHolders(connections, count, ttl)
        while holders.attached < count:
            expect(time.monotonic() < began + 300, f"only {holders.attached} leases were granted in 300 s")
            holders.renew_due()
            poll(connections, 0.01)
        granted = time.monotonic()
        holders.renewal_times.clear()
        while time.monotonic() < granted + 2 * ttl:
            holders.renew_due()
            poll(connections, 0.01)
    abandoned = time.monotonic()
    lost = count - _count(endpoint, "leased/")
    wait_until("the abandoned leases expire", lambda: _count(endpoint, "leased/") == 0, 300)
    expect(holders.renewal_times, "no renewal was answered")
    return (
        f"{lost} lost; granted in {granted - began:.1f} s; {len(holders.renewal_times) / (2 * ttl):.0f} renewals/s, "
        f"{_percentiles(holders.renewal_times)}; all gone {time.monotonic() - abandoned:.1f} s after the renewals stopped"
    )
