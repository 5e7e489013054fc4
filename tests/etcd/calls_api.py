"""The workloads of the benchmark `calls` that make one call of the API at a time, over gRPC and over JSON."""

import contextlib
import hashlib
import json
import random
from pathlib import Path

from api_clients import METHODS, GrpcClient, JsonClient, Request
from calls_coverage import PAGES, UNIMPLEMENTED
from calls_trial import Trial, Turns, Workload, run, under
from harness import attempt, expect, expect_equal
from lists import PAGE

TTL = 3600


def values(trial: Trial) -> Turns:
    key = trial.prefix + b"value"
    while True:
        yield
        value, replacement = random.randbytes(trial.size), random.randbytes(trial.size)
        revision = trial.call("KV/Put", {"key": key, "value": value}).header.revision
        expect([entry.value for entry in trial.call("KV/Range", {"key": key}).kvs] == [value], "the get has a wrong value")
        is_unchanged = {"key": key, "target": 2, "mod_revision": revision}
        swap = {"compare": [is_unchanged], "success": [{"request_put": {"key": key, "value": replacement}}]}
        expect(trial.call("KV/Txn", swap, "compare and put").succeeded, "the comparison failed")
        past = trial.call("KV/Range", {"key": key, "revision": revision}, "past revision")
        expect([entry.value for entry in past.kvs] == [value], "the past revision has a wrong value")
        deletion = trial.call("KV/DeleteRange", {"key": key, "prev_kv": True}, "prev_kv")
        expect([entry.value for entry in deletion.prev_kvs] == [replacement], "the deletion has a wrong value")


def watch(trial: Trial) -> Turns:
    key = trial.prefix + b"watched"
    while True:
        yield
        with contextlib.closing(trial.connect()) as client:
            request = client.encode("Watch/Watch", {"create_request": {"key": key}})
            with trial.timing("Watch/Watch", "creation"):
                receive = client.start("Watch/Watch", request)
                response = receive()
            created = client.decode("Watch/Watch", response)
            expect(created.created and not created.canceled, "the watcher was refused")
            value = random.randbytes(trial.size)
            put = trial.grpc.encode("KV/Put", {"key": key, "value": value})
            with trial.timing("Watch/Watch", "a put and its event"):
                trial.grpc.start("KV/Put", put)()
                response = receive()
            expect([event.kv.value for event in client.decode("Watch/Watch", response).events] == [value], "the event is wrong")


def ranges(trial: Trial) -> Turns:
    whole = under(trial.prefix)

    def expect_keys(detail: str, options: Request, expected: list[bytes]) -> None:
        listed = trial.call("KV/Range", whole | options, detail).kvs
        expect([entry.key for entry in listed] == expected, f"the range ({detail}) has wrong keys")

    while True:
        yield
        keys = trial.fill(trial.size)
        revision = trial.revision()
        expect_keys("all", {}, keys)
        expect_keys("keys only", {"keys_only": True}, keys)
        expect_keys(f"first {PAGE}", {"limit": PAGE}, keys[:PAGE])
        expect_keys("descending", {"sort_order": 2}, keys[::-1])
        expect_equal("the count", trial.call("KV/Range", whole | {"count_only": True}, "count").count, trial.size)
        found = trial.call("KV/Txn", {"success": [{"request_range": whole}]}, "range").responses[0].response_range
        expect([entry.key for entry in found.kvs] == keys, "the transaction's range has wrong keys")
        if not trial.is_json:
            _range_stream(trial, keys)
        trial.ask("KV/Put", {"key": keys[0]})
        expect_keys("last modified", {"sort_target": 3, "sort_order": 2, "limit": 1}, keys[:1])
        deletion = trial.call("KV/DeleteRange", whole, "all")
        expect_equal("the deleted keys", deletion.deleted, trial.size)
        expect_keys("past revision", {"revision": revision}, keys)
        trial.call("KV/Compact", {"revision": deletion.header.revision, "physical": True})
        trial.expect_compacted(deletion.header.revision)


def _range_stream(trial: Trial, keys: list[bytes]) -> None:
    """etcd 3.5 lacks RangeStream, so it answers a Range."""
    method = "KV/RangeStream" if trial.is_ours else "KV/Range"
    request = trial.api.encode(method, under(trial.prefix))
    with trial.timing("KV/RangeStream"):
        receive = trial.api.start(method, request)
        responses = [receive()]
        while keys[-1] not in responses[-1][-1000:]:
            responses.append(receive())
    parts = [trial.api.decode(method, response) for response in responses]
    if trial.is_ours:
        parts = [part.range_response for part in parts]
    expect([entry.key for part in parts for entry in part.kvs] == keys, "the stream has wrong keys")


