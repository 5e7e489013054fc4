"""The rows of the benchmark `distance`. Each function measures one system. `pbft bench` generates the heavy loads."""

import contextlib
import http.client
import json
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import Any

from clusters import Cluster, Endpoint
from grpc_client import Connection, fields_of, message, parse, poll, poll_until
from harness import TIMEOUT, Process, Workspace, expect, expect_equal, output_of, wait_until
from lists import call_all, create_watchers, fill
from sites import CLIENT_SITE

Figures = dict[str, float]
Fields = dict[int, Any]

# Seconds to wait for a system that has fallen behind.
PATIENCE = 120
WARMUP_SECONDS = 2
# The keys that `pbft bench` writes.
LOAD_KEYS: Fields = {1: b"key-", 2: b"key."}
GRANTS_IN_FLIGHT = 500
WATCHERS_PER_STREAM = 5000


class Trial(contextlib.ExitStack):
    """A client of a new cluster. It closes its connections on exit. `cluster` is None for etcd."""

    def __init__(self, space: Workspace, endpoint: Endpoint, seconds: int, cluster: Cluster | None) -> None:
        super().__init__()
        self.space = space
        self.endpoint = endpoint
        self.seconds = seconds
        self.cluster = cluster
        self.connection = self.connect()
        self.put(b"up")

    def connect(self) -> Connection:
        return self.enter_context(contextlib.closing(Connection(self.endpoint.port, self.endpoint.host)))

    def call(self, method: str, request: Fields) -> Fields:
        return parse(b"".join(call_all(self.connection, method, [message(request)])))

    def put(self, key: bytes, value: bytes = b"") -> int:
        """Returns the put's revision."""
        return int(parse(self.call("KV/Put", {1: key, 2: value})[1])[3])

    def start_load(self, options: str) -> Process:
        command = ["pbft", "bench", f"--etcd={self.endpoint.url}", "--overwrite", "--clients=1", "-o", "json"]
        command += [f"--warmup={WARMUP_SECONDS}s", f"--duration={self.seconds}s", *options.split()]
        return self.space.spawn(f"load-{len(self.space.processes)}", *command)


def _report(load: Process) -> Any:
    expect(load.wait(PATIENCE) == 0, f"pbft bench failed: {load.output()}{load.log()}")
    report = json.loads(load.output())
    expect_equal("the errors of pbft bench", report["errors_by_name"], {})
    return report


def _megabytes_per_second(load: Process) -> float:
    report = _report(load)
    return float(report["throughput_ops_per_s"] * report["payload_bytes"] / 1e6)


class _Watcher:
    """Notes when the event of each revision arrives."""

    def __init__(self, connection: Connection, keys: Fields) -> None:
        self.arrivals: dict[int, float] = {}
        self._connection = connection
        self._is_created = False
        connection.send(connection.open("Watch/Watch", self._receive), message({1: message(keys)}))
        poll_until("the watcher is created", [connection], lambda: self._is_created)

    def _receive(self, response: bytes | None) -> None:
        expect(response, "the watch stream ended")
        self._is_created = True
        now = time.monotonic()
        for number, value in fields_of(response):
            expect(number != 4, "the watcher was cancelled")
            if number == 11:
                self.arrivals[parse(parse(value)[2])[3]] = now

    def wait_for(self, revision: int) -> None:
        poll_until("the last event arrives", [self._connection], lambda: revision in self.arrivals, PATIENCE)


