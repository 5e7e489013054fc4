"""The benchmark's parts for a large state: filling, random access, memory, disk, restarts and etcd snapshots."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from clusters import MAX_GATEWAYS, REPLICAS, Cluster, Endpoint, start_etcd
from harness import ENVIRONMENT, Process, Workspace, call, encode, expect, expect_equal, metric, output_of, revision

MIB = 1 << 20
# Seconds for one long step, such as a restart.
STEP_TIMEOUT = 900
# The length of the keys that `pbft bench` writes.
KEY_BYTES = 12
# The largest quota that etcd suggests.
ETCD_QUOTA = 8 << 30
# The bytes that are overwritten each second while a snapshot is saved.
OVERWRITE_RATE = MIB


@dataclass
class System:
    """A running cluster of either system."""

    servers: list[Process]
    # The data directory of the first server.
    data: Path
    # The options with which `pbft bench` reaches the cluster.
    target: list[str]
    endpoint: Endpoint
    wait_until_serving: Callable[[], None]


def _quota(keys: int, value_size: int) -> int:
    """A tenth more than the entries need. The quota counts a key twice and 128 bytes more for each entry."""
    return keys * (2 * KEY_BYTES + value_size + 128) * 11 // 10


def pbft(space: Workspace, keys: int, value_size: int) -> Iterator[str]:
    cluster = Cluster(space, {}, quota=max(2048 * MIB, _quota(keys, value_size)))

    def wait_until_serving() -> None:
        for number in range(REPLICAS):
            cluster.wait_until_ready(number, STEP_TIMEOUT)
        cluster.gateways[0].wait_until_serving(STEP_TIMEOUT)

    # The gateway has the first client's identity.
    homes = [f"--home={space.folder}/net/client-{number}" for number in range(1, MAX_GATEWAYS)]
    system = System(cluster.replicas, space.folder / "net/replica-0/data", homes, cluster.gateways[0], wait_until_serving)
    yield from _load(system, keys, value_size)
    yield f"view changes: {cluster.view_changes()}"
    yield from _restart(system, keys)


def etcd(space: Workspace, keys: int, value_size: int) -> Iterator[str]:
    members = start_etcd(space, 3, f"--quota-backend-bytes={ETCD_QUOTA}")

    def wait_until_serving() -> None:
        for member in members:
            member.wait_until_serving(STEP_TIMEOUT)

    leader, servers = members[0], [member.process for member in members]
    system = System(servers, space.folder / leader.process.name, [f"--etcd={leader.url}", "--clients=3"], leader, wait_until_serving)
    yield from _load(system, keys, value_size)
    yield from _restart(system, keys)


def snapshot(space: Workspace, keys: int, value_size: int) -> Iterator[str]:
    """Saves an etcd snapshot through the gateway, while overwrites make the store compact its history."""
    # A tight quota keeps the history short.
    cluster = Cluster(space, {}, quota=_quota(keys, value_size))
    gateway, file = cluster.gateways[0], space.folder / "snapshot.db"
    bench = ["pbft", "bench", f"--home={cluster.client_home(1)}", f"--keys={keys}", f"--payload={value_size}", "--in-flight=256"]
    expect_equal("the exit code of the filling", space.spawn("fill", *bench, "--fill", "--duration=1s").wait(STEP_TIMEOUT), 0)
    writer = space.spawn("writer", *bench, f"--rate={max(1, OVERWRITE_RATE // value_size)}", f"--duration={STEP_TIMEOUT}s")
    first, began = revision(gateway.port), time.monotonic()
    saver = space.spawn("etcdctl", "etcdctl", f"--endpoints={gateway.url}", "snapshot", "save", file)
    expect(saver.wait(STEP_TIMEOUT) == 0, f"the snapshot failed: {saver.log()}")
    seconds, peak = time.monotonic() - began, gateway.process.memory("VmHWM") / MIB
    writer.stop()
    yield f"saved {file.stat().st_size / MIB:.0f} MiB in {seconds:.0f} s; the gateway's peak resident memory was {peak:.0f} MiB"
    compacted = metric(gateway.port, "etcd_debugging_mvcc_compact_revision")
    status = json.loads(output_of("etcdutl", "snapshot", "status", file, "-w", "json"))
    yield f"it began at revision {first} and holds {status['revision']}; compacted through {compacted:.0f}; view changes: {cluster.view_changes()}"


def _load(system: System, keys: int, value_size: int) -> Iterator[str]:
    def bench(*options: str) -> Any:
        in_flight = max(16, min(1024, MIB // value_size))
        command = ["pbft", "bench", "-o", "json", *system.target, f"--keys={keys}", f"--payload={value_size}", f"--in-flight={in_flight}"]
        done = subprocess.run([*command, *options], env=ENVIRONMENT, capture_output=True, text=True, check=False)
        expect(done.returncode == 0, f"pbft bench exited with {done.returncode}: {done.stdout}{done.stderr}")
        return json.loads(done.stdout)

    gets = bench("--fill", "--reads=100")
    yield f"filled in {gets['fill']['duration_s']:.1f} s: {gets['fill']['keys_per_s']:.0f} keys/s, {gets['fill']['mb_per_s']:.1f} MB/s"
    yield f"random gets: {_figures(gets)}; {_space(system)}"
    yield f"random puts: {_figures(bench('--duration=20s'))}; {_space(system)}"


def _restart(system: System, keys: int) -> Iterator[str]:
    """Kills all servers right after the load, so that their logs are not yet tidied up."""
    for server in system.servers:
        server.stop()
    began = time.monotonic()
    for server in system.servers:
        server.start()
    system.wait_until_serving()
    yield f"all serve {time.monotonic() - began:.1f} s after kill -9 of all; {_space(system)}"
    for number in (0, keys // 2, keys - 1):
        expect(call(system.endpoint.port, "kv/range", {"key": encode(f"key-{number:08}")}).get("kvs"), f"key {number} is missing")


def _figures(report: Any) -> str:
    latency = report["latency_ms"]
    return f"{report['throughput_ops_per_s']:.0f}/s, p50 {latency['p50']:.0f} ms, p99 {latency['p99']:.0f} ms, {report['errors']} errors"


def _space(system: System) -> str:
    anonymous, peak = (max(server.memory(field) for server in system.servers) / MIB for field in ("RssAnon", "VmHWM"))
    # du ignores a file that is removed while it runs.
    disk = subprocess.run(["du", "-sm", system.data], capture_output=True, text=True, check=False).stdout.split()[0]
    return f"anonymous memory {anonymous:.0f} MiB, peak resident {peak:.0f} MiB, disk {disk} MiB"
