"""The workloads of the benchmark `calls` that run `pbft`. A command that etcdctl lacks is compared with the nearest work on etcd."""

import contextlib
import json
import random
import re
import shutil
from collections.abc import Iterator
from functools import partial
from typing import Any

from api_clients import JsonClient
from calls_api import TTL, expect_snapshot
from calls_trial import System, Trial, Turns, Workload, numbered, run, start_system, transactions, under
from clusters import REPLICAS, start_etcd
from harness import expect, expect_equal, workspace


def _text(size: int) -> bytes:
    return random.randbytes(size).hex()[:size].encode()


def _either(trial: Trial, row: str, ours: list[object], theirs: list[object]) -> bytes:
    """Times `pbft` with the row's words and those of `ours`, or etcdctl with those of `theirs`."""
    words = trial.pbft(*row.split()[1:], *ours) if trial.is_ours else trial.etcdctl(*theirs)
    return trial.command(row, words)


def _expect_listed(trial: Trial, output: bytes, keys: list[bytes]) -> None:
    listed = set(re.findall(re.escape(trial.prefix) + rb"\d{8}", output))
    expect(listed == set(keys), f"the output has {len(listed)} keys instead of {len(keys)}")


def single_keys(trial: Trial) -> Turns:
    key = trial.prefix + b"key"
    while True:
        yield
        first, second, third = (_text(trial.size) for _ in range(3))
        trial.command("pbft put", trial.tool("put", key, first))
        trial.command("pbft get", trial.tool("get", key), prints=first)
        if trial.is_ours:
            trial.command("pbft cas", trial.pbft("cas", key, second, "--expect-value", first))
            compare = {"key": key, "target": "value", "op": "=", "value": second}
            swap = {"compare": [compare], "success": [{"op": "put", "key": key, "value": third}]}
            trial.command("pbft txn", trial.pbft("txn", "-"), json.dumps(swap, default=bytes.decode).encode())
        else:
            swap = b'value("%s") = "%s"\n\nput %s %s\n\n\n'
            trial.command("pbft cas", trial.etcdctl("txn"), swap % (key, first, key, second))
            trial.command("pbft txn", trial.etcdctl("txn"), swap % (key, second, key, third))
        expect(trial.value(key) == third, "a swap had no effect")
        versions = _either(trial, "pbft history", [key, "-o", "json"], ["get", key, "-w", "json"])
        expect(re.search(rb'revision": *%d\b' % trial.revision(), versions), "the history lacks the last version")
        trial.command("pbft delete", trial.tool("del", key))
        expect_equal("the deleted value", trial.value(key), None)


def proofs(trial: Trial) -> Turns:
    """On etcd, a writer can only read its key again."""
    key, receipt = trial.prefix + b"key", trial.path("receipt")
    while True:
        yield
        value = _text(trial.size)
        receipt.unlink(missing_ok=True)
        options = ["--receipt", receipt] if trial.is_ours else []
        trial.command("pbft put, with a receipt", trial.tool("put", key, value, *options))
        if trial.is_ours:
            verify = ["pbft", "receipt", "verify", receipt, "--home", trial.system.cluster.client_home(1), "-o", "json"]
            proved = trial.command("pbft receipt verify", verify, prints=value).decode()
            request = [re.search(rf'"{name}": *"?(\w+)', proved)[1] for name in ("client", "timestamp")]
            trial.command("pbft request status", trial.pbft("request", "status", *request))
        else:
            for row in ("pbft receipt verify", "pbft request status"):
                trial.command(row, trial.etcdctl("get", key), prints=value)


def listings(trial: Trial) -> Turns:
    whole = [trial.prefix, "--prefix"]
    while True:
        yield
        first = trial.revision() + 1
        keys = trial.fill(trial.size)
        _expect_listed(trial, trial.command("pbft get, prefix", trial.tool("get", *whole)), keys)
        _expect_listed(trial, _either(trial, "pbft range", whole, ["get", *whole]), keys)
        trial.ask("KV/Put", {"key": keys[0], "value": b"the last event"})
        _expect_listed(trial, trial.command_until("pbft watch", trial.tool("watch", *whole, "--rev", first), b"the last event"), keys)
        trial.command("pbft delete, prefix", trial.tool("del", *whole))
        trial.expect_count(trial.prefix, 0)
        revision = trial.revision()
        _either(trial, "pbft compact", [revision], ["compact", revision, "--physical"])
        trial.expect_compacted(revision)