def leases(trial: Trial, count: int, ttl: int) -> Figures:
    """Renews as Go's client does: twice a second, it asks for each lease whose last answer is older than a third of the TTL."""
    due: dict[int, float] = {}
    ungranted = iter(range(1, count + 1))
    end = time.monotonic() + TIMEOUT
    granted = 0

    def note_answer(response: bytes | None) -> None:
        expect(response, "a grant or the keep-alive stream failed")
        fields = parse(response)
        if 3 in fields:
            due[fields[2]] = time.monotonic() + ttl / 3
        else:
            due.pop(fields[2], None)

    def note_grant(response: bytes | None) -> None:
        nonlocal end, granted
        note_answer(response)
        granted += 1
        end = time.monotonic() + 2 * ttl
        grant_next()

    def grant_next() -> None:
        if lease := next(ungranted, None):
            trial.connection.call("Lease/LeaseGrant", message({1: ttl, 2: lease}), note_grant)

    for _ in range(GRANTS_IN_FLIGHT):
        grant_next()
    renewals = trial.connect()
    stream = renewals.open("Lease/LeaseKeepAlive", note_answer)
    while (now := time.monotonic()) < end:
        for lease, moment in due.items():
            if moment <= now:
                renewals.send(stream, message({1: lease}))
        pause_end = time.monotonic() + 0.5
        while time.monotonic() < pause_end:
            poll([trial.connection, renewals], 0.01)
    expect_equal("the granted leases", granted, count)
    [response] = call_all(trial.connection, "Lease/LeaseLeases", [b""])
    listed = {parse(value)[1] for number, value in fields_of(response) if number == 2}
    return {"expired": count - len(listed & due.keys())}


def quiet_watch(trial: Trial) -> Figures:
    watcher = _Watcher(trial.connection, {1: b"small"})
    load = trial.start_load("--payload=8000 --rate=125 --keys=10")
    answers = {}
    while load.is_running():
        revision = trial.put(b"small")
        answers[revision] = time.monotonic()
        while time.monotonic() < answers[revision] + 0.1:
            poll([trial.connection], 0.01)
    watcher.wait_for(max(answers))
    expect_equal("the events' revisions", list(watcher.arrivals), list(answers))
    lags = [(watcher.arrivals[revision] - answered) * 1e3 for revision, answered in answers.items()]
    return {"median after the put's answer, ms": median(lags), "worst, ms": max(lags), "written, MB/s": _megabytes_per_second(load)}


def busy_watch(trial: Trial, in_flight: int) -> Figures:
    connection = trial.connect()
    watcher = _Watcher(connection, LOAD_KEYS)
    first = trial.put(b"key-first")
    load = trial.start_load(f"--payload=4KiB --in-flight={in_flight} --keys=1000")
    while load.is_running():
        poll([connection], 0.01)
    last = trial.put(b"key-last")
    answered = time.monotonic()
    watcher.wait_for(last)
    expect(watcher.arrivals.keys() >= set(range(first, last)), "the watcher missed an event")
    return {"behind at the end, s": watcher.arrivals[last] - answered, "written, MB/s": _megabytes_per_second(load)}


def open_watches(trial: Trial, count: int) -> Figures:
    """etcdctl does not report that a watch exists, so each time ends with an event and includes its put."""
    keys = [b"watched/%d" % number for number in range(count)]
    reader, writer = os.pipe()
    trial.callback(os.close, reader)
    trial.callback(os.close, writer)
    os.write(writer, b"".join(b"watch %s\n" % key for key in keys))
    began = time.monotonic()
    client = trial.space.spawn("etcdctl", "etcdctl", f"--endpoints={trial.endpoint.url}", "watch", "-i", stdin=reader)
    while "first" not in client.output():
        expect(client.is_running() and time.monotonic() < began + PATIENCE, f"the last watch got no event: {client.log()}")
        trial.put(keys[-1], b"first")
        time.sleep(0.01)
    figures = {"opened, s": time.monotonic() - began}
    if trial.cluster:
        trial.endpoint.process.stop()
        trial.endpoint.process.start()
        trial.endpoint.wait_until_serving()
        began = time.monotonic()
        fill(trial.endpoint, ((key, b"again") for key in keys))
        wait_until("every watch has its event", lambda: client.output().count("again") == count, PATIENCE)
        figures["after a restart, s"] = time.monotonic() - began
    return figures


