"""Moves keys and a Kubernetes from etcd to the cluster with `pbft import`, and back with `etcdctl snapshot save`."""

import contextlib
import itertools
import json
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clusters import Endpoint, restore_etcd, start_etcd
from harness import HOST, Failure, Workspace, attempt, call, encode, expect, expect_equal, free_ports, output_of, revision, wait_until
from kube_server import Failed, Server
from scenarios import Healthy

KEYS, TRANSACTION_KEYS = 20_000, 125
ALL_KEYS = {"key": "AA==", "range_end": "AA=="}
# Seconds. Controllers wait up to 30 s between their attempts to reconnect.
CONTROLLER_TIMEOUT = 120


def _entries(endpoint: Endpoint, at: int = 0) -> Any:
    return call(endpoint.port, "kv/range", ALL_KEYS | {"revision": at}).get("kvs", [])


def _leases(endpoint: Endpoint) -> dict[str, str]:
    ids = [lease["ID"] for lease in call(endpoint.port, "lease/leases", {}).get("leases", [])]
    return {one: call(endpoint.port, "lease/timetolive", {"ID": one})["grantedTTL"] for one in ids}


def _save(space: Workspace, endpoint: Endpoint, name: str, *options: str) -> Path:
    output_of("etcdctl", f"--endpoints={endpoint.url}", *options, "snapshot", "save", space.folder / name)
    return space.folder / name


def _import_command(scenario: Healthy, *source: object) -> list[object]:
    return ["pbft", "import", "--home", scenario.cluster.client_home(1), "--timeout=30s", "-o", "json", *source]


def _fill(etcd: Endpoint) -> None:
    for lease, ttl in ((1, 600), (2, 900)):
        call(etcd.port, "lease/grant", {"ID": lease, "TTL": ttl})
    for first in [*range(0, KEYS, TRANSACTION_KEYS), 0, 1000]:
        numbers = range(first, first + TRANSACTION_KEYS)
        puts = [{"key": encode(f"key/{number * 7919 % KEYS}"), "value": encode("v" * (number % 900)), "lease": number % 2} for number in numbers]
        call(etcd.port, "kv/txn", {"success": [{"request_put": put} for put in puts]})
    call(etcd.port, "kv/put", {"key": encode("large"), "value": encode("v" * 1_400_000)})
    call(etcd.port, "kv/deleterange", {"key": encode("key/5")})


@contextlib.contextmanager
def _writing(endpoint: Endpoint) -> Iterator[None]:
    """Keeps overwriting and deleting keys in the background."""
    stop = threading.Event()

    def write() -> None:
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(step=331)):
            put = {"key": encode(f"key/{number % KEYS}"), "value": encode(str(number))}
            changes = [{"request_put": put}, {"request_put": {"key": encode("large"), "value": encode("small")}}]
            call(endpoint.port, "kv/txn", {"success": [*changes, {"request_delete_range": {"key": encode(f"key/{(number + 1) % KEYS}")}}]})

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()


def keys(scenario: Healthy) -> str:
    """Imports from a live etcd whose tokens expire, with a crash in the middle. Then restores a snapshot taken under writes."""
    space, gateway = scenario.space, scenario.endpoint
    output_of("openssl", "genrsa", "-out", space.folder / "jwt.key")
    etcd = start_etcd(space, 1, "--unsafe-no-fsync", "--auth-token=jwt,priv-key=jwt.key,sign-method=RS256,ttl=2s")[0]
    _fill(etcd)
    entries, leases, last = _entries(etcd), _leases(etcd), revision(etcd.port)
    for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        output_of("etcdctl", f"--endpoints={etcd.url}", *words.split())

    command = _import_command(scenario, f"--endpoints={etcd.url}", "--user=root:secret")
    expect("WouldLoseProtection" in output_of(*command, code=4), "the import did not refuse to drop etcd's passwords")
    command.append("--drop-protection")
    importer = space.spawn("import", *command)
    wait_until("the import writes", lambda: revision(gateway.port) > 1)
    importer.stop()
    # The replicas pause for longer than the importer's token lasts.
    for number in (signal.SIGSTOP, signal.SIGCONT):
        for replica in scenario.cluster.replicas:
            replica.send(number)
        if number == signal.SIGSTOP:
            importer.start()
            time.sleep(4)
    expect_equal(f"the exit code of {importer.output()}", importer.wait(), 0)
    summary = json.loads(importer.output())
    expect(summary["is_resumed"] and 0 < summary["unchanged_keys"] < summary["keys"] and summary["revision"] >= last, str(summary))
    expect(_entries(gateway) == entries and _leases(gateway) == leases, "the imported keys or leases differ from etcd's")

    scenario.inject()
    with _writing(gateway):
        snapshot = _save(space, gateway, "ours.db")
    status = json.loads(output_of("etcdutl", "snapshot", "status", snapshot, "-w", "json"))
    restored = restore_etcd(space, snapshot)
    expect_equal("the restored revision", revision(restored.port), status["revision"])
    expect(_entries(restored) == _entries(gateway, status["revision"]), "the restored keys differ from the store's")
    expect_equal("the restored leases", _leases(restored), leases)
    # This makes bbolt delete from every page of the file.
    call(restored.port, "kv/deleterange", ALL_KEYS)
    call(restored.port, "kv/compaction", {"revision": revision(restored.port), "physical": True})
    output_of("etcdutl", "snapshot", "status", _save(space, restored, "emptied.db"))

    call(gateway.port, "kv/deleterange", ALL_KEYS)
    command = _import_command(scenario, "--snapshot", _save(space, etcd, "theirs.db", "--user=root:secret"))
    expect("WouldLoseProtection" in output_of(*command, code=4), "the import did not refuse to drop the snapshot's passwords")
    output_of(*command, "--drop-protection")
    expect(_entries(gateway) == entries, "the keys from etcd's snapshot differ from etcd's")
    return f"{len(entries)} keys, of which a resumed import found {summary['unchanged_keys']}, moved in, out and in again"