def purge(trial: Trial) -> Turns:
    while True:
        yield
        trial.fill(trial.size)
        revision = trial.ask("KV/DeleteRange", under(trial.prefix)).header.revision
        if trial.is_ours:
            trial.command("pbft purge", trial.pbft("purge", trial.prefix), prints=b"erased %d value" % trial.size)
        else:
            with trial.timing("pbft purge"):
                _erase_history(trial, revision)


def _erase_history(trial: Trial, revision: int) -> None:
    """Removes the replaced values from the database of each member of etcd."""
    run(trial.etcdctl("compact", revision, "--physical"))
    run(trial.etcdctl("defrag", "--cluster"))


def leases(trial: Trial) -> Turns:
    """The size is both the number of leases and that of one lease's keys."""
    trial.ask_all("Lease/LeaseGrant", ({"TTL": TTL} for _ in trial.missing()))
    while True:
        yield
        lease = re.search(rb"\b[0-9a-f]{8,16}\b", trial.command("pbft lease grant", trial.tool("lease", "grant", TTL)))[0]
        keys = trial.fill(trial.size, int(lease, 16))
        trial.command("pbft lease keep-alive", trial.tool("lease", "keep-alive", "--once", lease))
        _expect_listed(trial, trial.command("pbft lease ttl", trial.tool("lease", "timetolive", lease, "--keys")), keys)
        listed = trial.command("pbft lease list", trial.tool("lease", "list"), prints=lease)
        expect(len(listed.splitlines()) > trial.size, "leases are missing from the list")
        trial.command("pbft lease revoke", trial.tool("lease", "revoke", lease))
        trial.expect_count(trial.prefix, 0)


def coordination(trial: Trial) -> Turns:
    name = trial.prefix + b"name"
    lease = trial.ask("Lease/LeaseGrant", {"TTL": TTL}).ID
    while True:
        yield
        text = _text(trial.size)
        trial.command("pbft lock", trial.tool("lock", name, "--", "echo", text), prints=text)
        trial.expect_count(name, 0)
        trial.command_until("pbft elect", trial.tool("elect", name, text), name)
        leader = trial.ask("Election/Campaign", {"name": name, "lease": lease, "value": text}).leader
        trial.command_until("pbft elect, listening", trial.tool("elect", "--listen", name), text)
        trial.ask("KV/DeleteRange", {"key": leader.key})


def service_calls(trial: Trial) -> Turns:
    """The cluster runs the null service, and etcd stores the operation."""
    web = trial.enter_context(contextlib.closing(JsonClient(trial.endpoint.port)))
    while True:
        yield
        text = _text(trial.size)
        _either(trial, "pbft call", [text], ["put", "call", text])
        if trial.is_ours:
            path, body, answer = "/v1/call", json.dumps({"operation": text.decode()}).encode(), b'"ok":true'
        else:
            path, body, answer = "/v3/kv/put", web.encode("KV/Put", {"key": b"call", "value": text}), b"revision"
        with trial.timing("POST /v1/call"):
            response = web.fetch(path, body)
        expect(answer in response, f"{path} answered {response!r}")


def joint_writes(trial: Trial) -> Turns:
    """Two accounts delete a range together. On etcd, a key holds the proposal, and the register is a list of as many keys."""
    if trial.is_ours and 0 in trial.missing():
        for client, account in ((1, "alpha"), (2, "beta")):
            trial.system.cluster.create_account(account, client, "--read-write", "grpc/")
        trial.system.cluster.change_policy("guard", "grpc/", "--append", "--threshold=2", "--of=alpha,beta")
    base = trial.prefix
    turn = 0
    while True:
        yield
        turn += 1
        # A key that was jointly deleted cannot be appended again.
        trial.prefix = b"%s%d/" % (base, turn)
        keys = trial.fill(trial.size)
        proposal = json.dumps({"success": [{"op": "delete", "key": trial.prefix.decode(), "prefix": True}]}).encode()
        listed = _delete_jointly(trial, proposal) if trial.is_ours else _delete_in_etcd(trial, proposal)
        _expect_listed(trial, listed, keys)
        trial.expect_count(trial.prefix, 0)


