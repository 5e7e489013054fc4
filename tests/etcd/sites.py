"""Network namespaces that are joined by links with delay, jitter and loss. They carry IP packets, so TCP and QUIC get the same links.

Each site has a TUN device, and relay.c passes the packets between them. That needs root and cc, but no netem in the kernel.
"""

import contextlib
import ctypes
import fcntl
import math
import os
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import Workspace, output_of, require_programs, workspace

# Four sites for servers and one for clients. Their distances are between 0.8 and 1.4, and 1.0 on average.
PLACES = [(0.0, 0.0, 0.0), (0.8, 0.0, 0.0), (0.3, 0.95, 0.0), (0.7, 0.7, 0.7), (0.0, -0.1, 0.85)]
# A packet's delay differs from the mean of its link by up to this share. A link keeps its packets in order.
JITTER = 0.1
ADDRESS = "10.77.{id}.1"
CLIENT_SITE = 4
# From linux/if_tun.h.
SET_INTERFACE = 0x400454CA
SET_OFFLOAD = 0x400454D0
TUN_WITH_OFFLOAD_HEADER = 0x5001
TCP_AND_UDP_SEGMENTATION = 0x63


@dataclass(frozen=True)
class Links:
    # In milliseconds.
    round_trip: float
    # The percentage of packets that are lost, in each direction.
    loss: float = 0
    # The site of the gateways and all clients.
    client_site: int = CLIENT_SITE
    # Whether the round trip is multiplied by the distances of PLACES.
    is_uneven: bool = False

    def delays(self) -> list[float]:
        """The seconds from each site to each site."""
        distances = [math.dist(source, target) if self.is_uneven else 1 for source in PLACES for target in PLACES]
        return [distance * self.round_trip / 2000 for distance in distances]


def address(site: int) -> str:
    return ADDRESS.format(id=site)


def _name(site: int) -> str:
    return f"pbft{os.getpid()}-{site}"


def at(site: int | None) -> list[str]:
    """The words that run a command at a site, if one is given."""
    return [] if site is None else ["ip", "netns", "exec", _name(site)]


def _enter(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


@contextlib.contextmanager
def inside(site: int | None) -> Iterator[None]:
    """Moves this thread to a site, if one is given. The sockets, threads and processes that it creates there stay there."""
    if site is None:
        yield
        return
    with open("/proc/thread-self/ns/net") as origin, open(f"/var/run/netns/{_name(site)}") as target:
        _enter(target.fileno())
        try:
            yield
        finally:
            _enter(origin.fileno())


def _create(site: int, links: Links, cleanup: contextlib.ExitStack) -> int:
    name = _name(site)
    output_of("ip", "netns", "add", name)
    cleanup.callback(output_of, "ip", "netns", "delete", name)
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    cleanup.callback(os.close, device)
    fcntl.ioctl(device, SET_INTERFACE, struct.pack("16sH22x", name.encode(), TUN_WITH_OFFLOAD_HEADER))
    # Passing a burst of packets as one saves most of the relay's time, but a loss must hit single packets. It needs Linux 6.2.
    if not links.loss:
        with contextlib.suppress(OSError):
            fcntl.ioctl(device, SET_OFFLOAD, TCP_AND_UDP_SEGMENTATION)
    # The default queue would drop packets while the relay waits for a core.
    output_of("ip", "link", "set", name, "txqueuelen", 20_000, "netns", name)
    output_of(*at(site), "ip", "address", "add", f"{address(site)}/16", "dev", name)
    for link in (name, "lo"):
        output_of(*at(site), "ip", "link", "set", link, "up")
    return device


@contextlib.contextmanager
def linked_workspace(links: Links | None) -> Iterator[Workspace]:
    """A workspace whose clusters have a site for each server. The caller runs at the clients' site. None means one machine."""
    with contextlib.ExitStack() as cleanup:
        space = cleanup.enter_context(workspace())
        if links:
            require_programs("ip", "cc")
            relay = space.folder / "relay"
            output_of("cc", "-O2", "-Wall", "-Werror", f"-DSITES={len(PLACES)}", "-o", relay, Path(__file__).with_name("relay.c"))
            devices = [_create(site, links, cleanup) for site in range(len(PLACES))]
            # A real link does not slow down when the servers are busy.
            command = ["nice", "-n", -15, relay, JITTER, links.loss / 100, *devices, *links.delays()]
            space.spawn("relay", *command, stdin=subprocess.PIPE, pass_fds=devices)
            space.round_trip = links.round_trip
            cleanup.enter_context(inside(links.client_site))
        yield space
