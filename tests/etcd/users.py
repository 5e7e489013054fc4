"""Compares users, roles and permissions with a real etcd: first an etcdctl script, then seeded calls with random roles."""

import random
import subprocess
from typing import Any

from clusters import Endpoint, start_etcd
from harness import ENVIRONMENT, TIMEOUT, attempt, call, encode, expect, expect_equal, prefix_range
from scenarios import Scenario

Request = tuple[str, dict[str, Any]]

CALLS_PER_SEED: int = 300
PASSWORD: str = "secret"
USERS: list[str] = ["u1", "u2", "u3"]
ROLES: list[str] = ["r1", "r2", "r3"]
KEYS: list[str] = ["a", "b", "bb", "c", "d", "e"]
SCRIPT: str = """\
auth enable
user add root:secret
user add root:other
auth enable
role add root
user grant-role root root
user add app:first
user add certified --no-password
user grant-role app missing
user grant-role missing root
role add shop
role add shop
role grant-permission shop readwrite shop/ --prefix
role grant-permission shop read notice
role grant-permission shop write x --from-key
role grant-permission shop read z a
role get shop
user grant-role app shop
user get app --detail
user list
role list
--user=app:first put open 1
auth enable
get open
user list
--user=app:wrong get shop/1
--user=missing:first get shop/1
--user=app:first put shop/1 tea
--user=app:first get shop/ --prefix
--user=app:first get sho --prefix
--user=app:first put notice 1
--user=app:first put y 1
--user=app:first put y 2 --prev-kv
--user=app:first watch open
--user=app:first user get app
--user=app:first user get root
--user=app:first role get shop
--user=app:first role list
--user=app:first auth disable
--user=root:secret user delete root
--user=root:secret user revoke-role root root
--user=root:secret role delete root
--user=root:secret role get root
--user=root:secret role revoke-permission shop other
--user=root:secret role revoke-permission shop shop/ --prefix
--user=app:first get shop/1
--user=root:secret user passwd app --interactive=false
--user=app:first get notice
--user=app:second get notice
--user=root:secret role delete shop
--user=root:secret user get app
--user=root:secret user revoke-role app shop
--user=root:secret user delete app
--user=root:secret auth disable
get shop/1
auth enable
"""


def require_password(endpoint: Endpoint, name: str, prefix: str) -> None:
    """Enables authentication, with a user that may read and write under a prefix."""
    for user in ("root", name):
        call(endpoint.port, "auth/user/add", {"name": user, "password": PASSWORD})
        call(endpoint.port, "auth/role/add", {"name": user})
        call(endpoint.port, "auth/user/grant", {"user": user, "role": user})
    call(endpoint.port, "auth/role/grant", {"name": name, "perm": prefix_range(prefix) | {"permType": "READWRITE"}})
    call(endpoint.port, "auth/enable", {})
    expect_equal("the status of a read without a login", attempt(endpoint.port, "kv/range", prefix_range(prefix))[0], 400)


def compare(scenario: Scenario, seeds: range) -> str:
    reference = start_etcd(scenario.space, 1, "--unsafe-no-fsync", "--bcrypt-cost=4")[0]
    for line in SCRIPT.splitlines():
        expect_equal(f"etcdctl {line}", _etcdctl(scenario.endpoint, line), _etcdctl(reference, line))
    ours, theirs = _Session(scenario.endpoint), _Session(reference)
    statuses: list[int] = []
    for seed in seeds:
        scenario.inject()
        draw = random.Random(seed)
        for number in range(CALLS_PER_SEED):
            is_admin = draw.random() < 0.3
            user = "root" if is_admin and draw.random() < 0.9 else draw.choice([*USERS * 4, "root", ""])
            request = _admin_request(draw) if is_admin else _data_request(draw)
            # A listed difference: etcd 3.5.16 grants and revokes leases without a login.
            if not user and request[0].startswith("lease/"):
                continue
            # Another one: etcd may keep an earlier grant of the same range beside the new one.
            if user == "root" and request[0] == "auth/role/grant":
                for session in (ours, theirs):
                    session.send(user, _revocation_of(request[1]))
            expected = theirs.send(user, request)
            expect_equal(f"seed {seed}, call {number} as {user!r}: {request}", ours.send(user, request), expected)
            statuses.append(expected[0])
    expect({200, 403} <= set(statuses), "the random roles allow everything or nothing")
    return f"{len(SCRIPT.splitlines())} commands and {len(statuses)} calls alike, of which {statuses.count(403)} were denied"