def _delete_jointly(trial: Trial, proposal: bytes) -> bytes:
    def propose() -> Any:
        return json.loads(trial.command("pbft joint propose", trial.pbft("joint", "propose", "-", "-o", "json"), proposal))["joint_write"]

    withdrawn = propose()["id"]
    trial.command("pbft joint withdraw", trial.pbft("joint", "withdraw", withdrawn))
    write = propose()
    listed = trial.command("pbft joint list", trial.pbft("joint", "list", client=2), prints=write["id"].encode())
    expect(withdrawn.encode() not in listed, "the withdrawn write is still pending")
    trial.command("pbft joint show", trial.pbft("joint", "show", write["id"], client=2), prints=trial.prefix)
    trial.command("pbft joint approve", trial.pbft("joint", "approve", write["id"], write["digest"], client=2))
    [entry] = json.loads(run(trial.pbft("register", "--key", *numbered(trial.prefix, [0]), "-o", "json")))["entries"]
    return trial.command("pbft register", trial.pbft("register", "--entry", entry["number"]))


def _delete_in_etcd(trial: Trial, proposal: bytes) -> bytes:
    trial.command("pbft joint propose", trial.etcdctl("put", "joint/1"), proposal)
    trial.command("pbft joint list", trial.etcdctl("get", "joint/", "--prefix"), prints=proposal)
    trial.command("pbft joint show", trial.etcdctl("get", "joint/1"), prints=proposal)
    trial.command("pbft joint withdraw", trial.etcdctl("del", "joint/1"), prints=b"1")
    revision = trial.revision()
    trial.command("pbft joint approve", trial.etcdctl("del", trial.prefix, "--prefix"))
    return trial.command("pbft register", trial.etcdctl("get", trial.prefix, "--prefix", "--rev", revision))


def reseal(trial: Trial) -> Turns:
    """On etcd, a client reads the keys, writes them again and erases the history."""
    keys = trial.fill(trial.size)
    home = trial.system.space.folder / "net/client-1"
    while True:
        yield
        if trial.is_ours:
            secret = json.loads(run(["pbft", "secret", "create", "--home", home, "-o", "json"]))["secret"]
            trial.system.cluster.change_policy("seal", trial.prefix.decode(), "--secret", secret, "--contact", "alpha")
            trial.command("pbft secret reseal", trial.pbft("secret", "reseal", trial.prefix), prints=b"sealed %d value" % trial.size)
            trial.command("pbft secret list", trial.pbft("secret", "list"), prints=secret.encode())
        else:
            requests = transactions(keys)
            with trial.timing("pbft secret reseal"):
                run(trial.etcdctl("get", trial.prefix, "--prefix"))
                trial.write(requests)
                _erase_history(trial, trial.revision())
            _expect_listed(trial, trial.command("pbft secret list", trial.etcdctl("get", trial.prefix, "--prefix")), keys)


def backups(trial: Trial) -> Turns:
    trial.fill_store()
    while True:
        yield
        folder = trial.path("backups")
        folder.mkdir()
        if trial.is_ours:
            _back_up_cluster(trial)
        else:
            _back_up_etcd(trial)
        shutil.rmtree(folder)


def _back_up_cluster(trial: Trial) -> None:
    folder, net = trial.path("backups"), trial.system.space.folder / "net"
    file, repository, home = folder / "snapshot", folder / "repository", folder / "home"
    genesis = f"--genesis={net}/genesis.toml"

    def timed(row: str, *words: object) -> None:
        report = json.loads(trial.command(row, [*row.split(), *words, "-o", "json"]))
        expect(report["ok"], f"{row}: {report}")

    timed("pbft snapshot save", net / "replica-0", file)
    expect(file.stat().st_size > 32 * trial.size, "the snapshot is smaller than its values")
    timed("pbft snapshot verify", file, genesis)
    shutil.copytree(net / "replica-0", home, ignore=shutil.ignore_patterns("data"))
    timed("pbft snapshot restore", file, "--home", home)
    timed("pbft backup run", repository, "--home", net / "replica-0", "--unencrypted", "--staging", folder / "staging")
    timed("pbft backup list", repository)
    timed("pbft backup check", repository, "--read-data")
    timed("pbft backup fetch", repository, "--output", folder / "fetched")
    cards = [folder / f"{number}.toml" for number in range(REPLICAS)]
    for number, card in enumerate(cards):
        card.write_bytes(run(["pbft", "keygen", "--replica", "--output", folder / f"replica-{number}"]))
    timed("pbft recover", file, "--home", net / "operator", "--output", folder / "successor", *(f"--replica={card}" for card in cards))


