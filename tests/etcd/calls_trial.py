"""The workloads of the benchmark `calls`, and the means with which they time one system."""

import contextlib
import json
import random
import resource
import selectors
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from api_clients import METHODS, GrpcClient, JsonClient, Reply, Request
from clusters import Cluster, Endpoint, start_etcd
from harness import ENVIRONMENT, TIMEOUT, Workspace, expect, expect_equal
from lists import CONCURRENT_TRANSACTIONS, PUTS_PER_TRANSACTION

Client = type[GrpcClient] | type[JsonClient]
# A workload prepares its system and yields. It then yields again after each turn, in which it makes each of its calls once.
Turns = Iterator[None]

# Seconds for one command, such as an import of a million keys.
PATIENCE = 600


@dataclass
class Workload:
    name: str
    run: Callable[["Trial"], Turns]
    # The usual size, and its unit.
    size: int
    unit: str
    # The gRPC methods, pages and commands that it times.
    calls: list[str]
    clients: Sequence[Client] = (GrpcClient,)
    service: str = "kv"

    def calls_of(self, client: Client) -> list[str]:
        """The names with which its rows begin."""
        if client is GrpcClient:
            return self.calls
        return [client.row_name(method) for method in self.calls if METHODS[method].json_paths]


@dataclass
class Sample:
    seconds: float
    # The load generator's processor time, as a share of the time that passed.
    generator_share: float


@dataclass
class System:
    """A running cluster of either system. It serves all trials of one workload, in ascending order of size."""

    space: Workspace
    # The gateway, or etcd's members with the leader first.
    endpoints: list[Endpoint]
    cluster: Cluster | None
    prepared: int = 0


def start_system(space: Workspace, is_ours: bool, service: str = "kv") -> System:
    if not is_ours:
        return System(space, start_etcd(space, 3), None)
    cluster = Cluster(space, {}, service=service)
    return System(space, cluster.gateways, cluster)


def under(prefix: bytes) -> Request:
    return {"key": prefix, "range_end": prefix[:-1] + bytes([prefix[-1] + 1])}


def numbered(prefix: bytes, numbers: Iterable[int]) -> list[bytes]:
    return [b"%s%08d" % (prefix, number) for number in numbers]


def transactions(keys: list[bytes], value_size: int = 100, lease: int = 0) -> list[bytes]:
    """Encodes puts of random values. The keys must have equal lengths, because all puts share one template."""
    if not keys:
        return []
    key_mark, value_mark = b"K" * len(keys[0]), b"V" * value_size
    template = GrpcClient.encode("KV/Txn", {"success": [{"request_put": {"key": key_mark, "value": value_mark, "lease": lease}}]})
    head, _, rest = template.partition(key_mark)
    middle, _, tail = rest.partition(value_mark)
    puts = [b"".join((head, key, middle, random.randbytes(value_size), tail)) for key in keys]
    return [b"".join(puts[first : first + PUTS_PER_TRANSACTION]) for first in range(0, len(puts), PUTS_PER_TRANSACTION)]