def passwords(scenario: Healthy) -> str:
    """A restored etcd asks for passwords, and its owner sets them as the manual says."""
    space, gateway = scenario.space, scenario.endpoint
    call(gateway.port, "kv/put", {"key": encode("shop/tea"), "value": encode("3")})
    setup = ["user add root:old", "user grant-role root root", "role add shop", "role grant-permission shop read shop/ --prefix"]
    for words in [*setup, "user add till:old", "user grant-role till shop", "auth enable"]:
        output_of("etcdctl", f"--endpoints={gateway.url}", *words.split())
    restored = restore_etcd(space, _save(space, gateway, "ours.db", "--user=root:old"))
    expect_equal("a read without a login", attempt(restored.port, "kv/range", ALL_KEYS)[0], 400)
    for password in ("", "old"):
        expect_equal("a login", attempt(restored.port, "auth/authenticate", {"name": "root", "password": password})[0], 400)
    restored.process.stop()

    key, certificate, url = space.folder / "root.key", space.folder / "root.crt", f"https://{HOST}:{restored.port}"
    subject = ["-subj", "/CN=root", "-addext", f"subjectAltName=IP:{HOST}"]
    output_of("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, *subject)
    urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls=http://{HOST}:{restored.port + 1}"]
    tls = [f"--cert-file={certificate}", f"--key-file={key}", "--client-cert-auth", f"--trusted-ca-file={certificate}"]
    secure = space.spawn("secure", "etcd", f"--data-dir=etcd-{restored.port}", *urls, *tls)
    wait_until("etcd serves", lambda: "serving client traffic securely" in secure.log())
    as_root = ["etcdctl", f"--endpoints={url}", f"--cacert={certificate}", f"--cert={certificate}", f"--key={key}"]
    output_of(*as_root, "user", "passwd", "root", "--interactive=false", stdin="new\n")
    secure.stop()

    restored.process.start()
    restored.wait_until_healthy()
    etcdctl = ["etcdctl", f"--endpoints={restored.url}"]
    output_of(*etcdctl, "--user=root:new", "user", "passwd", "till", "--interactive=false", stdin="new\n")
    expect_equal("the user's key", output_of(*etcdctl, "--user=till:new", "get", "shop/tea").split(), ["shop/tea", "3"])
    output_of(*etcdctl, "--user=till:new", "put", "shop/tea", "4", code=1)
    return "the restored etcd kept the roles, and let nobody in until root had set the passwords"


def kubernetes(scenario: Healthy) -> str:
    """Only kube-apiserver is restarted. The controllers must notice each change of a deployment."""
    space = scenario.space
    etcd = start_etcd(space, 1, "--unsafe-no-fsync")[0]
    server = Server(etcd.url, free_ports(), str(space.folder), "/registry", 4)
    try:
        server.start()
        kubeconfig = {
            "clusters": [{"name": "own", "cluster": {"server": f"https://{HOST}:{server.port}", "certificate-authority": "cert"}}],
            "users": [{"name": "own", "user": {"token": server.token}}],
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
        }
        (space.folder / "kubeconfig").write_text(json.dumps(kubeconfig | {"current-context": "own"}))
        options = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", "--controllers=deployment,replicaset,serviceaccount"]
        controllers = space.spawn("controllers", "kube-controller-manager", *options)
        server.kubectl("create deployment web --image=absent")
        pods = _scale(server, 2)

        server.stop()
        output_of(*_import_command(scenario, f"--endpoints={etcd.url}"))
        etcd.process.stop()
        scenario.inject()
        pods = _continue_on(server, scenario.endpoint, pods)

        server.stop()
        _continue_on(server, restore_etcd(space, _save(space, scenario.endpoint, "ours.db")), pods)
        expect(controllers.is_running(), "the controllers have exited")
    except Failed as error:
        raise Failure(error) from error
    finally:
        server.stop()
    return "pods kept their versions from etcd to the cluster and back, and the controllers went on"


def _pods(server: Server) -> dict[str, str]:
    pods = server.call("GET", "/api/v1/namespaces/default/pods")["items"]
    return {pod["metadata"]["uid"]: pod["metadata"]["resourceVersion"] for pod in pods}


def _scale(server: Server, count: int) -> dict[str, str]:
    server.kubectl(f"scale deployment web --replicas={count}")
    wait_until(f"the deployment has {count} pods", lambda: len(_pods(server)) == count, CONTROLLER_TIMEOUT)
    return _pods(server)


def _continue_on(server: Server, store: Endpoint, pods: dict[str, str]) -> dict[str, str]:
    server.etcd = store.url
    server.start()
    expect_equal("the pods and their versions", _pods(server), pods)
    return _scale(server, len(pods) + 2)