def _back_up_etcd(trial: Trial) -> None:
    """Several commands share one counterpart, which runs once."""
    folder = trial.path("backups")
    file = folder / "snapshot.db"
    counterparts = {
        ("snapshot save", "backup run"): trial.etcdctl("snapshot", "save", file),
        ("snapshot verify", "backup list", "backup check"): ["etcdutl", "snapshot", "status", file],
        ("snapshot restore", "backup fetch", "recover"): ["etcdutl", "snapshot", "restore", file, "--data-dir", folder / "restored"],
    }
    for (first, *others), words in counterparts.items():
        trial.command(f"pbft {first}", words)
        for other in others:
            trial.samples[f"pbft {other}"] = trial.samples[f"pbft {first}"]
    expect_snapshot(trial, file)


@contextlib.contextmanager
def _empty_store(trial: Trial) -> Iterator[Trial]:
    """Another cluster of the same system, whose times count as the trial's."""
    with workspace() as space, Trial(start_system(space, trial.is_ours), type(trial.api), trial.size, trial.seconds) as target:
        target.samples = trial.samples
        yield target
        target.expect_count(b"key-", trial.size)


def copy(trial: Trial, row: str) -> Turns:
    """Copies keys into an empty store. On etcd, a client writes them in transactions."""
    requests = transactions(numbered(b"key-", range(trial.size)), 32)
    words = _source(trial, row) if trial.is_ours else []
    while True:
        yield
        with _empty_store(trial) as target:
            if trial.is_ours:
                target.command(row, target.pbft(*words))
            else:
                with target.timing(row):
                    target.write(requests)


def _source(trial: Trial, row: str) -> list[object]:
    """Prepares the keys that a command copies, and returns its arguments."""
    file, net = trial.path("snapshot"), trial.system.space.folder / "net"
    if row == "pbft snapshot load":
        trial.fill_store()
        run(["pbft", "snapshot", "save", net / "replica-0", file])
        return ["snapshot", "load", file, f"--genesis={net}/genesis.toml"]
    space = trial.enter_context(workspace())
    with Trial(System(space, start_etcd(space, 1, "--unsafe-no-fsync"), None), type(trial.api), trial.size, trial.seconds) as source:
        source.fill_store()
        if row == "pbft import":
            return ["import", f"--endpoints={source.endpoint.url}"]
        run(source.etcdctl("snapshot", "save", file))
        return ["import", "--snapshot", file]


def _commands(names: str) -> list[str]:
    return [f"pbft {name.strip()}" for name in names.split(",")]


_BACKUPS = "snapshot save, snapshot verify, snapshot restore, backup run, backup list, backup check, backup fetch, recover"
_JOINT = "joint propose, joint list, joint show, joint approve, joint withdraw, register"

WORKLOADS = [
    Workload("one-shot", single_keys, 1000, "bytes", _commands("put, get, cas, txn, history, delete")),
    Workload("proofs", proofs, 1000, "bytes", _commands("put, receipt verify, request status")),
    Workload("listings", listings, 1000, "keys", _commands("get, range, watch, delete, compact")),
    Workload("purge", purge, 1000, "keys", _commands("purge")),
    Workload("lease-commands", leases, 500, "leases", _commands("lease grant, lease keep-alive, lease ttl, lease list, lease revoke")),
    Workload("coordination", coordination, 100, "bytes", _commands("lock, elect")),
    Workload("service-calls", service_calls, 1000, "bytes", ["pbft call", "POST /v1/call"], service="null"),
    Workload("joint-writes", joint_writes, 300, "keys", _commands(_JOINT)),
    Workload("reseal", reseal, 300, "keys", _commands("secret reseal, secret list")),
    Workload("backups", backups, 10_000, "keys", _commands(_BACKUPS)),
    Workload("import", partial(copy, row="pbft import"), 10_000, "keys", ["pbft import"]),
    Workload("import-file", partial(copy, row="pbft import, from a file"), 3000, "keys", ["pbft import"]),
    Workload("snapshot-load", partial(copy, row="pbft snapshot load"), 3000, "keys", ["pbft snapshot load"]),
]