def leases(trial: Trial) -> Turns:
    """The size is both the number of leases and that of one lease's keys."""
    trial.ask_all("Lease/LeaseGrant", ({"TTL": TTL} for _ in trial.missing()))
    while True:
        yield
        lease = trial.call("Lease/LeaseGrant", {"TTL": TTL}).ID
        keys = trial.fill(trial.size, lease)
        expect_equal("the renewed TTL", trial.call("Lease/LeaseKeepAlive", {"ID": lease}).TTL, TTL)
        expect_equal("the granted TTL", trial.call("Lease/LeaseTimeToLive", {"ID": lease}).grantedTTL, TTL)
        attached = trial.call("Lease/LeaseTimeToLive", {"ID": lease, "keys": True}, "keys").keys
        expect(sorted(attached) == keys, "the lease has wrong keys")
        expect_equal("the leases", len(trial.call("Lease/LeaseLeases", {}).leases), trial.size + 1)
        trial.call("Lease/LeaseRevoke", {"ID": lease})
        trial.expect_count(trial.prefix, 0)


def elections(trial: Trial) -> Turns:
    name = trial.prefix + b"election"
    lease = trial.ask("Lease/LeaseGrant", {"TTL": TTL}).ID
    while True:
        yield
        key = trial.call("Lock/Lock", {"name": name, "lease": lease}).key
        trial.expect_count(name, 1)
        trial.call("Lock/Unlock", {"key": key})
        trial.expect_count(name, 0)

        first, second = random.randbytes(trial.size), random.randbytes(trial.size)
        won = trial.call("Election/Campaign", {"name": name, "lease": lease, "value": first}).leader
        leader = {"name": name, "key": won.key, "rev": won.rev, "lease": lease}
        expect(trial.call("Election/Leader", {"name": name}).kv.value == first, "the leader has a wrong value")
        trial.call("Election/Proclaim", {"leader": leader, "value": second})
        with contextlib.closing(trial.connect()) as client:
            request = client.encode("Election/Observe", {"name": name})
            with trial.timing("Election/Observe"):
                response = client.start("Election/Observe", request)()
            expect(client.decode("Election/Observe", response).kv.value == second, "the observer sees a wrong value")
        trial.call("Election/Resign", {"leader": leader})
        trial.expect_count(name, 0)


def users(trial: Trial) -> Turns:
    """The size is the number of users, of roles, and of one role's permissions."""
    names = [f"name-{number}" if number else "root" for number in trial.missing()]
    trial.ask_all("Auth/UserAdd", ({"name": name, "options": {"no_password": True}} for name in names if name != "root"))
    trial.ask_all("Auth/RoleAdd", ({"name": name} for name in names))
    if "root" in names:
        trial.ask("Auth/UserAdd", {"name": "root", "password": "root"})
        trial.ask("Auth/UserGrantRole", {"user": "root", "role": "root"})
        trial.ask("Auth/RoleAdd", {"name": "wide"})
    trial.ask_all("Auth/RoleGrantPermission", ({"name": "wide", "perm": {"key": name.encode()}} for name in names))
    while True:
        yield
        _change_user(trial)
        expect_equal("the users", len(trial.call("Auth/UserList", {}).users), trial.size)
        expect_equal("the roles", len(trial.call("Auth/RoleList", {}).roles), trial.size + 1)
        trial.call("Auth/RoleGrantPermission", {"name": "wide", "perm": {"key": b"extra"}})
        expect_equal("the permissions", len(trial.call("Auth/RoleGet", {"role": "wide"}).perm), trial.size + 1)
        trial.call("Auth/RoleRevokePermission", {"role": "wide", "key": b"extra"})
        expect_equal("the permissions", len(trial.ask("Auth/RoleGet", {"role": "wide"}).perm), trial.size)


def _change_user(trial: Trial) -> None:
    trial.call("Auth/UserAdd", {"name": "ann", "password": "first"})
    trial.call("Auth/UserChangePassword", {"name": "ann", "password": "second"})
    trial.call("Auth/RoleAdd", {"name": "clerk"})
    for role in ("clerk", "root"):
        trial.call("Auth/UserGrantRole", {"user": "ann", "role": role})
    trial.call("Auth/UserRevokeRole", {"name": "ann", "role": "clerk"})
    expect_equal("the user's roles", trial.call("Auth/UserGet", {"name": "ann"}).roles, ["root"])

    trial.call("Auth/AuthEnable", {})
    trial.api.token = trial.call("Auth/Authenticate", {"name": "ann", "password": "second"}).token
    expect(trial.call("Auth/AuthStatus", {}).enabled, "authentication is not enabled")
    trial.call("Auth/AuthDisable", {})
    trial.api.token = ""
    trial.call("Auth/UserDelete", {"name": "ann"})
    trial.call("Auth/RoleDelete", {"role": "clerk"})


