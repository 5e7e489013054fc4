"""The workloads of the benchmark `calls` with many calls in flight, many watchers or a large store."""

import contextlib
import itertools
import json
import time
from functools import partial
from statistics import mean

from api_clients import METHODS, GrpcClient, JsonClient
from calls_api import TTL, expect_snapshot
from calls_trial import PATIENCE, Trial, Turns, Workload, numbered, transactions, under
from grpc_client import poll_until
from harness import Process, expect, expect_equal, metric, wait_until
from lists import PAGE, PUTS_PER_TRANSACTION

READERS = 4
WATCHERS_PER_STREAM = 1000


def small_calls(trial: Trial) -> Turns:
    """The size is the number of calls in flight."""
    trial.write(transactions(numbered(b"key-", range(1000))))
    options = f"--clients=4 --in-flight={-(-trial.size // 4)} --keys=1000"
    while True:
        yield
        trial.load("KV/Put, 100 bytes", options)
        trial.load("KV/Range, 100 bytes", f"{options} --reads=100 --fill=false")


def _large_gets(trial: Trial, in_flight: int) -> str:
    """Writes the values, and returns the options of a load that reads them."""
    trial.ask_all("KV/Put", ({"key": key, "value": bytes(trial.size)} for key in numbered(b"key-", range(10))))
    return f"--clients=1 --in-flight={in_flight} --keys=10 --payload={trial.size} --reads=100 --fill=false"


def gets(trial: Trial, in_flight: int) -> Turns:
    options = _large_gets(trial, in_flight)
    while True:
        yield
        trial.load(f"KV/Range, {in_flight} in flight", options)


def beside_readers(trial: Trial) -> Turns:
    """Records the mean, because a median would hide the few transactions that wait long."""
    command = trial.load_command(_large_gets(trial, READERS), PATIENCE)
    put = {"request_put": {"key": trial.prefix, "value": bytes(100)}}
    request = trial.grpc.encode("KV/Txn", {"success": [put, {"request_range": {"key": trial.prefix}}]})
    answered_gets = partial(metric, trial.endpoint.port, "grpc_server_handled_total", 'grpc_method="Range"')
    while True:
        yield
        before = answered_gets()
        readers = trial.system.space.spawn("readers", *command)
        wait_until("the readers are answered", lambda before=before: answered_gets() > before + READERS)
        times, responses = [], []
        processor, end = time.process_time(), time.perf_counter() + trial.seconds
        while (began := time.perf_counter()) < end:
            responses.append(trial.grpc.start("KV/Txn", request)())
            times.append(time.perf_counter() - began)
        trial.record(f"KV/Txn, beside {READERS} readers", mean(times), (time.process_time() - processor) / sum(times))
        expect(readers.is_running(), f"the readers failed: {readers.output()}{readers.log()}")
        readers.stop()
        expect(all(len(trial.grpc.decode("KV/Txn", response).responses) == 2 for response in responses), "a result is missing")


def batched_puts(trial: Trial) -> Turns:
    turn = 0
    while True:
        yield
        turn += 1
        prefix = b"%s%d/" % (trial.prefix, turn)
        requests = transactions(numbered(prefix, range(trial.size)))
        with trial.timing("KV/Txn", f"{PUTS_PER_TRANSACTION} puts each"):
            trial.write(requests)
        trial.expect_count(prefix, trial.size)


def lists(trial: Trial) -> Turns:
    """Reads as Kubernetes does. A put makes the revision of the pages a past one."""
    keys = [b"%s%032d" % (trial.prefix, number) for number in range(trial.size)]
    trial.write(transactions(keys))
    paged = under(trial.prefix) | {"limit": PAGE, "revision": trial.revision()}
    trial.ask("KV/Put", {"key": b"other"})
    lists_of_requests = {"in pages": [paged | {"key": key} for key in keys[::PAGE]], "in one call": [under(trial.prefix)]}
    while True:
        yield
        for detail, requests in lists_of_requests.items():
            encoded = [trial.grpc.encode("KV/Range", request) for request in requests]
            with trial.timing("KV/Range", detail):
                responses = trial.grpc.pipeline("KV/Range", encoded, in_flight=1)
            listed = [entry.key for response in responses for entry in trial.grpc.decode("KV/Range", response).kvs]
            expect(listed == keys, f"the list {detail} has wrong keys")


def scans(trial: Trial) -> Turns:
    trial.fill_store()
    file = trial.path("snapshot.db")
    # `pbft bench` draws the same keys in every run with the same number of keys, and the caches would have them.
    for keys in itertools.count(trial.size, -1):
        yield
        output = trial.command("Maintenance/HashKV, by etcdctl", trial.etcdctl("endpoint", "hashkv", "-w", "json"))
        expect(json.loads(output)[0]["HashKV"]["hash"], "the hash is missing")
        trial.command("Maintenance/Snapshot, by etcdctl", trial.etcdctl("snapshot", "save", file))
        expect_snapshot(trial, file)
        options = f"--clients=4 --in-flight=64 --keys={max(keys, 1)} --payload=32 --reads=100 --fill=false"
        trial.load("KV/Range, random keys", options)