def large_list(trial: Trial, is_descending: bool) -> Figures:
    """The first list includes the growth of the connections' windows."""
    keys = [b"items/%04d" % number for number in range(8000)]
    fill(trial.endpoint, ((key, os.urandom(2000)) for key in keys))
    request = message({1: b"items/", 2: b"items0", 5: 2 if is_descending else 0})
    figures = {}
    for name in ("first, s", "second, s"):
        began = time.monotonic()
        [response] = call_all(trial.connection, "KV/Range", [request])
        figures[name] = time.monotonic() - began
        listed = [parse(value)[1] for number, value in fields_of(response) if number == 2]
        expect(listed == sorted(keys, reverse=is_descending), "the list has wrong keys or a wrong order")
    return figures


def large_put(trial: Trial) -> Figures:
    return {"median, ms": _report(trial.start_load("--payload=500000 --in-flight=1 --keys=10"))["latency_ms"]["p50"]}


def bulk_puts(trial: Trial) -> Figures:
    began = time.monotonic()
    figures = {"MB/s": _megabytes_per_second(trial.start_load("--payload=16KiB --in-flight=128 --keys=1000"))}
    for process in trial.space.processes:
        if process.name == "relay":
            figures["cores used by the links"] = process.cpu_seconds() / (time.monotonic() - began)
    return figures


def reseal(trial: Trial, count: int) -> Figures:
    """On etcd, a client lists the keys, writes them again and compacts the history."""
    entries = [(b"items/%06d" % number, os.urandom(100)) for number in range(count)]
    fill(trial.endpoint, entries)
    if not trial.cluster:
        began = time.monotonic()
        trial.call("KV/Range", {1: b"items/", 2: b"items0"})
        fill(trial.endpoint, entries)
        trial.call("KV/Compact", {1: trial.put(b"up"), 2: 1})
        return {"seconds": time.monotonic() - began}
    home = trial.cluster.client_home(1)
    secret = json.loads(output_of("pbft", "secret", "create", "--home", home, "-o", "json"))["secret"]
    trial.cluster.change_policy("seal", "items/", "--secret", secret, "--contact", "alpha")
    began = time.monotonic()
    output = output_of("pbft", "secret", "reseal", "items/", "--home", home)
    expect(f"sealed {count} value(s)" in output, f"not all values were sealed: {output}")
    return {"seconds": time.monotonic() - began}


def gets(trial: Trial, keys: int, pace: str) -> Figures:
    fill(trial.endpoint, ((b"key-%08d" % number, bytes(100)) for number in range(keys)))
    puts = trial.start_load(f"--rate=200 --keys={keys}")
    latency = _report(trial.start_load(f"{pace} --keys={keys} --reads=100 --fill=false"))["latency_ms"]
    return {"median, ms": latency["p50"], "p99, ms": latency["p99"], "puts a second": _report(puts)["throughput_ops_per_s"]}


def idle_watchers(trial: Trial, count: int) -> Figures:
    def time_puts(name: str) -> Figures:
        times = []
        cpu = trial.endpoint.process.cpu_seconds()
        end = time.monotonic() + trial.seconds / 2
        while (began := time.monotonic()) < end:
            trial.put(b"unwatched", bytes(100))
            times.append(time.monotonic() - began)
        cpu = trial.endpoint.process.cpu_seconds() - cpu
        return {f"{name}, median, ms": median(times) * 1e3, f"{name}, the endpoint's CPU, us": cpu / len(times) * 1e6}

    alone = time_puts("alone")
    connection = trial.connect()
    for first in range(0, count, WATCHERS_PER_STREAM):
        create_watchers(connection, range(first, first + WATCHERS_PER_STREAM))
    return alone | time_puts("beside watchers")


