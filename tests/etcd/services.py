"""Calls the Lock, Election, Maintenance and health services with client libraries from PyPI."""

import asyncio
import hashlib

import etcd3gw
import grpc
from etcetra import EtcdClient, HostPortPair
from etcetra.grpc_api import rpc_pb2, rpc_pb2_grpc, v3election_pb2, v3election_pb2_grpc, v3lock_pb2, v3lock_pb2_grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from harness import HOST, TIMEOUT, call, expect, expect_equal, prefix_range, wait_until
from scenarios import Scenario

WORKERS, ROUNDS = 6, 5


def check(scenario: Scenario) -> str:
    ports = [scenario.endpoint.port, scenario.add_endpoint().port]
    scenario.inject()
    asyncio.run(_count_under_a_lock(ports))
    direct = ("grpc.enable_http_proxy", 0)
    one = grpc.insecure_channel(f"{HOST}:{ports[0]}", [direct])
    # On a Unix socket, the library sends such an authority by itself.
    other = grpc.insecure_channel(f"{HOST}:{ports[1]}", [direct, ("grpc.default_authority", "run%2Fetcd.sock")])
    with one, other:
        _cancelled_lock(one, other, ports[0])
        _election(one, other, ports[0])
        _maintenance(one, other)
    client = etcd3gw.client(HOST, ports[0], api_path="/v3/")
    client.session.trust_env = False
    expect(client.members()[0]["peerURLs"], "the member has no peer URL")
    return f"{WORKERS * ROUNDS} turns under one lock, a cancelled lock, an election, hashes, a snapshot and health"


async def _count_under_a_lock(ports: list[int]) -> None:
    """Workers at two endpoints increment a key without a comparison, which loses a count unless the lock excludes them."""

    async def work(port: int) -> None:
        for _ in range(ROUNDS):
            async with EtcdClient(HostPortPair(HOST, port)).with_lock("counter-lock", timeout=TIMEOUT, ttl=60) as store:
                await store.put("counter", str(int(await store.get("counter") or 0) + 1))

    await asyncio.gather(*(work(ports[number % 2]) for number in range(WORKERS)))
    async with EtcdClient(HostPortPair(HOST, ports[0])).connect() as store:
        expect_equal("the counter", await store.get("counter"), str(WORKERS * ROUNDS))


def _grant(channel: grpc.Channel) -> int:
    return int(rpc_pb2_grpc.LeaseStub(channel).LeaseGrant(rpc_pb2.LeaseGrantRequest(TTL=600), TIMEOUT).ID)


def _wait_for_contenders(port: int, name: str, count: int) -> None:
    wait_until(f"{name} has {count} contenders", lambda: int(call(port, "kv/range", prefix_range(f"{name}/")).get("count", 0)) == count)


def _cancelled_lock(one: grpc.Channel, other: grpc.Channel, port: int) -> None:
    first, second = v3lock_pb2_grpc.LockStub(one), v3lock_pb2_grpc.LockStub(other)
    held = first.Lock(v3lock_pb2.LockRequest(name=b"door", lease=_grant(one)), TIMEOUT)
    waiting = second.Lock.future(v3lock_pb2.LockRequest(name=b"door", lease=_grant(one)), TIMEOUT)
    _wait_for_contenders(port, "door", 2)
    waiting.cancel()
    _wait_for_contenders(port, "door", 1)
    second.Unlock(v3lock_pb2.UnlockRequest(key=held.key), TIMEOUT)
    _wait_for_contenders(port, "door", 0)


def _election(one: grpc.Channel, other: grpc.Channel, port: int) -> None:
    first, second = v3election_pb2_grpc.ElectionStub(one), v3election_pb2_grpc.ElectionStub(other)
    office = v3election_pb2.LeaderRequest(name=b"office")
    expect_equal("the leader of nobody", first.Leader.future(office, TIMEOUT).exception().details(), "election: no leader")
    leader = first.Campaign(v3election_pb2.CampaignRequest(name=b"office", lease=_grant(one), value=b"first"), TIMEOUT).leader
    observer = second.Observe(office, TIMEOUT)
    seen = [next(observer).kv.value]
    rival = second.Campaign.future(v3election_pb2.CampaignRequest(name=b"office", lease=_grant(one), value=b"second"), TIMEOUT)
    _wait_for_contenders(port, "office", 2)
    proclamation = v3election_pb2.ProclaimRequest(leader=leader, value=b"news")
    second.Proclaim(proclamation, TIMEOUT)
    seen.append(next(observer).kv.value)
    first.Resign(v3election_pb2.ResignRequest(leader=leader), TIMEOUT)
    expect_equal("the next leader's key", rival.result().leader.key, first.Leader(office, TIMEOUT).kv.key)
    expect_equal("the observed values", [*seen, next(observer).kv.value], [b"first", b"news", b"second"])
    expect_equal("a late proclamation", first.Proclaim.future(proclamation, TIMEOUT).exception().details(), "election: not leader")
    observer.cancel()


def _maintenance(one: grpc.Channel, other: grpc.Channel) -> None:
    first, second = rpc_pb2_grpc.MaintenanceStub(one), rpc_pb2_grpc.MaintenanceStub(other)
    hashes = {stub.HashKV(rpc_pb2.HashKVRequest(), TIMEOUT).hash for stub in (first, second)}
    expect(len(hashes) == 1 and first.Hash(rpc_pb2.HashRequest(), TIMEOUT).hash, f"the endpoints' hashes are {hashes}")
    parts = list(first.Snapshot(rpc_pb2.SnapshotRequest(), TIMEOUT))
    database = b"".join(part.blob for part in parts[:-1])
    expect_equal("the snapshot's last part", (parts[-1].blob, parts[-1].remaining_bytes), (hashlib.sha256(database).digest(), 0))
    health = health_pb2_grpc.HealthStub(one)
    expect_equal("the health", health.Check(health_pb2.HealthCheckRequest(), TIMEOUT).status, health_pb2.HealthCheckResponse.SERVING)
    unknown = health.Check.future(health_pb2.HealthCheckRequest(service="unknown"), TIMEOUT)
    expect_equal("the health of an unknown service", unknown.exception().code(), grpc.StatusCode.NOT_FOUND)
