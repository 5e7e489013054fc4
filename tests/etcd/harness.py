"""Child processes, ports, waiting and etcd's JSON API, for the checks and the benchmark in this folder."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

HOST = "127.0.0.1"
# Seconds to wait for anything that has no limit of its own.
TIMEOUT = 60.0
NETWORK_ERRORS = (OSError, http.client.HTTPException)
# Children inherit no proxy and no PBFT_, ETCD_ or PG setting, so they reach only the servers that are named to them.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}

# Blocks of ports below Linux's ephemeral range. The random order keeps concurrent runs apart.
_BLOCK = 4
_blocks = itertools.cycle(random.sample(range(25000, 27000, _BLOCK), 2000 // _BLOCK))


class Failure(Exception):
    """A check did not hold."""


def expect(holds: object, message: str) -> None:
    if not holds:
        raise Failure(message)


def expect_equal(what: str, found: object, expected: object) -> None:
    expect(found == expected, f"{what}: expected {expected!r}, found {found!r}")


def wait_until(what: str, probe: Callable[[], T | None], timeout: float = TIMEOUT) -> T:
    """Returns the first true result of `probe`. A network error counts as false."""
    deadline = time.monotonic() + timeout
    while True:
        with contextlib.suppress(*NETWORK_ERRORS):
            if result := probe():
                return result
        expect(time.monotonic() < deadline, f"timed out after {timeout:g} s waiting until {what}")
        time.sleep(0.1)


def free_ports() -> int:
    """Returns the first of four consecutive ports that are free for both TCP and UDP."""
    for first in itertools.islice(_blocks, 100):
        with contextlib.suppress(OSError):
            for port, kind in itertools.product(range(first, first + _BLOCK), (socket.SOCK_STREAM, socket.SOCK_DGRAM)):
                with socket.socket(type=kind) as probe:
                    probe.bind((HOST, port))
            return first
    raise Failure("no free ports between 25000 and 27000")


def require_programs(*names: str) -> None:
    if missing := [name for name in names if not shutil.which(name)]:
        sys.exit(f"not on the PATH: {', '.join(missing)}; .ci/parts/etcd installs them")


def exit_on_signals() -> None:
    """Makes SIGTERM and SIGHUP unwind the stack as Ctrl-C does, which stops the children."""
    # A shell starts a background job with SIGINT ignored. The children would inherit that, and the checks interrupt some of them.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))


def output_of(*command: object, stdin: str = "", code: int = 0) -> str:
    """Runs a command to its end and checks its exit code. Returns standard output followed by standard error."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    expect(done.returncode == code, f"`{' '.join(words)}` exited with {done.returncode}, not {code}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


class Process:
    """A background process that can be started again. Its output goes to NAME.out and its errors to NAME.log."""

    def __init__(self, path: Path, command: Sequence[object], options: dict[str, Any]) -> None:
        self.name = path.name
        self._out, self._log = Path(f"{path}.out"), Path(f"{path}.log")
        self._command = [str(word) for word in command]
        self._options: dict[str, Any] = {"env": ENVIRONMENT, "cwd": path.parent, "stdin": subprocess.DEVNULL} | options
        self.start()

    def start(self) -> None:
        with self._out.open("a") as out, self._log.open("a") as log:
            self._child = subprocess.Popen(self._command, stdout=out, stderr=log, **self._options)

    @property
    def pid(self) -> int:
        return self._child.pid

    def is_running(self) -> bool:
        return self._child.poll() is None

    def send(self, number: signal.Signals) -> None:
        self._child.send_signal(number)

    def wait(self, timeout: float = TIMEOUT) -> int:
        return self._child.wait(timeout)

    def stop(self, number: signal.Signals = signal.SIGKILL) -> int:
        self.send(number)
        return self.wait()

    def output(self) -> str:
        return self._out.read_text(errors="replace")

    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def cpu_seconds(self) -> float:
        user, system = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def memory(self, field: str) -> int:
        """A size from /proc/PID/status, in bytes: VmRSS is the resident memory and VmHWM its peak."""
        lines = Path(f"/proc/{self._child.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) * 1024 for line in lines if line.startswith(f"{field}:"))


class Workspace:
    """A temporary folder and the processes that run in it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        # The milliseconds of a round trip between its sites, if it has any: see sites.py.
        self.round_trip: float | None = None
        self.processes: list[Process] = []

    def spawn(self, name: str, *command: object, **options: Any) -> Process:
        self.processes.append(Process(self.folder / name, command, options))
        return self.processes[-1]


@contextlib.contextmanager
def workspace() -> Iterator[Workspace]:
    """Kills the workspace's processes on exit. The folder is removed unless an error needs its logs."""
    space = Workspace(Path(tempfile.mkdtemp(prefix="pbft-etcd-")))
    keep = False
    try:
        yield space
    except Exception:
        keep = True
        print(f"  logs are in {space.folder}", flush=True)
        raise
    finally:
        for process in reversed(space.processes):
            process.stop()
        if not keep:
            shutil.rmtree(space.folder)


def http_get(port: int, path: str) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=10)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def metric(port: int, name: str, label: str = "") -> float:
    """The sum of a Prometheus metric's samples that contain `label`."""
    status, text = http_get(port, "/metrics")
    if status != 200:
        raise http.client.HTTPException(f"/metrics on port {port} answered {status}")
    samples = (line for line in text.splitlines() if line.startswith((f"{name} ", f"{name}{{")) and label in line)
    return sum(float(line.split()[-1]) for line in samples)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def prefix_range(prefix: str) -> dict[str, str]:
    return {"key": encode(prefix), "range_end": encode(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


@contextlib.contextmanager
def post(port: int, path: str, request: dict[str, Any]) -> Iterator[http.client.HTTPResponse]:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=TIMEOUT)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(request), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status != 200:
            raise http.client.HTTPException(f"/v3/{path} answered {response.status}: {response.read()!r}")
        yield response


def call(port: int, path: str, request: dict[str, Any]) -> Any:
    with post(port, path, request) as response:
        return json.load(response)


def attempt(port: int, path: str, request: dict[str, Any], token: str = "") -> tuple[int, Any]:
    """The HTTP status and the first message of a call that may be refused."""
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=TIMEOUT)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(request), {"Authorization": token} if token else {})
        response = connection.getresponse()
        return response.status, json.loads(response.readline())


def revision(port: int) -> int:
    """The store's current revision, from a linearizable read."""
    return int(call(port, "kv/range", {"key": encode("revision")})["header"]["revision"])
