"""Patroni logs in with a password and fails PostgreSQL over twice, while a monitor tries to write to every server."""

import contextlib
import itertools
import json
import os
import pwd
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg2

from clusters import Endpoint
from harness import ENVIRONMENT, HOST, expect, expect_equal, free_ports, http_get, wait_until
from scenarios import Scenario
from users import PASSWORD, require_password

# Seconds. Patroni accepts no shorter TTL, and needs LOOP_WAIT + 2 * RETRY_TIMEOUT <= TTL.
TTL, LOOP_WAIT, RETRY_TIMEOUT = 20, 2, 6
START_TIMEOUT = 120
PROBE_INTERVAL = 0.05


class Node:
    """A Patroni process, its PostgreSQL server and its own endpoint of the store."""

    def __init__(self, scenario: Scenario, name: str, endpoint: Endpoint, python: Path) -> None:
        self.name, self.endpoint = name, endpoint
        self._port = free_ports()
        self._folder = scenario.space.folder / name
        self._folder.mkdir(mode=0o700)
        config = self._folder / "patroni.yml"
        config.write_text(json.dumps(self._config(scenario)))
        # PostgreSQL refuses to run as root.
        options: dict[str, Any] = {"env": ENVIRONMENT | {"HOME": str(self._folder)}}
        if os.geteuid() == 0:
            user = pwd.getpwnam("postgres")
            options |= {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
            for path in (self._folder, config):
                os.chown(path, user.pw_uid, user.pw_gid)
        self._patroni = scenario.space.spawn(f"patroni-{name}", python, "-m", "patroni", config, **options)

    def _config(self, scenario: Scenario) -> dict[str, Any]:
        database, api = f"{HOST}:{self._port}", f"{HOST}:{self._port + 1}"
        timing = {"ttl": TTL, "loop_wait": LOOP_WAIT, "retry_timeout": RETRY_TIMEOUT}
        login = {"username": "patroni", "password": PASSWORD}
        # Each standby would log twenty refused inserts a second.
        quiet = {"log_min_messages": "log", "log_min_error_statement": "panic"}
        return {
            "scope": "failover",
            "name": self.name,
            "etcd3": {"hosts": f"{HOST}:{self.endpoint.port}", "use_proxies": not scenario.endpoints_are_members} | login,
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": timing | {"postgresql": {"use_pg_rewind": True}}, "initdb": ["data-checksums", "no-sync"]},
            "postgresql": {
                "listen": database,
                "connect_address": database,
                "data_dir": str(self._folder / "data"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": [f"host all all {HOST}/32 trust", f"host replication all {HOST}/32 trust"],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB", "fsync": "off"} | quiet,
                "basebackup": {"checkpoint": "fast"},
            },
        }

    def connect(self) -> Any:
        connection = psycopg2.connect(host=HOST, port=self._port, user="postgres", dbname="postgres", connect_timeout=2)
        connection.autocommit = True
        return connection

    def query(self, statement: str) -> Any:
        """The first value of the result, or None if the statement fails."""
        with contextlib.suppress(psycopg2.Error), contextlib.closing(self.connect()) as connection:
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.fetchone()[0]
        return None

    def is_leader(self) -> bool:
        """Whether Patroni holds the leader's lock and runs a primary."""
        with contextlib.suppress(OSError):
            return http_get(self._port + 1, "/primary")[0] == 200 and self.query("SELECT NOT pg_is_in_recovery()") is True
        return False

    def crash(self) -> None:
        self._patroni.stop()
        # SIGQUIT ends the server without a checkpoint, as a crash does, but frees its shared memory.
        pid_file = self._folder / "data/postmaster.pid"
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int(pid_file.read_text().split()[0]), signal.SIGQUIT)
            wait_until(f"PostgreSQL on {self.name} exits", lambda: not pid_file.exists())


@dataclass(frozen=True, order=True)
class Write:
    """A committed insert, with the times of its request and its answer."""

    sent: float
    answered: float
    node: str