def catch_up(trial: Trial) -> Turns:
    first = trial.revision() + 1
    keys = trial.fill(trial.size - 1)
    # The transactions may be ordered in any way, so a put of its own marks the end.
    keys.append(trial.prefix + b"last")
    last = trial.ask("KV/Put", {"key": keys[-1]}).header.revision
    mark = b'"mod_revision":"%d"' % last if trial.is_json else keys[-1]
    while True:
        yield
        with contextlib.closing(trial.connect()) as client:
            request = client.encode("Watch/Watch", {"create_request": under(trial.prefix) | {"start_revision": first}})
            with trial.timing("Watch/Watch", "catching up"):
                receive = client.start("Watch/Watch", request)
                responses = [receive()]
                while mark not in responses[-1][-1000:]:
                    responses.append(receive())
        seen = [event.kv.key for response in responses for event in client.decode("Watch/Watch", response).events]
        expect(sorted(seen) == keys, "the watcher has wrong events")


def many_watchers(trial: Trial) -> Turns:
    """Each key has a watcher of its own, and one call deletes all keys. The processor time is the gateway's, or that of etcd's members."""
    servers = [endpoint.process for endpoint in trial.system.endpoints]
    while True:
        yield
        keys = trial.fill(trial.size)
        requests = [trial.grpc.encode("Watch/Watch", {"create_request": {"key": key}}) for key in keys]
        responses: list[bytes | None] = []
        with contextlib.closing(trial.connect()) as client:
            connection = client.connection

            def wait_for(count: int, connection=connection, responses=responses) -> None:
                poll_until("every watcher is answered", [connection], lambda: len(responses) >= count, PATIENCE)

            with trial.timing("Watch/Watch", "creating all"):
                for number, request in enumerate(requests):
                    if number % WATCHERS_PER_STREAM == 0:
                        stream = connection.open(METHODS["Watch/Watch"].grpc_path, responses.append)
                    connection.send(stream, request)
                wait_for(trial.size)
            responses.clear()
            before = _processor_seconds(servers)
            with trial.timing("Watch/Watch", "one deletion"):
                trial.ask("KV/DeleteRange", under(trial.prefix))
                wait_for(trial.size)
            trial.record("Watch/Watch, one deletion, processor time", _processor_seconds(servers) - before, 0)
        expect(None not in responses, "a watch stream ended")
        seen = [event.kv.key for response in responses for event in client.decode("Watch/Watch", response).events]
        expect(sorted(seen) == keys, "the watchers have wrong events")


def _processor_seconds(processes: list[Process]) -> float:
    """The clock of a process has a finer resolution than its statistics in /proc. This is Linux's formula for the clock's id."""
    return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)


def lock_queue(trial: Trial) -> Turns:
    """All contenders ask for one lock at once, and each unlocks it as soon as it holds it."""
    name = trial.prefix + b"lock"
    trial.ask_all("Lease/LeaseGrant", ({"TTL": TTL, "ID": number + 1} for number in trial.missing()))
    requests = [trial.grpc.encode("Lock/Lock", {"name": name, "lease": number + 1}) for number in range(trial.size)]
    connection = trial.grpc.connection
    holders: list[bytes | None] = []
    while True:
        yield
        with trial.timing("Lock/Lock", "a queue"):
            for request in requests:
                connection.call(METHODS["Lock/Lock"].grpc_path, request, holders.append)
            for _ in requests:
                poll_until("the next contender holds the lock", [connection], lambda: bool(holders))
                expect_equal("the lock's holders", [bool(holder) for holder in holders], [True])
                trial.ask("Lock/Unlock", {"key": trial.grpc.decode("Lock/Lock", holders.pop()).key})
        trial.expect_count(name, 0)


WORKLOADS = [
    Workload("small-calls", small_calls, 100, "in flight", ["KV/Put", "KV/Range"]),
    Workload("lone-gets", partial(gets, in_flight=1), 100_000, "bytes", ["KV/Range"]),
    Workload("many-gets", partial(gets, in_flight=64), 20_000, "bytes", ["KV/Range"]),
    Workload("beside-readers", beside_readers, 100_000, "bytes", ["KV/Txn"]),
    Workload("batched-puts", batched_puts, 6000, "keys", ["KV/Txn"]),
    Workload("lists", lists, 5000, "keys", ["KV/Range"]),
    Workload("scans", scans, 100_000, "keys", ["Maintenance/HashKV", "Maintenance/Snapshot", "KV/Range"]),
    Workload("catch-up", catch_up, 5000, "events", ["Watch/Watch"], (GrpcClient, JsonClient)),
    Workload("many-watchers", many_watchers, 2000, "watchers", ["Watch/Watch"]),
    Workload("lock-queue", lock_queue, 10, "contenders", ["Lock/Lock"]),
]
