"""The benchmark's part for a large state: filling, random access, memory, disk and restarts."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from clusters import MAX_GATEWAYS, REPLICAS, Cluster, Endpoint, start_etcd
from harness import ENVIRONMENT, Process, Workspace, call, encode, expect

MIB = 1 << 20
RESTART_TIMEOUT = 900
# The length of the keys that `pbft bench` writes.
KEY_BYTES = 12
# The largest quota that etcd suggests.
ETCD_QUOTA = 8 << 30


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


def pbft(space: Workspace, keys: int, value_size: int) -> Iterator[str]:
    # The quota counts a key twice and 128 bytes more for each entry.
    cluster = Cluster(space, {}, quota=max(2048 * MIB, keys * (2 * KEY_BYTES + value_size + 128) * 11 // 10))

    def wait_until_serving() -> None:
        for number in range(REPLICAS):
            cluster.wait_until_ready(number, RESTART_TIMEOUT)
        cluster.gateways[0].wait_until_serving(RESTART_TIMEOUT)

    # The gateway has the first client's identity.
    homes = [f"--home={space.folder}/net/client-{number}" for number in range(1, MAX_GATEWAYS)]
    system = System(cluster.replicas, space.folder / "net/replica-0/data", homes, cluster.gateways[0], wait_until_serving)
    yield from _load(system, keys, value_size)
    yield f"view changes: {cluster.view()}"
    yield from _restart(system, keys)


def etcd(space: Workspace, keys: int, value_size: int) -> Iterator[str]:
    members = start_etcd(space, 3, f"--quota-backend-bytes={ETCD_QUOTA}")

    def wait_until_serving() -> None:
        for member in members:
            member.wait_until_serving(RESTART_TIMEOUT)

    leader, servers = members[0], [member.process for member in members]
    system = System(servers, space.folder / leader.process.name, [f"--etcd={leader.url}", "--clients=3"], leader, wait_until_serving)
    yield from _load(system, keys, value_size)
    yield from _restart(system, keys)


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
