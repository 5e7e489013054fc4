"""Local clusters that serve the etcd API: ours, and etcd itself."""

import signal
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import ENVIRONMENT, HOST, TIMEOUT, Process, Workspace, call, free_ports, http_get, metric, output_of, revision, wait_until
from sites import ADDRESS, address, at, inside

REPLICAS = 4
MAX_GATEWAYS = 4
# From this round trip in milliseconds on, the replicas use the profile `wan`.
WIDE_AREA = 20


@dataclass
class Endpoint:
    """A process that serves the etcd API on a loopback port. If it has a site of its own, it also serves at that site's address."""

    process: Process
    port: int
    site: int | None = None

    @property
    def host(self) -> str:
        return HOST if self.site is None else address(self.site)

    @property
    def url(self) -> str:
        return f"http://{self.host}:{self.port}"

    def wait_until_listening(self) -> None:
        with inside(self.site):
            wait_until(f"{self.process.name} listens", lambda: http_get(self.port, "/version"))

    def wait_until_healthy(self) -> None:
        """Unlike a read, this needs no login."""
        wait_until(f"{self.process.name} is healthy", lambda: http_get(self.port, "/health")[0] == 200)

    def wait_until_serving(self, timeout: float = TIMEOUT) -> None:
        with inside(self.site):
            wait_until(f"{self.process.name} serves reads", lambda: revision(self.port), timeout)


class Cluster:
    """Four replicas, each a process of its own, and their gateways. `liars` maps replica ids to Byzantine strategies.

    The replicas run the `programs` in that folder, or else those on the PATH. The words of `wrapper` precede each server's command.
    The gateways run the `gateway_programs`. If the workspace has sites, replica i is at site i.
    """

    def __init__(
        self, space: Workspace, liars: dict[int, str], quota: int | None = None, programs: Path = Path(),
        wrapper: Sequence[str] = (), profile: str = "lan", gateway_programs: Path = Path(), service: str = "kv",
    ) -> None:
        self._wrapper = wrapper
        self._is_store = service == "kv"
        self._gateway = gateway_programs / "pbft-gateway"
        self._space, self._liars, self._port, self._programs = space, liars, free_ports(), programs
        self._net = space.folder / "net"
        self.gateways: list[Endpoint] = []
        options = [f"--replicas={REPLICAS}", f"--clients={MAX_GATEWAYS}", f"--base-port={self._port}", f"--output={self._net}"]
        if not self._is_store:
            options.append(f"--service={service}")
        if space.round_trip is not None:
            options.append(f"--host={ADDRESS}")
            if space.round_trip >= WIDE_AREA:
                profile = "wan"
        output_of(programs / "pbft", "testnet", *options, f"--profile={profile}", *([f"--quota={quota}"] if quota else []))
        self.replicas = [self._start_replica(replica) for replica in range(REPLICAS)]
        for replica in range(REPLICAS):
            self.wait_until_ready(replica)
        self.add_gateway()

    def _site(self, replica: int) -> int | None:
        return None if self._space.round_trip is None else replica

    def _start_replica(self, replica: int) -> Process:
        name = f"replica-{replica}"
        program, *command = ["pbft", "byzantine", "--strategy", self._liars[replica]] if replica in self._liars else ["pbftd", "start"]
        wrapper = [*at(self._site(replica)), *self._wrapper]
        return self._space.spawn(name, *wrapper, self._programs / program, *command, "--home", self._net / name)

    def add_gateway(self) -> Endpoint:
        """Starts a gateway with a client identity of its own."""
        number, port = len(self.gateways), free_ports()
        command = [*self._wrapper, self._gateway, "--home", self.client_home(number), "--listen", f"{HOST}:{port}"]
        environment = ENVIRONMENT | {"PBFT_SECRET_FILE": str(self._net / "gateway.secret")}
        gateway = Endpoint(self._space.spawn(f"gateway-{number}", *command, env=environment), port)
        if self._is_store:
            gateway.wait_until_serving()
        else:
            gateway.wait_until_healthy()
        self.gateways.append(gateway)
        return gateway

    def client_home(self, number: int) -> Path:
        return self._net / f"client-{number}"

    def change_policy(self, *words: object) -> None:
        """Runs `pbft account` as the operator."""
        output_of("pbft", "account", *words, "--home", self._net / "operator", "--timeout=30s")

    def create_account(self, name: str, client: int, *options: str) -> None:
        keys = self._space.folder / f"{name}.toml"
        keys.write_text(output_of("pbft", "key", "show", "--home", self.client_home(client)))
        self.change_policy("create", name, "--key", keys, *options)

    def wait_until_ready(self, replica: int, timeout: float = TIMEOUT) -> None:
        with inside(self._site(replica)):
            wait_until(f"replica {replica} is ready", lambda: http_get(self._port + replica, "/readyz")[0] == 200, timeout)

    def metric(self, replica: int, name: str, label: str = "") -> float:
        with inside(self._site(replica)):
            return metric(self._port + replica, name, label)

    def _common_metric(self, name: str) -> int:
        """The value at most of the correct replicas that are running."""
        correct = [replica for replica in range(REPLICAS) if replica not in self._liars and self.replicas[replica].is_running()]
        return int(statistics.median_high(self.metric(replica, name) for replica in correct))

    def view(self) -> int:
        return self._common_metric("pbft_view")

    def view_changes(self) -> int:
        """The view changes other than rotation."""
        return self._common_metric("pbft_views_entered_total")

    def primary(self) -> int:
        return self.view() % REPLICAS

    def restart(self, replica: int, number: signal.Signals) -> None:
        self.replicas[replica].stop(number)
        self.replicas[replica].start()
        self.wait_until_ready(replica)


