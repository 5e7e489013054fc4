"""Network namespaces that are joined by links with delay and jitter. They carry IP packets, so TCP and QUIC get the same links.

Each site has a TUN device, and a thread passes the packets between them. That needs root, but no netem in the kernel.
"""

import contextlib
import fcntl
import heapq
import itertools
import math
import os
import random
import select
import struct
import threading
import time
from collections.abc import Iterator

from harness import output_of

# Four sites for servers and one for clients. Their distances are between 0.8 and 1.4, and 1.0 on average.
PLACES = [(0.0, 0.0, 0.0), (0.8, 0.0, 0.0), (0.3, 0.95, 0.0), (0.7, 0.7, 0.7), (0.0, -0.1, 0.85)]
# A packet's delay differs from the mean of its link by up to this share. A link keeps its packets in order.
JITTER = 0.1
ADDRESS = "10.77.{id}.1"
# The offset in an IPv4 header of the destination's third byte, which is its site.
SITE_OFFSET = 18
# From linux/if_tun.h.
SET_INTERFACE = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001


def address(site: int) -> str:
    return ADDRESS.format(id=site)


def _name(site: int) -> str:
    return f"pbft{os.getpid()}-{site}"


def at(site: int) -> list[str]:
    """The words that run a command at a site."""
    return ["ip", "netns", "exec", _name(site)]


def _create(site: int, cleanup: contextlib.ExitStack) -> int:
    name = _name(site)
    output_of("ip", "netns", "add", name)
    cleanup.callback(output_of, "ip", "netns", "delete", name)
    device = os.open("/dev/net/tun", os.O_RDWR)
    cleanup.callback(os.close, device)
    fcntl.ioctl(device, SET_INTERFACE, struct.pack("16sH22x", name.encode(), TUN_WITHOUT_HEADER))
    output_of("ip", "link", "set", name, "netns", name)
    output_of(*at(site), "ip", "address", "add", f"{address(site)}/16", "dev", name)
    for link in (name, "lo"):
        output_of(*at(site), "ip", "link", "set", link, "up")
    return device


def _relay(devices: list[int], round_trip: float, stop: threading.Event) -> None:
    queue: list[tuple[float, int, int, bytes]] = []
    last_arrivals = [[0.0] * len(devices) for _ in devices]
    numbers = itertools.count()
    dice = random.Random(1)
    while not stop.is_set():
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else 0.1
        for device in select.select(devices, [], [], timeout)[0]:
            packet = os.read(device, 2048)
            source = devices.index(device)
            target = packet[SITE_OFFSET]
            if packet[0] >> 4 != 4 or target >= len(devices):
                continue
            delay = math.dist(PLACES[source], PLACES[target]) * round_trip / 2 * dice.uniform(1 - JITTER, 1 + JITTER)
            arrival = max(last_arrivals[source][target], time.monotonic() + delay)
            last_arrivals[source][target] = arrival
            heapq.heappush(queue, (arrival, next(numbers), target, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, _, target, packet = heapq.heappop(queue)
            os.write(devices[target], packet)


@contextlib.contextmanager
def linked_sites(round_trip: float) -> Iterator[None]:
    """Creates the sites, with this round trip in seconds at a distance of 1."""
    with contextlib.ExitStack() as cleanup:
        devices = [_create(site, cleanup) for site in range(len(PLACES))]
        stop = threading.Event()
        relay = threading.Thread(target=_relay, args=(devices, round_trip, stop))
        relay.start()
        cleanup.callback(relay.join)
        cleanup.callback(stop.set)
        yield