def _etcdctl(endpoint: Endpoint, line: str) -> tuple[int, str, list[str]]:
    """The exit code, the output, and the errors without the client's log."""
    command = ["etcdctl", f"--endpoints={endpoint.url}", "--dial-timeout=10s", "--command-timeout=20s", *line.split()]
    done = subprocess.run(command, input="second\n", env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return done.returncode, done.stdout, [error for error in done.stderr.splitlines() if not error.startswith("{")]


class _Session:
    """Creates the users on one server, and holds their tokens."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._port = endpoint.port
        self._tokens: dict[str, str] = {"": "", "root": self._log_in("root")}
        for user in USERS:
            self.send("root", ("auth/user/add", {"name": user, "password": PASSWORD}))
            self._tokens[user] = self._log_in(user)

    def _log_in(self, user: str) -> str:
        return str(call(self._port, "auth/authenticate", {"name": user, "password": PASSWORD})["token"])

    def send(self, user: str, request: Request) -> tuple[int, Any]:
        status, answer = attempt(self._port, *request, self._tokens[user])
        return status, _comparable(answer)


def _comparable(answer: Any) -> Any:
    """Drops the headers, which name the server, and `error`, a copy of the message that some builds of etcd omit."""
    if isinstance(answer, dict):
        return {name: _comparable(value) for name, value in answer.items() if name not in ("header", "error")}
    return [_comparable(item) for item in answer] if isinstance(answer, list) else answer


def _keys(draw: random.Random, last: str = "\0") -> dict[str, str]:
    start, end = sorted(draw.sample(KEYS, 2))
    return {"key": encode(start), "range_end": encode(draw.choice(["", "", end, end, last]))}


def _admin_request(draw: random.Random) -> Request:
    user, role = draw.choice(USERS), draw.choice(ROLES)
    permission = _keys(draw) | {"permType": draw.choice(["READ", "WRITE", "READWRITE"])}
    weighted: list[tuple[int, Request]] = [
        (4, ("auth/role/add", {"name": role})),
        (1, ("auth/role/delete", {"role": role})),
        (2, ("auth/role/get", {"role": role})),
        (8, ("auth/role/grant", {"name": role, "perm": permission})),
        (4, ("auth/role/revoke", {"role": role} | _keys(draw))),
        (2, ("auth/user/get", {"name": user})),
        (6, ("auth/user/grant", {"user": user, "role": role})),
        (2, ("auth/user/revoke", {"name": user, "role": role})),
    ]
    return draw.choice([request for weight, request in weighted for _ in range(weight)])


def _revocation_of(grant: dict[str, Any]) -> Request:
    return "auth/role/revoke", {"role": grant["name"], "key": grant["perm"]["key"], "range_end": grant["perm"]["range_end"]}


def _data_request(draw: random.Random) -> Request:
    lease = draw.randint(1, 3)
    put = {"key": encode(draw.choice(KEYS)), "value": encode(str(draw.random())), "prev_kv": draw.random() < 0.3}
    delete = _keys(draw) | {"prev_kv": draw.random() < 0.3}
    # Within a transaction, etcd 3.5.16 returns the previous value of a put without the right to read it.
    steps = [{"request_put": put | {"prev_kv": False}}, {"request_delete_range": delete}, {"request_range": _keys(draw)}]
    condition = _keys(draw) | {"target": "VERSION", "result": "GREATER", "version": 0}
    requests: list[Request] = [
        ("kv/range", _keys(draw)),
        ("kv/put", put),
        ("kv/put", put | {"lease": lease}),
        ("kv/deleterange", delete),
        ("kv/txn", {"compare": [condition], "success": [draw.choice(steps)], "failure": draw.sample(steps, draw.randint(0, 1))}),
        # For a watch without an end, etcd 3.5.16 checks only the first key.
        ("watch", {"create_request": _keys(draw, last="z")}),
        draw.choice([("lease/grant", {"ID": lease, "TTL": 3600}), ("lease/revoke", {"ID": lease})]),
    ]
    return draw.choice(requests)