def calls(trial: Trial) -> Figures:
    times: dict[str, list[float]] = {}
    web = http.client.HTTPConnection(trial.endpoint.host, trial.endpoint.port, timeout=TIMEOUT)
    trial.callback(web.close)

    def timed(name: str, work: Callable[..., Any], *arguments: object) -> Any:
        began = time.monotonic()
        result = work(*arguments)
        times.setdefault(name, []).append((time.monotonic() - began) * 1e3)
        return result

    def check_health() -> None:
        web.request("GET", "/health")
        expect_equal("the health", json.load(web.getresponse())["health"], "true")

    rounds = range(5 if trial.space.round_trip else 50)
    for number in rounds:
        key = b"key-%d" % number
        timed("put", trial.put, key)
        timed("get", trial.call, "KV/Range", {1: key})
        timed("txn", trial.call, "KV/Txn", {1: message({3: key, 4: 1}), 2: message({2: message({1: key})})})
        lease = timed("lease grant", trial.call, "Lease/LeaseGrant", {1: 600})[2]
        timed("lease renewal", trial.call, "Lease/LeaseKeepAlive", {1: lease})
        timed("lease TTL", trial.call, "Lease/LeaseTimeToLive", {1: lease})
        held = timed("lock", trial.call, "v3lockpb.Lock/Lock", {1: key, 2: lease})[2]
        timed("unlock", trial.call, "v3lockpb.Lock/Unlock", {1: held})
        timed("campaign", trial.call, "v3electionpb.Election/Campaign", {1: key, 2: lease})
        timed("status", trial.call, "Maintenance/Status", {})
        timed("/health", check_health)
        timed("gRPC health", trial.call, "grpc.health.v1.Health/Check", {})
        timed("watch creation", create_watchers, trial.connection, range(1))
    root = {1: b"root", 2: b"password"}
    trial.call("Auth/UserAdd", root)
    trial.call("Auth/RoleAdd", {1: b"root"})
    trial.call("Auth/UserGrantRole", {1: b"root", 2: b"root"})
    trial.call("Auth/AuthEnable", {})
    for _ in rounds:
        timed("login with its hashing", trial.call, "Auth/Authenticate", root)
    unit = "round trips" if trial.space.round_trip else "ms"
    return {f"{name}, {unit}": median(values) / (trial.space.round_trip or 1) for name, values in times.items()}


@dataclass
class Row:
    title: str
    measure: Callable[[Trial], Figures]
    round_trip: float = 60
    client_site: int = CLIENT_SITE


ROWS = {
    "leases": Row("one stream renews 8,000 leases of 10 s", partial(leases, count=8000, ttl=10), client_site=0),
    "more-leases": Row("one stream renews 30,000 leases of 60 s", partial(leases, count=30_000, ttl=60), client_site=0),
    "quiet-watch": Row("events of a small key beside 1 MB/s of unrelated writes", quiet_watch, round_trip=150),
    "busy-watch": Row("a watcher of 128 puts of 4 KiB in flight", partial(busy_watch, in_flight=128)),
    "saturated-watch": Row("a watcher of 2,000 puts of 4 KiB in flight", partial(busy_watch, in_flight=2000), round_trip=150),
    # At another site, etcd's client would spend a round trip on each watch.
    "open-watches": Row("etcdctl opens 300 watches", partial(open_watches, count=300), client_site=0),
    "list": Row("a list of 16 MB", partial(large_list, is_descending=False)),
    "descending": Row("a list of 16 MB in descending order", partial(large_list, is_descending=True)),
    "large-put": Row("a lone put of 500 kB", large_put),
    "bulk-puts": Row("128 puts of 16 KiB in flight", bulk_puts),
    "reseal": Row("pbft secret reseal of 20,000 values", partial(reseal, count=20_000)),
    "gets": Row("300 gets beside 200 puts a second, on 1,000 keys", partial(gets, keys=1000, pace="--rate=300")),
    "hot-gets": Row("a lone get of a key with 200 puts a second", partial(gets, keys=1, pace="--in-flight=1")),
    # A round trip would hide the cost.
    "idle-watchers": Row("a lone put, and one beside 50,000 idle watchers", partial(idle_watchers, count=50_000), round_trip=0),
    "calls": Row("the median time of each call", calls),
}
