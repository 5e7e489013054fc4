"""Clients that make the same call over gRPC or JSON. Encoding and decoding are separate steps, so that a benchmark can leave them out.

The methods and the messages come from the gateway's sources. A request is a dictionary with the field names of etcd.proto.
"""

import base64
import collections
import http.client
import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from grpc_client import Connection, fields_of, message, poll_until
from harness import HOST, TIMEOUT, expect

GATEWAY = Path(__file__).resolve().parents[2] / "crates/gateway"

Request = dict[str, Any]
# Waits for the next response of a call, and returns it undecoded.
Receiver = Callable[[], bytes]


@dataclass
class Method:
    grpc_path: str
    json_paths: list[str]


@dataclass
class Field:
    number: int
    kind: str
    is_repeated: bool


def _read_methods() -> dict[str, Method]:
    source = (GATEWAY / "src/methods.rs").read_text()
    services = dict(re.findall(r'const (\w+): &str = "(.*)";', source))
    table = source.partition("static METHODS")[2].partition("];")[0]
    methods = {}
    for constant, name, paths in re.findall(r'method\((\w+), "(\w+)", Kind::\w+, &\[(.*)\]\)', table):
        service = services[constant]
        json_paths = [f"/v3/{path}" for path in re.findall(r'"(.*?)"', paths)]
        methods[f"{service.rpartition('.')[2]}/{name}"] = Method(f"{service}/{name}", json_paths)
    expect(methods and len(methods) == table.count("method("), "cannot parse the table of methods in methods.rs")
    return methods


def _read_messages() -> dict[str, dict[str, Field]]:
    messages = {}
    for text in (GATEWAY / "proto/etcd.proto").read_text().split("\nmessage ")[1:]:
        fields = re.findall(r"^ *(repeated )?(\w+) (\w+) = (\d+)", text, re.MULTILINE)
        messages[text.split()[0]] = {name: Field(int(number), kind, bool(repeated)) for repeated, kind, name, number in fields}
    return messages


METHODS = _read_methods()
_MESSAGES = _read_messages()
# The messages that are not named after their method. A method with neither a message nor an entry has an empty one.
_SHARED_MESSAGES = {
    "RangeRequest": "KV/RangeStream",
    "CompactionRequest": "KV/Compact",
    "LeaseReference": "Lease/LeaseRevoke Lease/LeaseKeepAlive",
    "HashRequest": "Maintenance/HashKV",
    "ContendRequest": "Lock/Lock Election/Campaign",
    "LeadershipRequest": "Election/Proclaim Election/Resign",
    "LeaderRequest": "Election/Observe",
    "UserRequest": "Auth/UserGet Auth/UserDelete",
    "RoleRequest": "Auth/RoleGet Auth/RoleDelete",
    "HealthCheckRequest": "Health/Check Health/Watch",
    "LeaseResponse": "Lease/LeaseGrant Lease/LeaseKeepAlive",
    "HashResponse": "Maintenance/HashKV",
    "LeaderResponse": "Election/Observe",
    "UsersResponse": "Auth/UserList",
    "RolesResponse": "Auth/UserGet Auth/RoleList",
    "HealthCheckResponse": "Health/Check Health/Watch",
}


def _message_name(method: str, is_response: bool) -> str:
    for name, methods in _SHARED_MESSAGES.items():
        if method in methods.split() and name.endswith("Response") == is_response:
            return name
    suffix = "Response" if is_response else "Request"
    name = method.partition("/")[2] + suffix
    return name if name in _MESSAGES else f"Empty{suffix}"


def _encode(kind: str, request: Request) -> bytes:
    parts = []
    for name, given in request.items():
        field = _MESSAGES[kind][name]
        for value in given if field.is_repeated else [given]:
            if isinstance(value, dict):
                value = _encode(field.kind, value)
            elif isinstance(value, str):
                value = value.encode()
            parts.append(message({field.number: value}))
    return b"".join(parts)


