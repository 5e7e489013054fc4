"""Runs the scripts etcd-diff and kube-smoke, and injects a scenario's faults while they run."""

import base64
import contextlib
import itertools
import json
import re
import signal
import sys
import time
from pathlib import Path

from clusters import start_etcd
from harness import (
    ENVIRONMENT, TIMEOUT, Failure, Process, attempt, call, encode, expect, expect_equal, free_ports, post, prefix_range, revision,
    wait_until,
)
from scenarios import Healthy, Scenario

ETCD_DIFF = Path(__file__).resolve().with_name("etcd-diff")
KUBE_SMOKE = ETCD_DIFF.with_name("kube-smoke")
SEED_TIMEOUT = 600
# Between sites, each operation of etcd-diff takes some round trips. A seed has as many operations as round trips fit in this time.
SEED_MILLISECONDS = 12_000
# etcd starts a watcher before it records the watcher's options. On a busy machine, the first events can then lack their prev_kv.
REFERENCE_RACE = re.compile(r"\(watch\) differs at answer\[\d+\]\.prev_kv: A None")


def etcd_diff(scenario: Scenario, seeds: range) -> str:
    """Compares the answers to seeded operations with those of a real etcd. Each seed has one fault."""
    reference = start_etcd(scenario.space, 1, "--unsafe-no-fsync")[0]
    command: list[object] = [sys.executable, ETCD_DIFF, reference.url, scenario.endpoint.url]
    if round_trip := scenario.space.round_trip:
        command.append(f"--operations={SEED_MILLISECONDS / round_trip:.0f}")
    operations = 0
    for seed in seeds:
        diff = _run_seed(scenario, [*command, f"--seed={seed}"], seed)
        # A fault of the gateway would show again.
        if REFERENCE_RACE.search(diff.output()):
            print(f"  repeating seed {seed}: etcd itself omitted a prev_kv", flush=True)
            diff.start()
        operations += int(_verdict(diff, SEED_TIMEOUT).split()[0])
    return f"seeds {seeds[0]} to {seeds[-1]}, {operations} operations alike"


def _run_seed(scenario: Scenario, command: list[object], seed: int) -> Process:
    # etcd-diff cannot reconnect.
    if scenario.disconnects:
        scenario.inject()
    start = revision(scenario.endpoint.port)
    diff = scenario.space.spawn(f"etcd-diff-{seed}", *command)
    if not scenario.disconnects:
        wait_until("etcd-diff writes", lambda: not diff.is_running() or revision(scenario.endpoint.port) >= start + 20)
        scenario.inject()
    diff.wait(SEED_TIMEOUT)
    return diff


def _patience(scenario: Scenario) -> int:
    """The factor for kube-smoke's times. Most of its requests wait for the one before, so it grows with the round trip."""
    return 1 + round((scenario.space.round_trip or 0) / 40)


def _kube_environment(scenario: Scenario) -> dict[str, str]:
    return ENVIRONMENT | {"KUBE_PATIENCE": str(_patience(scenario))}


def kube_smoke(scenario: Scenario) -> str:
    """Runs a kube-apiserver, with one fault before its lists and watches and one while an event's lease runs out."""
    start = revision(scenario.endpoint.port)
    environment = _kube_environment(scenario) | {"KUBE_LOG": str(scenario.space.folder / "kube-apiserver.log")}
    smoke = scenario.space.spawn("kube-smoke", sys.executable, KUBE_SMOKE, scenario.endpoint.url, free_ports(), env=environment)
    try:
        # No write follows these two at once. A write in flight when the gateway dies has an unknown outcome, with etcd too.
        for key in ("/namespaces/smoke", "/events/smoke/brief") if scenario.stalls else ():
            start = _wait_for_key(scenario, smoke, key, start)
            scenario.inject()
        return _verdict(smoke, TIMEOUT * _patience(scenario)).removeprefix("kube-apiserver: ")
    finally:
        # SIGKILL would leave its kube-apiserver running.
        smoke.stop(signal.SIGTERM)


def kube_accounts(scenario: Scenario) -> str:
    """Runs the kube-apiservers of two accounts at once, while each account's gateway tries to reach the other's keys."""
    if not isinstance(scenario, Healthy):
        return "skipped: etcd has no accounts"
    gateways = {"alpha": scenario.endpoint, "beta": scenario.add_endpoint()}
    scenario.inject()
    for client, name in enumerate(gateways):
        scenario.cluster.create_account(name, client, f"--read-write=/{name}/")
    with contextlib.ExitStack() as cleanup:
        smokes: list[Process] = []
        for name, gateway in gateways.items():
            environment = _kube_environment(scenario) | {"KUBE_ACCOUNT_PREFIX": f"/{name}", "KUBE_LOG": str(scenario.space.folder / f"{name}.log")}
            smokes.append(scenario.space.spawn(f"kube-{name}", sys.executable, KUBE_SMOKE, gateway.url, free_ports(), env=environment))
            cleanup.callback(smokes[-1].stop, signal.SIGTERM)
        for owner, intruder in itertools.permutations(gateways):
            key = {"key": encode(f"/{owner}/namespaces/smoke")}
            wait_until(f"{owner} has a namespace", lambda: call(gateways[owner].port, "kv/range", key).get("count"))
            _expect_denied(gateways[intruder].port, key)
        return "; ".join(_verdict(smoke, TIMEOUT * _patience(scenario)).removeprefix("kube-apiserver: ") for smoke in smokes)


def _expect_denied(port: int, key: dict[str, str]) -> None:
    for path, request in {"range": key, "put": key, "deleterange": prefix_range("/"), "compaction": {"revision": "2"}}.items():
        expect_equal(f"the status of another account's {path}", attempt(port, f"kv/{path}", request)[0], 403)
    reason = attempt(port, "watch", {"create_request": key})[1]["result"].get("cancel_reason", "")
    expect(reason.endswith("permission denied"), f"another account's watch was not denied: {reason!r}")


def _verdict(process: Process, timeout: float) -> str:
    code = process.wait(timeout)
    expect(code == 0, f"{process.name} exited with {code}:\n{process.output()}{process.log()}")
    return process.output().splitlines()[-1]


def _wait_for_key(scenario: Scenario, smoke: Process, suffix: str, after: int) -> int:
    """Returns the store's revision once kube-smoke has written a key with this suffix."""
    port, deadline = scenario.endpoint.port, time.monotonic() + TIMEOUT * _patience(scenario)
    request = prefix_range("/smoke-") | {"start_revision": after + 1}
    with post(port, "watch", {"create_request": request}) as stream:
        while time.monotonic() < deadline:
            try:
                events = json.loads(stream.readline()).get("result", {}).get("events", [])
            except (TimeoutError, ValueError):
                break
            if any(base64.b64decode(event["kv"]["key"]).endswith(suffix.encode()) for event in events):
                # This read is ordered after the write, so the writer has had its answer too.
                return revision(port)
            # kube-smoke deletes all its keys when it ends.
            if sum(event.get("type") == "DELETE" for event in events) > 1:
                break
    _verdict(smoke, TIMEOUT * _patience(scenario))
    raise Failure(f"no event for {suffix} arrived")