@contextlib.contextmanager
def _monitor(nodes: list[Node]) -> Iterator[list[Write]]:
    """Tries an insert on every server twenty times a second, and collects those that commit."""
    writes: list[Write] = []
    done = threading.Event()

    def probe(node: Node) -> None:
        while not done.wait(PROBE_INTERVAL):
            with contextlib.suppress(psycopg2.Error), contextlib.closing(node.connect()) as connection:
                while not done.wait(PROBE_INTERVAL):
                    sent = time.monotonic()
                    with contextlib.suppress(psycopg2.errors.ReadOnlySqlTransaction):
                        connection.cursor().execute("INSERT INTO writes VALUES (%s)", [node.name])
                        writes.append(Write(sent, time.monotonic(), node.name))

    threads = [threading.Thread(target=probe, args=[node]) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        yield writes
    finally:
        done.set()
        for thread in threads:
            thread.join()


def patroni(scenario: Scenario) -> str:
    # The user postgres may be unable to enter the folder that holds this virtual environment.
    expect(sys.prefix != sys.base_prefix, "run this with the Python of a virtual environment that has Patroni")
    scenario.space.folder.chmod(0o755)
    python = shutil.copytree(sys.prefix, scenario.space.folder / "venv", symlinks=True) / "bin/python"
    endpoints = {name: scenario.add_endpoint() for name in "abc"}
    require_password(scenario.endpoint, "patroni", "/service/")
    with contextlib.ExitStack() as cleanup:
        nodes = []
        for name, endpoint in endpoints.items():
            nodes.append(Node(scenario, name, endpoint, python))
            cleanup.callback(nodes[-1].crash)
        first = _wait_for_leader(nodes)
        expect(first.query("CREATE TABLE writes (node text); SELECT true"), "the first primary refuses writes")
        with _monitor(nodes) as writes:
            leaders = _fail_over_twice(scenario, nodes, first)
    gaps = _gaps_between_primaries(writes, [leader.name for leader in leaders])
    return f"{len(writes)} writes, one primary at a time, none for {gaps[0]:.1f} s and {gaps[1]:.1f} s"


def _fail_over_twice(scenario: Scenario, nodes: list[Node], first: Node) -> list[Node]:
    """Returns the three leaders in order."""
    _wait_for_replication(nodes, first)
    scenario.inject()
    time.sleep(TTL + LOOP_WAIT)
    expect(first.is_leader(), "the leader lost its lock although it kept renewing it")

    # The leader keeps running but cannot reach the store. Only its lease keeps the others from promoting before it demotes.
    first.endpoint.process.send(signal.SIGSTOP)
    scenario.inject(paused=first.endpoint)
    second = _wait_for_leader([node for node in nodes if node is not first])
    first.endpoint.process.send(signal.SIGCONT)
    _wait_for_replication(nodes, second)

    # The leader's machine dies, and the other two race for the lock.
    second.crash()
    scenario.inject()
    survivors = [node for node in nodes if node is not second]
    third = _wait_for_leader(survivors)
    _wait_for_replication(survivors, third)
    for leader in (first, second):
        expect(third.query(f"SELECT count(*) FROM writes WHERE node = '{leader.name}'"), f"the rows of {leader.name} are lost")
    return [first, second, third]


def _wait_for_leader(nodes: list[Node]) -> Node:
    return wait_until("Patroni has a leader", lambda: next(filter(Node.is_leader, nodes), None), START_TIMEOUT)


def _wait_for_replication(nodes: list[Node], leader: Node) -> None:
    """Waits until every node has a row that the leader wrote after this call."""
    rows = f"SELECT count(*) FROM writes WHERE node = '{leader.name}'"
    before = leader.query(rows)
    expect(before is not None, f"the leader {leader.name} does not answer")
    wait_until(f"all follow {leader.name}", lambda: all((node.query(rows) or 0) > before for node in nodes), START_TIMEOUT)


def _gaps_between_primaries(writes: list[Write], leaders: list[str]) -> list[float]:
    """Checks that each leader's last write ended before the next one's first began, and that nobody else took a write."""
    terms = [list(term) for _, term in itertools.groupby(sorted(writes), key=lambda write: write.node)]
    expect_equal("the servers that took writes, in order", [term[0].node for term in terms], leaders)
    gaps = [later[0].sent - earlier[-1].answered for earlier, later in itertools.pairwise(terms)]
    expect(min(gaps) > 0, f"two primaries took writes at the same time: the gaps are {gaps} s")
    return gaps