class Reply:
    """A response whose fields are attributes. It decodes a nested message only when that is read."""

    def __init__(self, kind: str, content: bytes | dict[str, Any]) -> None:
        self._fields = _MESSAGES[kind]
        self._is_json = isinstance(content, dict)
        self._values: dict[int | str, list[Any]] = {}
        if isinstance(content, dict):
            self._values = {name: value if isinstance(value, list) else [value] for name, value in content.items()}
        else:
            for number, value in fields_of(content):
                self._values.setdefault(number, []).append(value)

    def __getattr__(self, name: str) -> Any:
        field = self._fields[name]
        values = self._values.get(name if self._is_json else field.number, [])
        if field.is_repeated:
            return [self._convert(field.kind, value) for value in values]
        return self._convert(field.kind, values[-1] if values else b"")

    def _convert(self, kind: str, value: Any) -> Any:
        if kind in _MESSAGES:
            return Reply(kind, value)
        if kind == "bytes":
            return base64.b64decode(value) if self._is_json else value
        if kind == "string":
            return value if isinstance(value, str) else value.decode()
        return int(value or 0)


class GrpcClient:
    def __init__(self, port: int) -> None:
        self.token = ""
        self.connection = Connection(port)
        # The handshake must not count towards the first call.
        self.start("Health/Check", b"")()

    def close(self) -> None:
        self.connection.close()

    @staticmethod
    def row_name(method: str) -> str:
        return method

    @staticmethod
    def encode(method: str, request: Request) -> bytes:
        return _encode(_message_name(method, is_response=False), request)

    @staticmethod
    def decode(method: str, response: bytes) -> Reply:
        return Reply(_message_name(method, is_response=True), response)

    def start(self, method: str, request: bytes) -> Receiver:
        responses: collections.deque[bytes | None] = collections.deque()
        is_only_request = method not in ("Watch/Watch", "Lease/LeaseKeepAlive")
        stream = self.connection.open(METHODS[method].grpc_path, responses.append, is_only_request, self.token)
        self.connection.send(stream, request)

        def receive() -> bytes:
            poll_until(f"{method} is answered", [self.connection], lambda: bool(responses))
            response = responses.popleft()
            expect(response is not None, f"{method} failed")
            return response

        return receive

    def pipeline(self, method: str, requests: Iterable[bytes], in_flight: int) -> list[bytes]:
        """Starts a call whenever the oldest one is answered."""
        pending: collections.deque[Receiver] = collections.deque()
        responses = []
        for request in requests:
            if len(pending) == in_flight:
                responses.append(pending.popleft()())
            pending.append(self.start(method, request))
        return responses + [receive() for receive in pending]


class JsonClient:
    """A stream occupies the connection, so no other call can follow it."""

    def __init__(self, port: int) -> None:
        self.token = ""
        self._connection = http.client.HTTPConnection(HOST, port, timeout=TIMEOUT)
        self.fetch("/version")

    def close(self) -> None:
        self._connection.close()

    @staticmethod
    def row_name(method: str) -> str:
        return f"POST {METHODS[method].json_paths[0]}"

    @staticmethod
    def encode(_method: str, request: Request) -> bytes:
        return json.dumps(request, default=lambda value: base64.b64encode(value).decode()).encode()

    @staticmethod
    def decode(method: str, response: bytes) -> Reply:
        content = json.loads(response)
        expect("error" not in content, f"{method} failed: {response[:300]!r}")
        return Reply(_message_name(method, is_response=True), content.get("result", content))

    def start(self, method: str, request: bytes) -> Receiver:
        response = self._send(METHODS[method].json_paths[0], request)
        is_open_ended = method in ("Watch/Watch", "Election/Observe", "Maintenance/Snapshot")

        def receive() -> bytes:
            content = response.readline() if is_open_ended else response.read()
            expect(content, f"{method} ended without a response")
            return content

        return receive

    def fetch(self, path: str, body: bytes | None = None) -> bytes:
        return self._send(path, body).read()

    def _send(self, path: str, body: bytes | None) -> http.client.HTTPResponse:
        self._connection.request("GET" if body is None else "POST", path, body, {"Authorization": self.token} if self.token else {})
        response = self._connection.getresponse()
        if response.status != 200:
            raise http.client.HTTPException(f"{path} answered {response.status}: {response.read()[:300]!r}")
        return response
