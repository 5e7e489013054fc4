"""The faults under which each client runs. A client calls `inject` at the moments when it has the most to lose."""

import signal
from abc import ABC, abstractmethod

from clusters import REPLICAS, Cluster, Endpoint, start_etcd
from harness import HOST, Workspace, expect, free_ports, wait_until


class Scenario(ABC):
    # Whether a fault stalls requests for a while.
    stalls = False
    # Whether a fault breaks the clients' connections, so that a request in flight has an unknown outcome.
    disconnects = False
    # Whether an endpoint lists itself as a member, rather than the server behind it.
    endpoints_are_members = True

    space: Workspace
    endpoint: Endpoint

    @abstractmethod
    def add_endpoint(self) -> Endpoint:
        """Starts another endpoint of the same store."""

    @abstractmethod
    def inject(self, paused: Endpoint | None = None) -> None:
        """Causes the scenario's fault once more. It leaves the `paused` endpoint alone."""

    @abstractmethod
    def verify(self) -> str:
        """Checks that the faults took effect and that nothing else crashed, and describes them."""


class Healthy(Scenario):
    def __init__(self, space: Workspace, liars: dict[int, str] | None = None) -> None:
        self.space, self.cluster = space, Cluster(space, liars or {})
        self.endpoint = self.cluster.gateways[0]
        self.faults = 0
        self.killed: int | None = None

    def add_endpoint(self) -> Endpoint:
        return self.cluster.add_gateway()

    def inject(self, paused: Endpoint | None = None) -> None:
        pass

    def verify(self) -> str:
        replicas = [process for replica, process in enumerate(self.cluster.replicas) if replica != self.killed]
        for process in replicas + [gateway.process for gateway in self.cluster.gateways]:
            expect(process.is_running(), f"{process.name} exited by itself")
            expect("panicked" not in process.log(), f"{process.name} panicked")
        return f"faults injected: {self.faults}, final view: {self.cluster.view()}"


class EquivocatingPrimary(Healthy):
    """Each fault restarts the primaries before the liar's next turn. Once it is proven faulty, the others skip that turn."""

    stalls = True
    LIAR = 1

    def __init__(self, space: Workspace) -> None:
        super().__init__(space, {self.LIAR: "equivocate"})

    def inject(self, paused: Endpoint | None = None) -> None:
        view = self.cluster.view()
        target = view + (self.LIAR - view) % REPLICAS
        while (view := self.cluster.view()) < target:
            self.cluster.restart(view % REPLICAS, signal.SIGTERM)
        self.faults += 1

    def verify(self) -> str:
        wait_until("there is evidence against the liar", lambda: self.cluster.metric(2, "pbft_evidence", f'accused="{self.LIAR}"'))
        return super().verify()


class WrongReplier(Healthy):
    """Replica 0 sends false replies and false events throughout."""

    def __init__(self, space: Workspace) -> None:
        super().__init__(space, {0: "wrong-replier"})

    def verify(self) -> str:
        super().verify()
        replies = self.cluster.metric(0, "pbft_replies_sent_total")
        expect(replies, "the liar sent no reply")
        return f"replies from the liar: {replies:.0f}"


class KilledPrimary(Healthy):
    """The primary gets SIGKILL, and stays down until the next fault."""

    stalls = True

    def inject(self, paused: Endpoint | None = None) -> None:
        if self.killed is not None:
            self.cluster.restart(self.killed, signal.SIGKILL)
        view = self.cluster.view()
        self.killed = view % REPLICAS
        self.cluster.replicas[self.killed].stop()
        self.faults += 1

    def verify(self) -> str:
        expect(self.faults, "the client injected no fault")
        wait_until("the killed primary is replaced", lambda: self.cluster.primary() != self.killed)
        return super().verify()


class KilledGateway(Healthy):
    """Every gateway gets SIGKILL and is started again."""

    stalls = disconnects = True

    def inject(self, paused: Endpoint | None = None) -> None:
        _kill_and_restart([gateway for gateway in self.cluster.gateways if gateway is not paused])
        self.faults += 1

    def verify(self) -> str:
        expect(self.faults, "the client injected no fault")
        return super().verify()


class RealEtcd(Scenario):
    """A healthy etcd in place of our cluster, to show that the clients' expectations are etcd's behaviour."""

    endpoints_are_members = False

    def __init__(self, space: Workspace) -> None:
        self.space, self.endpoint = space, start_etcd(space, 1)[0]

    def add_endpoint(self) -> Endpoint:
        port = free_ports()
        command = ["etcd", "gateway", "start", f"--endpoints={HOST}:{self.endpoint.port}", f"--listen-addr={HOST}:{port}"]
        proxy = Endpoint(self.space.spawn(f"proxy-{port}", *command), port)
        proxy.wait_until_serving()
        return proxy

    def inject(self, paused: Endpoint | None = None) -> None:
        pass

    def verify(self) -> str:
        return "no faults"


def _kill_and_restart(gateways: list[Endpoint]) -> None:
    for gateway in gateways:
        gateway.process.stop()
        gateway.process.start()
    for gateway in gateways:
        gateway.wait_until_listening()