def start_etcd(space: Workspace, members: int, *flags: str, wrapper: Sequence[str] = ()) -> list[Endpoint]:
    """Starts an etcd cluster and returns its members, the leader first.

    If the workspace has sites, member i is at site i and member 0 leads. A single member stays beside the clients.
    """
    is_spread = space.round_trip is not None and members > 1
    hosts = {free_ports(): address(member) if is_spread else HOST for member in range(members)}
    peers = ",".join(f"etcd-{port}=http://{host}:{port + 1}" for port, host in hosts.items())
    endpoints = []
    for member, (port, host) in enumerate(hosts.items()):
        site = member if is_spread else None
        name, client, peer = f"etcd-{port}", f"http://{host}:{port}", f"http://{host}:{port + 1}"
        listen = f"{client},http://{HOST}:{port}" if is_spread else client
        options = [f"--name={name}", f"--data-dir={name}", f"--initial-cluster={peers}"]
        options += [f"--listen-client-urls={listen}", f"--advertise-client-urls={client}"]
        options += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        endpoints.append(Endpoint(space.spawn(name, *at(site), *wrapper, "etcd", *options, *flags), port, site))
    for endpoint in endpoints:
        endpoint.wait_until_serving()
    if is_spread:
        first = int(_status(endpoints[0])["header"]["member_id"])
        output_of("etcdctl", "--endpoints", ",".join(endpoint.url for endpoint in endpoints), "move-leader", f"{first:x}")
    return sorted(endpoints, key=_is_follower)


def restore_etcd(space: Workspace, snapshot: Path) -> Endpoint:
    """Starts an etcd of one member from a snapshot."""
    port = free_ports()
    name, client, peer = f"etcd-{port}", f"http://{HOST}:{port}", f"http://{HOST}:{port + 1}"
    member = [f"--name={name}", f"--data-dir={space.folder / name}", f"--initial-cluster={name}={peer}", f"--initial-advertise-peer-urls={peer}"]
    output_of("etcdutl", "snapshot", "restore", snapshot, *member)
    urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]
    endpoint = Endpoint(space.spawn(name, "etcd", *member, *urls), port)
    endpoint.wait_until_healthy()
    return endpoint


def _status(member: Endpoint) -> Any:
    with inside(member.site):
        return call(member.port, "maintenance/status", {})


def _is_follower(member: Endpoint) -> bool:
    status = _status(member)
    return bool(status["leader"] != status["header"]["member_id"])