class Trial(contextlib.ExitStack):
    """One system's run of a workload at one size. It closes its connections on exit."""

    def __init__(self, system: System, client: Client, size: int, seconds: float) -> None:
        super().__init__()
        self.system = system
        self.size = size
        # The length of a load.
        self.seconds = seconds
        self.is_ours = system.cluster is not None
        self.is_json = client is JsonClient
        self.endpoint = system.endpoints[0]
        self.prefix = b"%s/%09d/" % (b"json" if self.is_json else b"grpc", size)
        self.samples: dict[str, list[Sample]] = {}
        self._client = client
        self.api = self.connect()
        # Prepares and checks, whatever the client of the timed calls is.
        self.grpc = self.enter_context(contextlib.closing(GrpcClient(self.endpoint.port)))

    def connect(self) -> Any:
        return self.enter_context(contextlib.closing(self._client(self.endpoint.port)))

    def missing(self) -> range:
        """The numbers below the size that no earlier trial on this system has prepared."""
        numbers = range(self.system.prepared, self.size)
        self.system.prepared = self.size
        return numbers

    def record(self, row: str, seconds: float, generator_share: float) -> None:
        self.samples.setdefault(row, []).append(Sample(seconds, generator_share))

    @contextlib.contextmanager
    def timing(self, call: str, detail: str = "") -> Iterator[None]:
        name = self.api.row_name(call)
        processor, began = time.process_time(), time.perf_counter()
        yield
        seconds = time.perf_counter() - began
        self.record(f"{name}, {detail}" if detail else name, seconds, (time.process_time() - processor) / seconds)

    def call(self, method: str, request: Request, detail: str = "") -> Reply:
        """Times a unary call."""
        encoded = self.api.encode(method, request)
        with self.timing(method, detail):
            response = self.api.start(method, encoded)()
        return self.api.decode(method, response)

    def ask(self, method: str, request: Request) -> Reply:
        """Makes a call that is not timed."""
        return self.grpc.decode(method, self.grpc.start(method, self.grpc.encode(method, request))())

    def ask_all(self, method: str, requests: Iterable[Request]) -> None:
        self.grpc.pipeline(method, (self.grpc.encode(method, request) for request in requests), 64)

    def write(self, encoded_transactions: list[bytes]) -> None:
        self.grpc.pipeline("KV/Txn", encoded_transactions, CONCURRENT_TRANSACTIONS)

    def fill(self, count: int, lease: int = 0) -> list[bytes]:
        """Writes keys under the trial's prefix, and returns them."""
        keys = numbered(self.prefix, range(count))
        self.write(transactions(keys, lease=lease))
        return keys

    def fill_store(self) -> None:
        """Makes the whole store hold `size` small keys. They have the names that `pbft bench` reads."""
        self.write(transactions(numbered(b"key-", self.missing()), 32))

    def revision(self) -> int:
        return self.ask("KV/Range", {"key": b"revision"}).header.revision

    def value(self, key: bytes) -> bytes | None:
        return next((entry.value for entry in self.ask("KV/Range", {"key": key}).kvs), None)

    def expect_count(self, prefix: bytes, count: int) -> None:
        expect_equal(f"the keys under {prefix!r}", self.ask("KV/Range", under(prefix) | {"count_only": True}).count, count)

    def expect_compacted(self, revision: int) -> None:
        """Checks that the history of the trial's keys begins at the revision."""
        with contextlib.closing(GrpcClient(self.endpoint.port)) as client:
            request = {"create_request": under(self.prefix) | {"start_revision": revision - 1}}
            receive = client.start("Watch/Watch", client.encode("Watch/Watch", request))
            while not (response := client.decode("Watch/Watch", receive())).canceled:
                expect(not response.events, "the compacted history can still be read")
            expect_equal("the compacted revision", response.compact_revision, revision)

    def path(self, name: str) -> Path:
        return self.system.space.folder / f"{self.size}-{name}"

    def pbft(self, *words: object, client: int = 1) -> list[object]:
        """The first client's identity belongs to the gateway."""
        return ["pbft", f"--home={self.system.space.folder}/net/client-{client}", f"--timeout={PATIENCE}s", *words]

    def etcdctl(self, *words: object) -> list[object]:
        return ["etcdctl", f"--endpoints={self.endpoint.url}", f"--command-timeout={PATIENCE}s", *words]

    def tool(self, *words: object) -> list[object]:
        """A command that has the same arguments in pbft and etcdctl."""
        return self.pbft(*words) if self.is_ours else self.etcdctl(*words)

    def command(self, row: str, words: Sequence[object], stdin: bytes = b"", prints: bytes = b"") -> bytes:
        """Times a command from its start to its exit."""
        with self.timing(row):
            output = run(words, stdin)
        expect(prints in output, f"{row}: {prints[:100]!r} is not in the output {output[:300]!r}")
        return output

    def command_until(self, row: str, words: Sequence[object], prints: bytes) -> bytes:
        """Times a command that never ends, from its start until it prints a text. Then interrupts it."""
        output = bytearray()
        with contextlib.ExitStack() as cleanup, self.timing(row):
            child = cleanup.enter_context(subprocess.Popen(_texts(words), env=ENVIRONMENT, stdout=subprocess.PIPE, bufsize=0))
            cleanup.callback(_interrupt, child)
            selector = cleanup.enter_context(selectors.DefaultSelector())
            selector.register(child.stdout, selectors.EVENT_READ)
            searched = 0
            while output.find(prints, searched) < 0:
                searched = max(0, len(output) - len(prints))
                chunk = selector.select(TIMEOUT) and child.stdout.read(1 << 16)
                expect(chunk, f"{row}: {prints!r} is not in the output {bytes(output[-300:])!r}")
                output += chunk
        return bytes(output)

    def load_command(self, options: str, seconds: float) -> list[object]:
        times = [f"--warmup={self.seconds * 250:.0f}ms", f"--duration={seconds * 1000:.0f}ms"]
        return ["pbft", "bench", "-o", "json", f"--etcd={self.endpoint.url}", "--overwrite", *times, *options.split()]

    def load(self, row: str, options: str) -> None:
        """Runs `pbft bench`, and records the mean time of a call. A run in which no call ends is repeated for longer."""
        seconds = self.seconds
        while True:
            processor, began = _children_seconds(), time.perf_counter()
            done = subprocess.run(_texts(self.load_command(options, seconds)), env=ENVIRONMENT, capture_output=True, check=False)
            share = (_children_seconds() - processor) / (time.perf_counter() - began)
            report = json.loads(done.stdout or "{}")
            expect(report.get("errors") == 0, f"pbft bench {options} failed: {done.stdout!r} {done.stderr!r}")
            if report["operations"]:
                break
            seconds *= 4
            expect(seconds < TIMEOUT, f"pbft bench {options} completed no call")
        self.record(row, report["clients"] * report["in_flight"] / report["throughput_ops_per_s"], share)


def run(words: Sequence[object], stdin: bytes = b"") -> bytes:
    """Returns the standard output of a command that must succeed."""
    texts = _texts(words)
    done = subprocess.run(texts, input=stdin, env=ENVIRONMENT, capture_output=True, timeout=PATIENCE, check=False)
    expect(done.returncode == 0, f"`{' '.join(texts)[:300]}` exited with {done.returncode}: {done.stdout[-300:]!r} {done.stderr[-600:]!r}")
    return done.stdout


def _texts(words: Sequence[object]) -> list[str]:
    return [word.decode() if isinstance(word, bytes) else str(word) for word in words]


def _interrupt(child: subprocess.Popen[bytes]) -> None:
    child.send_signal(signal.SIGINT)
    try:
        child.communicate(timeout=TIMEOUT)
    finally:
        child.kill()


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