def maintenance(trial: Trial) -> Turns:
    trial.fill_store()
    for method in UNIMPLEMENTED if trial.is_ours else ():
        path = METHODS[method].json_paths[0].removeprefix("/v3/")
        expect_equal(f"the status of {method}, which has no row", attempt(trial.endpoint.port, path, {})[0], 501)
    while True:
        yield
        status = trial.call("Maintenance/Status", {})
        expect(status.dbSize and not status.errors, "the status is wrong")
        expect_equal("the alarms", trial.call("Maintenance/Alarm", {}).alarms, [])
        expect_equal("the members", len(trial.call("Cluster/MemberList", {}).members), len(trial.system.endpoints))
        trial.call("Maintenance/MoveLeader", {"targetID": status.leader})
        expect(trial.call("Maintenance/Hash", {}).hash, "the hash is missing")
        _hash_keys(trial)
        _snapshot(trial)
        trial.call("Maintenance/Defragment", {})
        trial.expect_count(b"key-", trial.size)


def _hash_keys(trial: Trial) -> None:
    """etcd 3.5 has no JSON path for HashKV, so it answers a Hash."""
    method = "Maintenance/Hash" if trial.is_json and not trial.is_ours else "Maintenance/HashKV"
    request = trial.api.encode(method, {})
    with trial.timing("Maintenance/HashKV"):
        response = trial.api.start(method, request)()
    expect(trial.api.decode(method, response).hash, "the hash is missing")


def _snapshot(trial: Trial) -> None:
    with contextlib.closing(trial.connect()) as client:
        request = client.encode("Maintenance/Snapshot", {})
        with trial.timing("Maintenance/Snapshot"):
            receive = client.start("Maintenance/Snapshot", request)
            responses = [receive()]
            # The last response is short, because it holds only the checksum.
            while len(responses[-1]) > 400:
                responses.append(receive())
    *parts, checksum = (client.decode("Maintenance/Snapshot", response).blob for response in responses)
    database = b"".join(parts)
    expect_equal("the snapshot's checksum", hashlib.sha256(database).digest(), checksum)
    trial.path("snapshot.db").write_bytes(database + checksum)
    expect_snapshot(trial, trial.path("snapshot.db"))


def expect_snapshot(trial: Trial, file: Path) -> None:
    keys = json.loads(run(["etcdutl", "snapshot", "status", file, "-w", "json"]))["totalKey"]
    expect(keys >= trial.size, f"the snapshot has only {keys} of {trial.size} keys")


def health(trial: Trial) -> Turns:
    trial.fill_store()
    web = trial.enter_context(contextlib.closing(JsonClient(trial.endpoint.port)))
    texts = {"/version": b"etcdserver", "/health": b'"true"', "/metrics": b"etcd_server_has_leader 1"}
    while True:
        yield
        for method in ("Health/Check", "Health/Watch"):
            expect_equal("the serving status", trial.call(method, {}).status, 1)
        for path in PAGES:
            # etcd 3.5 lacks this check, so it runs another that asks no other member.
            asked = path if trial.is_ours else path.replace("non_learner", "data_corruption")
            with trial.timing(f"GET {path}"):
                page = web.fetch(asked)
            expect(texts.get(path, b"ok") in page, f"{path} answered {page[:300]!r}")


def methods(**services: str) -> list[str]:
    return [f"{service}/{name}" for service, names in services.items() for name in names.split()]


_BOTH = (GrpcClient, JsonClient)
_AUTH = """AuthStatus Authenticate AuthEnable AuthDisable UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole
    UserRevokeRole RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission"""
_LEASE = "LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases"
_ELECTION = "Campaign Proclaim Leader Observe Resign"
_MAINTENANCE = "Status Alarm Defragment Hash HashKV Snapshot MoveLeader"

WORKLOADS = [
    Workload("values", values, 1000, "bytes", methods(KV="Put Range Txn DeleteRange"), _BOTH),
    Workload("large-values", values, 100_000, "bytes", methods(KV="Put Range Txn DeleteRange"), _BOTH),
    Workload("watch", watch, 10_000, "bytes", ["Watch/Watch"], _BOTH),
    Workload("ranges", ranges, 1000, "keys", methods(KV="Range RangeStream Txn DeleteRange Compact"), _BOTH),
    Workload("leases", leases, 500, "leases", methods(Lease=_LEASE), _BOTH),
    Workload("elections", elections, 500, "bytes", methods(Lock="Lock Unlock", Election=_ELECTION), _BOTH),
    Workload("users", users, 30, "users", methods(Auth=_AUTH), _BOTH),
    Workload("maintenance", maintenance, 2000, "keys", methods(Maintenance=_MAINTENANCE, Cluster="MemberList"), _BOTH),
    Workload("health", health, 1000, "keys", methods(Health="Check Watch") + [f"GET {path}" for path in PAGES]),
]
