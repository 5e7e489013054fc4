#!/usr/bin/env python3
"""Verify a PBFT receipt against its cluster's genesis, as docs/reference/receipt-format.md specifies. Needs only Python 3.11."""

import argparse
import base64
import codecs
import functools
import hashlib
import os
import re
import sys
import tomllib
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import NamedTuple, TypeVar

T = TypeVar("T")

MAX_FILE_BYTES = 64 * 1024 * 1024
BEGIN = "-----BEGIN PBFT RECEIPT-----"
END = "-----END PBFT RECEIPT-----"
HEADER = b"pbft receipt 1\n"
HAND_OFFS_HEADER = b"pbft hand-offs 1\n"
REQUEST_TAG = 1
CHECKPOINT_TAG = 5
ATTESTATION_TAG = 9


class Invalid(Exception):
    """The receipt proves nothing."""


class Unusable(Exception):
    """A file cannot be used, so there is no verdict on the receipt."""


class BadSetting(ValueError):
    """The genesis is TOML, but a setting in it is wrong."""


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise Invalid(reason)


# Ed25519. Everything here is public, so the arithmetic need not take constant time.

P = 2**255 - 19
L = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P
SQRT_MINUS_ONE = pow(2, (P - 1) // 4, P)
Y_MASK = 2**255 - 1


class Point(NamedTuple):
    """The point (x/z, y/z) in extended coordinates, which need no division to add."""

    x: int
    y: int
    z: int
    t: int

    def plus(self, other: "Point") -> "Point":
        # RFC 8032, section 5.1.4. The formula is complete, so it also doubles.
        a = (self.y - self.x) * (other.y - other.x) % P
        b = (self.y + self.x) * (other.y + other.x) % P
        c = 2 * D * self.t * other.t % P
        d = 2 * self.z * other.z % P
        e, f, g, h = b - a, d - c, d + c, b + a
        return Point(e * f % P, g * h % P, f * g % P, e * h % P)

    def times(self, scalar: int) -> "Point":
        result = Point(0, 1, 1, 0)
        for bit in f"{scalar:b}":
            result = result.plus(result)
            if bit == "1":
                result = result.plus(self)
        return result

    def has_small_order(self) -> bool:
        multiple = self.times(8)
        return multiple.x == 0 and multiple.y == multiple.z


def decode_point(data: bytes) -> Point | None:
    """Accepts encodings that are not canonical, as ZIP-215 demands."""
    number = int.from_bytes(data, "little")
    y = (number & Y_MASK) % P
    square = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    x = pow(square, (P + 3) // 8, P)
    if x * x % P != square:
        x = x * SQRT_MINUS_ONE % P
    if x * x % P != square:
        return None
    if x % 2 != number >> 255:
        x = -x % P
    return Point(x, y, 1, x * y % P)


BASE = decode_point(bytes.fromhex("58" + "66" * 31))


@functools.lru_cache(maxsize=65536)  # The blocks of one file repeat the same hand-offs.
def is_signed(key: bytes, digest: bytes, signature: bytes) -> bool:
    assert BASE is not None
    a = decode_point(key)
    r = decode_point(signature[:32])
    s = int.from_bytes(signature[32:], "little")
    if a is None or r is None or s >= L:
        return False
    # Anyone can sign for a key of small order.
    if int.from_bytes(key, "little") & Y_MASK >= P or a.has_small_order():
        return False
    k = int.from_bytes(hashlib.sha512(signature[:32] + key + digest).digest(), "little") % L
    # [L - S]B is -[S]B, so the cofactored equation holds if 8 times this sum is the identity.
    difference = r.plus(a.times(k)).plus(BASE.times(L - s))
    return difference.has_small_order()


# Encoding


def little(number: int, size: int) -> bytes:
    return number.to_bytes(size, "little")


def string(data: bytes) -> bytes:
    return little(len(data), 8) + data


def quoted(data: bytes) -> str:
    """Escapes all but printable ASCII, so that a user's text cannot pose as a line of ours, or as a key that looks alike."""
    return repr(data).removeprefix("b")


def domain_hash(domain: str, data: bytes) -> bytes:
    return hashlib.sha256(string(domain.encode()) + data).digest()


def message(cluster_id: bytes, epoch: int, tag: int, body: bytes) -> bytes:
    return domain_hash("pbft signature", little(1, 2) + cluster_id + little(epoch, 8) + little(tag, 1) + body)


@dataclass(frozen=True)
class KeyPair:
    signing: bytes
    transport: bytes


@dataclass(frozen=True)
class Vote:
    replica: int
    signature: bytes


@dataclass
class Reader:
    data: bytes
    position: int = 0

    def remaining(self) -> int:
        return len(self.data) - self.position

    def since(self, start: int) -> bytes:
        return self.data[start : self.position]

    def take(self, size: int) -> bytes:
        require(size <= self.remaining(), "a field is cut short, or its length is wrong")
        self.position += size
        return self.since(self.position - size)

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), "little")

    def string(self) -> bytes:
        return self.take(self.number(8))

    def text(self) -> str:
        try:
            return self.string().decode()
        except UnicodeDecodeError:
            raise Invalid("a text is not UTF-8") from None

    def key(self) -> bytes:
        return self.take(32)

    def key_pair(self) -> KeyPair:
        return KeyPair(signing=self.key(), transport=self.key())

    def vote(self) -> Vote:
        return Vote(replica=self.number(4), signature=self.take(64))

    def list_of(self, read_item: Callable[[], T]) -> list[T]:
        count = self.number(8)
        # No item is shorter than 8 bytes.
        require(count * 8 <= self.remaining(), "a list is cut short, or its count is wrong")
        return [read_item() for _ in range(count)]

    def is_present(self) -> bool:
        flag = self.number(1)
        require(flag <= 1, "an optional field begins with neither 0 nor 1")
        return flag == 1

    def optional(self, read_item: Callable[[], T]) -> T | None:
        return read_item() if self.is_present() else None

    def address(self) -> str:
        """Returns the address in words."""
        tag = self.number(4)
        require(tag <= 1, f"an address has the unknown tag {tag}")
        if tag == 0:
            return f"the address that each config.toml lists for replica {self.number(4)}"
        for_replicas = quoted(self.text().encode())
        for_clients = quoted(self.text().encode())
        return for_replicas if for_replicas == for_clients else f"{for_replicas} (for clients, {for_clients})"

    def finish(self, name: str) -> None:
        require(self.remaining() == 0, f"bytes follow the last field of the {name}")


# The genesis. The defaults are listed in the order in which the cluster id covers them.

PARAMETERS = {
    "checkpoint_interval": 64,
    "log_window": 256,
    "requests_in_flight": 256,
    "max_request_bytes": 2097152,
    "max_operations": 1024,
    "max_batch_bytes": 4194304,
    "max_clients": 10000,
    "max_cached_result_bytes": 33554432,
}
SERVICE_LIMITS = {"max_key_bytes": 4096, "max_value_bytes": 1048576, "max_range_entries": 1000, "max_result_bytes": 4194304}
UNITS = {"KiB": 1024, "MiB": 1024**2, "GiB": 1024**3, "kB": 1000, "MB": 1000**2, "GB": 1000**3}


@dataclass(frozen=True)
class Genesis:
    cluster_id: bytes
    service: str
    is_program: bool
    replicas: list[KeyPair]
    operators: list[KeyPair]
    clients: list[KeyPair]
    threshold: int


class Table:
    """A TOML table. Each setting is removed when it is read, so those that remain are unknown."""

    def __init__(self, settings: object, place: str) -> None:
        if not isinstance(settings, dict):
            raise BadSetting(f"{place} must be a table")
        self.settings: dict[str, object] = settings
        self.place = place

    def take(self, name: str, kind: type[T], expected: str, default: T | None = None) -> T:
        value = self.settings.pop(name, default)
        if not isinstance(value, kind):
            raise BadSetting(f"`{name}` in {self.place} must be set to {expected}")
        return value

    def encoded_number(self, name: str, default: int, size: int) -> bytes:
        value = self.settings.pop(name, default)
        if isinstance(value, str) and name.endswith("_bytes"):
            match = re.fullmatch(r"([0-9]{1,20}) *([A-Za-z]+)", value)
            if match is None or match[2] not in UNITS:
                raise BadSetting(f"`{name}` in {self.place} must be a number, or a whole number of {', '.join(UNITS)}")
            value = int(match[1]) * UNITS[match[2]]
        if type(value) is not int or not 0 <= value < 256**size:
            raise BadSetting(f"`{name}` in {self.place} must be a whole number from 0 to {256**size - 1}")
        return little(value, size)

    def key(self, name: str) -> bytes:
        digits = self.take(name, str, "64 hexadecimal digits")
        if not re.fullmatch(r"[0-9a-fA-F]{64}", digits):
            raise BadSetting(f"`{name}` in {self.place} must be set to 64 hexadecimal digits")
        return bytes.fromhex(digits)

    def key_pairs(self, name: str) -> list[KeyPair]:
        pairs = []
        for index, settings in enumerate(self.take(name, list, "a list of tables", [])):
            entry = Table(settings, f"entry {index + 1} of [[{name}]]")
            pairs.append(KeyPair(entry.key("signing_key"), entry.key("transport_key")))
            entry.finish()
        return pairs

    def finish(self) -> None:
        if self.settings:
            raise BadSetting(f"{self.place} has the unknown setting {min(self.settings)!a}")


def parse_genesis(text: str) -> Genesis:
    top = Table(tomllib.loads(text), "the top level")
    if "cluster_format" in top.settings:
        raise BadSetting("it is a cluster.toml, but this verifier needs the genesis.toml that every home has")
    encoded = string(top.take("name", str, "text").encode())
    encoded += little(top.take("test_network", bool, "true or false"), 1)

    parameters = Table(top.take("parameters", dict, "a table", {}), "[parameters]")
    for name, default in PARAMETERS.items():
        encoded += parameters.encoded_number(name, default, 8)
    threshold = None
    if "first_threshold" in parameters.settings:
        number = parameters.encoded_number("first_threshold", 0, 4)
        encoded += little(1, 1) + number
        threshold = int.from_bytes(number, "little")
    parameters.finish()

    service = Table(top.take("service", dict, "a table", {}), "[service]")
    service_name = service.take("name", str, "text", "kv")
    encoded += string(service_name.encode())
    for name, default in SERVICE_LIMITS.items():
        encoded += service.encoded_number(name, default, 8)
    encoded += service.encoded_number("buckets", 16384, 4)
    is_program = service.take("program", bool, "true or false", False)
    if is_program:
        encoded += little(1, 1)
    if "first_version" in service.settings:
        encoded += little(2, 1) + service.encoded_number("first_version", 0, 4)
    if "first_quota_bytes" in service.settings:
        encoded += little(3, 1) + service.encoded_number("first_quota_bytes", 0, 8)
    if "first_state" in service.settings:
        encoded += little(0, 1) + service.key("first_state")
    service.finish()

    replicas = top.key_pairs("replicas")
    operators = top.key_pairs("operators")
    clients = top.key_pairs("clients")
    top.finish()
    # Without replicas, f + 1 would be 0, and a receipt would need no attestation.
    if not replicas:
        raise BadSetting("it has no [[replicas]]")
    for pairs in (replicas, operators, clients):
        encoded += little(len(pairs), 8)
        encoded += b"".join(pair.signing + pair.transport for pair in pairs)
    if threshold is None:
        threshold = len(operators) // 2 + 1
    return Genesis(domain_hash("pbft genesis", encoded), service_name, is_program, replicas, operators, clients, threshold)


# Configurations and hand-offs


class Configuration:
    """Who may sign in one epoch. It begins as epoch 0, and each hand-off advances it."""

    def __init__(self, genesis: Genesis) -> None:
        self.cluster_id = genesis.cluster_id
        self.epoch = 0
        self.digest = genesis.cluster_id
        self.replicas = [pair.signing for pair in genesis.replicas]
        self.operators = {pair.signing for pair in genesis.operators}
        self.threshold = genesis.threshold
        self.used_keys: set[bytes] = set()
        for pair in genesis.replicas + genesis.operators + genesis.clients:
            self.used_keys.update((pair.signing, pair.transport))

    def faults(self) -> int:
        return (len(self.replicas) - 1) // 3

    def quorum(self) -> int:
        # The second 1 rounds up.
        return (len(self.replicas) + self.faults() + 1 + 1) // 2

    def check_votes(self, votes: list[Vote], tag: int, body: bytes, name: str) -> None:
        require(len({vote.replica for vote in votes}) == len(votes), f"a replica has more than one {name}")
        for vote in votes:
            require(vote.replica < len(self.replicas), f"epoch {self.epoch} has no replica {vote.replica}")
            digest = message(self.cluster_id, self.epoch, tag, body + little(vote.replica, 4))
            key = self.replicas[vote.replica]
            require(is_signed(key, digest, vote.signature), f"the {name} of replica {vote.replica} has a wrong signature")


@dataclass
class Amendment:
    """The effects of an amendment. With both a leaving and a joining replica, it replaces one by the other."""

    added_operators: list[KeyPair] = field(default_factory=list)
    removed_operators: list[bytes] = field(default_factory=list)
    threshold: int | None = None
    leaving_replica: int | None = None
    joining_replica: KeyPair | None = None
    # The remaining fields do not change who may sign, and are only printed.
    address: str | None = None
    settings: dict[str, int] = field(default_factory=dict)
    added_clients: list[KeyPair] = field(default_factory=list)
    revoked_clients: list[bytes] = field(default_factory=list)
    policy_edits: bytes = b""


def read_amendment(reader: Reader) -> Amendment:
    amendment = Amendment()
    match reader.number(4):
        case 0:
            amendment.joining_replica = reader.key_pair()
            amendment.address = reader.address()
        case 1:
            amendment.leaving_replica = reader.number(4)
        case 2:
            amendment.leaving_replica = reader.number(4)
            amendment.joining_replica = reader.key_pair()
            amendment.address = reader.optional(reader.address)
        case 3:
            read_operators(reader, amendment)
        case 4:
            amendment.settings = {name: reader.number(8) for name in PARAMETERS}
        case 5:
            amendment.settings = {"the protocol version": reader.number(2), "the service version": reader.number(4)}
        case 6:
            amendment.settings = {"the quota in bytes": reader.number(8)}
        case 7:
            amendment.leaving_replica = reader.optional(lambda: reader.number(4))
            if reader.is_present():
                amendment.joining_replica = reader.key_pair()
                amendment.address = reader.address()
            read_operators(reader, amendment)
            amendment.added_clients = reader.list_of(reader.key_pair)
            amendment.revoked_clients = reader.list_of(reader.key)
            reader.take(8)  # The policy's revision.
            amendment.policy_edits = reader.string()
        case tag:
            raise Invalid(f"the amendment has the unknown tag {tag}")
    return amendment


def read_operators(reader: Reader, amendment: Amendment) -> None:
    amendment.added_operators = reader.list_of(reader.key_pair)
    amendment.removed_operators = reader.list_of(reader.key)
    amendment.threshold = reader.number(4)


def admit(pair: KeyPair, configuration: Configuration) -> bytes:
    """Records the keys of a new member, and returns its signing key."""
    for key in (pair.signing, pair.transport):
        require(key not in configuration.used_keys, "the amendment adds a key that was already used")
        configuration.used_keys.add(key)
    return pair.signing


def apply_amendment(amendment: Amendment, configuration: Configuration) -> None:
    replicas = configuration.replicas
    position = len(replicas)
    if amendment.leaving_replica is not None:
        position = amendment.leaving_replica
        require(position < len(replicas), f"the amendment names replica {position}, which does not exist")
        del replicas[position]
    if amendment.joining_replica is not None:
        replicas.insert(position, admit(amendment.joining_replica, configuration))
    require(4 <= len(replicas) <= 100, f"the amendment leaves {len(replicas)} replicas, but there must be 4 to 100")

    operators = configuration.operators
    require(operators.issuperset(amendment.removed_operators), "the amendment removes an operator that does not exist")
    operators.difference_update(amendment.removed_operators)
    for pair in amendment.added_operators:
        operators.add(admit(pair, configuration))
    if amendment.threshold is not None:
        configuration.threshold = amendment.threshold
    require(1 <= configuration.threshold <= len(operators), "the threshold is not between 1 and the number of operators")


def check_approvals(reader: Reader, change_digest: bytes, configuration: Configuration) -> None:
    approvers: set[bytes] = set()
    for _ in range(reader.number(8)):
        key = reader.key()
        signature = reader.take(64)
        require(key in configuration.operators, "an approval is not from an operator")
        require(key not in approvers, "an operator approves twice")
        require(is_signed(key, change_digest, signature), "an approval has a wrong signature")
        approvers.add(key)
    needed = configuration.threshold
    require(len(approvers) >= needed, f"too few operators approve: {len(approvers)} instead of {needed}")


def check_end_of_epoch(reader: Reader, change_digest: bytes, configuration: Configuration) -> None:
    first_view = reader.take(8)
    start = reader.position
    sequence = reader.take(8)
    require(reader.number(8) == configuration.epoch, "the state is of another epoch")
    end_digest = domain_hash("pbft end of epoch", change_digest + first_view)
    require(reader.take(32) == end_digest, "the state does not end the epoch with this change")
    reader.take(32 + 32 + 8)  # Two further digests and a time, which only the state digest covers.
    state_digest = domain_hash("pbft checkpoint", reader.since(start))

    certified = reader.take(8 + 32)
    require(certified == sequence + state_digest, "the certificate is for another state")
    votes = reader.list_of(reader.vote)
    voters = [vote.replica for vote in votes]
    quorum = configuration.quorum()
    require(len(votes) == quorum, f"the certificate must have {quorum} votes, but has {len(votes)}")
    require(voters == sorted(voters), "the certificate's votes are not in ascending order")
    configuration.check_votes(votes, CHECKPOINT_TAG, certified, "vote")


def follow_hand_off(reader: Reader, configuration: Configuration) -> None:
    start = reader.position
    require(reader.take(32) == configuration.cluster_id, "the change is for another cluster")
    require(reader.number(8) == configuration.epoch, "the change is for another epoch")
    require(reader.take(32) == configuration.digest, "the change is for another configuration")
    amendment = read_amendment(reader)
    change_digest = domain_hash("pbft change", reader.since(start))
    check_approvals(reader, change_digest, configuration)
    check_end_of_epoch(reader, change_digest, configuration)
    apply_amendment(amendment, configuration)
    configuration.epoch += 1
    configuration.digest = change_digest


@dataclass(frozen=True)
class Trust:
    """What the verifier knows beyond the genesis."""

    digests: list[bytes]  # Of each known epoch's configuration.
    min_epoch: int


def follow_known_hand_offs(data: bytes, genesis: Genesis) -> Trust:
    """Trusts an epoch if it and each later one have at most f replicas that are no longer members."""
    reader = Reader(data)
    require(reader.take(len(HAND_OFFS_HEADER)) == HAND_OFFS_HEADER, "the header is not `pbft hand-offs 1`")
    configuration = Configuration(genesis)
    digests = [configuration.digest]
    earlier = []
    for _ in range(reader.number(8)):
        earlier.append((set(configuration.replicas), configuration.faults()))
        follow_hand_off(reader, configuration)
        digests.append(configuration.digest)
    reader.finish("file")
    min_epoch = 0
    for epoch, (replicas, faults) in enumerate(earlier):
        if len(replicas.difference(configuration.replicas)) > faults:
            min_epoch = epoch + 1
    return Trust(digests, min_epoch)


# The receipt


@dataclass(frozen=True)
class Receipt:
    """What a valid block proves."""

    client: bytes
    timestamp: int
    epoch: int
    sequence: int
    signers: list[int]
    operations: list[bytes]
    results: list[bytes]


def verify_block(block: bytes, genesis: Genesis, trust: Trust) -> Receipt:
    reader = Reader(block)
    require(reader.take(len(HEADER)) == HEADER, "the header is not `pbft receipt 1`")
    cluster_id = reader.take(32)
    require(
        cluster_id == genesis.cluster_id,
        f"the receipt is of cluster {cluster_id.hex()}, but the genesis is of cluster {genesis.cluster_id.hex()}",
    )
    epoch = reader.number(8)
    request = Reader(reader.string())
    client = request.key()
    timestamp = request.number(8)
    operations = request.list_of(request.string)
    request.finish("request")
    client_signature = reader.take(64)
    sequence = reader.number(8)
    start = reader.position
    results = reader.list_of(reader.string)
    results_digest = domain_hash("pbft results", reader.since(start))
    require(len(results) == len(operations), "the number of results is not the number of operations")
    attestations = reader.list_of(reader.vote)

    configuration = Configuration(genesis)
    require(reader.number(8) == epoch, "the number of hand-offs is not the epoch")
    for ending in range(epoch):
        try:
            follow_hand_off(reader, configuration)
            if configuration.epoch < len(trust.digests):
                require(configuration.digest == trust.digests[configuration.epoch], "the change contradicts the known one")
        except Invalid as error:
            raise Invalid(f"in the hand-off from epoch {ending}, {error}") from None
    reader.finish("receipt")

    request_digest = message(cluster_id, 0, REQUEST_TAG, request.data)
    require(is_signed(client, request_digest, client_signature), "the client's signature is wrong")
    attested = client + little(timestamp, 8) + request_digest + little(sequence, 8) + results_digest
    configuration.check_votes(attestations, ATTESTATION_TAG, attested, "attestation")
    needed = configuration.faults() + 1
    require(len(attestations) >= needed, f"too few replicas attest: {len(attestations)} instead of {needed}")
    require(epoch >= trust.min_epoch, f"the receipt is of epoch {epoch}, but --min-epoch is {trust.min_epoch}")
    signers = sorted(vote.replica for vote in attestations)
    return Receipt(client, timestamp, epoch, sequence, signers, operations, results)


def decode_block(text: str) -> bytes:
    body, end, _ = text.partition(END)
    require(end == END, f"the line {END} is missing")
    # This also drops line ends and the `> ` of quoted mail.
    digits = re.sub(r"[^A-Za-z0-9+/]+", "", body)
    require(len(digits) % 4 != 1, "the base64 has lost or gained characters")
    return base64.b64decode(digits + "=" * (-len(digits) % 4))


def verify_text(text: str, genesis: Genesis, trust: Trust) -> list[Receipt]:
    blocks = text.split(BEGIN)[1:]
    require(len(blocks) > 0, f"the file has no line {BEGIN}")
    receipts = []
    for index, block in enumerate(blocks):
        try:
            receipts.append(verify_block(decode_block(block), genesis, trust))
        except Invalid as error:
            place = f"block {index + 1} of {len(blocks)}: " if len(blocks) > 1 else ""
            raise Invalid(f"{place}{error}") from None
    return receipts


# The register. The functions whose names begin with `read_` return the item in words.

COMMAND_PREFIX = b"\xfe\xff\xff\xff"
LOGIN_PREFIX = b"\xfd\xff\xff\xff"
GATEWAY_CALL = b"\xffcall:"
GATEWAY_ANSWER = b"\xffanswer:"
REGISTER_COMMAND_TAG = 22
REGISTER_RESPONSE_TAG = 14


def indented(lines: list[str]) -> list[str]:
    return [f"  {line}" for line in lines]


def read_name(reader: Reader) -> str:
    return quoted(reader.string())


def read_keys(reader: Reader) -> str:
    return ", ".join(key.hex() for key in reader.list_of(reader.key))


def read_time(reader: Reader) -> str:
    microseconds = reader.number(8)
    try:
        return (datetime(1970, 1, 1) + timedelta(microseconds=microseconds)).isoformat(timespec="microseconds") + "Z"
    except OverflowError:
        return f"{microseconds} microseconds after 1970"


def read_range(reader: Reader) -> str:
    start = reader.string()
    end = reader.optional(reader.string)
    if end is None:
        return "all keys" if start <= b"\0" else f"the keys from {quoted(start)} on"
    if end == start + b"\0":
        return f"the key {quoted(start)}"
    if start and start[-1] < 255 and end == start[:-1] + bytes([start[-1] + 1]):
        return f"the keys that begin with {quoted(start)}"
    return f"the keys from {quoted(start)} to before {quoted(end)}"


def read_guard(reader: Reader) -> str:
    keys = read_range(reader)
    accounts = reader.list_of(lambda: read_name(reader))
    return f"the approval of {reader.number(4)} of [{', '.join(accounts)}] for changes to {keys}"


def read_right(reader: Reader) -> str:
    tag = reader.number(4)
    require(tag <= 1, "unknown right")
    return f"{('read', 'write')[tag]} {read_range(reader)}"


def read_account_edit(reader: Reader) -> str:
    account = read_name(reader)
    match reader.number(4):
        case 0:
            return f"create the account {account}"
        case 1:
            client = reader.key_pair().signing.hex()
            rights = f"as its user {read_name(reader)}" if reader.is_present() else "with all of its rights"
            return f"let client {client} act for {account}, {rights}"
        case 2:
            return f"revoke client {reader.key().hex()} of {account}"
        case 3:
            return f"let {account} {read_right(reader)}"
        case 4:
            return f"no longer let {account} {read_right(reader)}"
        case 5:
            return f"take all rights from {account}"
        case 6:
            return f"{'let' if reader.number(1) else 'no longer let'} {account} discard the history"
        case 7:
            return f"set the quota of {account} to {reader.number(8)} bytes"
        case 8:
            return f"let {account} have at most {reader.number(8)} leases"
    raise Invalid("unknown edit of an account")


def read_edit(reader: Reader) -> str:
    match reader.number(4):
        case 0:
            return read_account_edit(reader)
        case 1:
            return f"require {read_guard(reader)}"
        case 2:
            return f"stop requiring approvals for {read_range(reader)}"
        case 3:
            return f"require {read_guard(reader)}, except to add a new key"
        case 4:
            keys = read_range(reader)
            secret = reader.take(16).hex()
            return f"have clients seal {keys} with the secret {secret}, for which to ask {read_name(reader)}"
        case 5:
            return f"stop sealing {read_range(reader)}"
    raise Invalid("unknown edit of the policy")


def read_edits(reader: Reader) -> list[str]:
    return reader.list_of(lambda: read_edit(reader))


def describe_amendment(amendment: Amendment) -> list[str]:
    lines = []
    if amendment.joining_replica is not None:
        action = "add a replica with" if amendment.leaving_replica is None else f"give replica {amendment.leaving_replica}"
        address = amendment.address or "the same address"
        lines.append(f"{action} the signing key {amendment.joining_replica.signing.hex()}, at {address}")
    elif amendment.leaving_replica is not None:
        lines.append(f"remove replica {amendment.leaving_replica}")
    lines += [f"add operator {pair.signing.hex()}" for pair in amendment.added_operators]
    lines += [f"remove operator {key.hex()}" for key in amendment.removed_operators]
    if amendment.threshold is not None:
        lines.append(f"require {amendment.threshold} signatures for a change")
    lines += [f"add client {pair.signing.hex()}" for pair in amendment.added_clients]
    lines += [f"revoke client {key.hex()}" for key in amendment.revoked_clients]
    lines += [f"set {name} to {value}" for name, value in amendment.settings.items()]
    if amendment.policy_edits:
        lines += read_edits(Reader(amendment.policy_edits))
    return lines


def read_author(reader: Reader) -> tuple[str, list[str]]:
    """Returns the writer, and the accounts that approved."""
    account = read_name(reader)
    client = reader.key().hex()
    user = f", as its user {read_name(reader)}" if reader.is_present() else ""
    return f"account {account} with key {client}{user}", reader.list_of(lambda: read_name(reader))


def read_version(reader: Reader) -> str:
    reader.take(8)  # The revision that created the key.
    revision = reader.number(8)
    reader.take(8)  # The version.
    return f"the value of revision {revision} with SHA-256 {reader.take(32).hex()}"


def read_changed_key(reader: Reader) -> str:
    key = read_name(reader)
    replaced = reader.optional(lambda: read_version(reader))
    written = reader.optional(lambda: read_version(reader))
    words = f"deleted {key}" if written is None else f"put {key}: {written}"
    if replaced is not None:
        words += f"; before, it had {replaced}"
    if reader.is_present():
        writer, _ = read_author(reader)
        words += f", written by {writer}"
    if reader.is_present():
        words += f" at {read_time(reader)}"
    return words


def read_joint_write(reader: Reader) -> tuple[str, list[str]]:
    title = f"joint write {reader.take(32).hex()}"
    proposer, accounts = read_author(reader)
    keys = reader.list_of(reader.key)
    require(len(keys) == len(accounts), "the approving keys do not match the accounts")
    facts = [f"proposed by {proposer}"]
    facts += [f"approved by account {account} with key {key.hex()}" for account, key in zip(accounts, keys)]
    if reader.number(1) == 0:
        facts.append("a comparison failed, so its `failure` operations ran")
    return title, facts + reader.list_of(lambda: read_changed_key(reader))


def read_approvers(reader: Reader) -> list[str]:
    submitter = reader.key().hex()
    return [f"submitted by {submitter}", f"approved by the operators {read_keys(reader)}"]


def read_policy_change(reader: Reader) -> tuple[str, list[str]]:
    proposal = reader.take(32).hex()
    title = f"revision {reader.number(8)} of the policy, by proposal {proposal}"
    facts = read_approvers(reader)
    facts.append(f"replaced the policy with the digest {reader.take(32).hex()}")
    return title, facts + (read_edits(reader) or ["its edits were too large to keep"])


def read_configuration_change(reader: Reader) -> tuple[str, list[str]]:
    start = reader.position
    cluster = reader.take(32).hex()[:8]
    epoch = reader.number(8) + 1
    replaced = reader.take(32).hex()
    amendment = read_amendment(reader)
    proposal = domain_hash("pbft change", reader.since(start)).hex()
    facts = read_approvers(reader)
    facts.append(f"replaced the configuration with the digest {replaced}")
    return f"epoch {epoch} of cluster {cluster}, by proposal {proposal}", facts + describe_amendment(amendment)


def read_entry(reader: Reader) -> list[str]:
    number = reader.number(8)
    time = read_time(reader)
    revision = reader.number(8)
    tag = reader.number(4)
    require(tag <= 2, "unknown kind of entry")
    title, facts = (read_joint_write, read_policy_change, read_configuration_change)[tag](reader)
    return [f"entry {number}, at {time} and the store's revision {revision}: {title}", *indented(facts)]


def read_register_query(reader: Reader) -> str:
    match reader.number(4):
        case 0:
            subject = "what the client may read"
        case 1:
            subject = "the changes of the policy and the cluster"
        case 2:
            subject = f"the joint writes of {read_name(reader)}, without their other keys,"
        case _:
            raise Invalid("unknown scope")
    first = max(reader.number(8), 1)
    skipped = reader.number(4)
    last = reader.number(8)
    words = f"list {subject} in the register, from entry {first} {'on' if last == 2**64 - 1 else f'to {last}'}"
    return f"{words}, skipping {skipped} keys" if skipped else words


def describe_register(operation: Reader, result: Reader) -> str:
    """Describes a page of the register that the store did not refuse, and raises Invalid for anything else."""
    prefix = operation.take(4)
    require(prefix in (COMMAND_PREFIX, LOGIN_PREFIX), "not a command")
    login = ""
    if prefix == LOGIN_PREFIX:
        login = f"as the user {read_name(operation)}, "
        operation.optional(lambda: operation.number(8))  # The generation of the password.
    require(operation.number(4) == REGISTER_COMMAND_TAG, "not a query of the register")
    query = login + read_register_query(operation)
    require(result.number(4) == 0, "refused")
    result.take(8)  # The store's revision.
    require(result.number(4) == REGISTER_RESPONSE_TAG, "not a page of the register")
    lines = [line for entry in result.list_of(lambda: read_entry(result)) for line in entry]
    if result.is_present():
        number = result.number(8)
        lines.append(f"the list continues in entry {number}, after {result.number(4)} of its keys")
    lines.append(f"the register had {result.number(8)} entries")
    operation.finish("operation")
    result.finish("result")
    return "\n    ".join([query, *lines])


# Output


def describe_plain(operation: Reader, result: Reader) -> str:
    """Describes a put or get that the store did not refuse, and raises Invalid for anything else."""
    put = little(0, 4) + little(0, 4)
    get = little(0, 4) + little(1, 4)
    kind = operation.take(8)
    require(kind in (put, get) and result.take(8) == kind, "not a plain put or get")
    key = operation.string()
    revision = result.number(8)
    if kind == put:
        words = f"put {quoted(key)} = {quoted(operation.string())}: stored at revision {revision}"
        if result.is_present():
            result.take(8)
    elif result.is_present():
        require(result.string() == key, "the entry is for another key")
        words = f"get {quoted(key)}: the value was {quoted(result.string())} at revision {revision}"
        result.take(4 * 8)
    else:
        words = f"get {quoted(key)}: the key did not exist at revision {revision}"
    operation.finish("operation")
    result.finish("result")
    return words


def describe_call(operation: bytes, result: bytes) -> str:
    """Describes a call of a program. The marks of a read and of a refusal start with a byte that no text contains."""
    read, refused = b"\xffread:", b"\xffrefused:"
    verb = "read" if operation.startswith(read) else "call"
    operation, user = unwrap_operation(operation.removeprefix(read))
    result, number = unwrap_result(result)
    outcome = "refused with" if result.startswith(refused) else "the result was"
    return f"{verb} {quoted(operation)}{user}: {outcome} {quoted(result.removeprefix(refused))}{number}"


def unwrap_operation(operation: bytes) -> tuple[bytes, str]:
    """Returns the text for the program, and words for the user, if a gateway has sent the operation."""
    reader = Reader(operation)
    try:
        require(reader.take(len(GATEWAY_CALL)) == GATEWAY_CALL, "not from a gateway")
        user = ""
        if reader.is_present():
            user = f", for the user {read_name(reader)}"
            reader.optional(lambda: reader.number(8))  # The generation of the password.
        if reader.is_present():
            reader.take(32)  # The digests of the idempotency key and of the certificate's origin.
            reader.optional(lambda: reader.take(32))
        text = reader.string()
        reader.finish("operation")
    except Invalid:
        return operation, ""
    return text, user


def unwrap_result(result: bytes) -> tuple[bytes, str]:
    """Returns the program's result, and words for the call's number, if the answer to a gateway has them."""
    reader = Reader(result)
    try:
        require(reader.take(len(GATEWAY_ANSWER)) == GATEWAY_ANSWER and reader.number(4) == 0, "not a settled call")
        number = reader.number(8)
        inner = reader.string()
        reader.finish("result")
    except Invalid:
        return result, ""
    return inner, f" (call {number})"


def describe(operation: bytes, result: bytes, genesis: Genesis) -> str:
    if genesis.is_program:
        return describe_call(operation, result)
    if genesis.service == "kv":
        for describe_kind in (describe_plain, describe_register):
            try:
                return describe_kind(Reader(operation), Reader(result))
            except Invalid:
                pass  # The receipt is still valid. Only its meaning is unknown to this function.
    return f"hexadecimal {operation.hex() or '(empty)'}, with the result {result.hex() or '(empty)'}"


def print_receipt(receipt: Receipt, genesis: Genesis) -> None:
    print(f"valid: cluster {genesis.cluster_id.hex()[:8]} executed this request at sequence number {receipt.sequence}")
    print(f"  client: {receipt.client.hex()}")
    print(f"  timestamp: {receipt.timestamp}")
    print(f"  epoch: {receipt.epoch}")
    print(f"  signers: replicas {', '.join(map(str, receipt.signers))}")
    for index, operation in enumerate(receipt.operations):
        print(f"  operation {index + 1}: {describe(operation, receipt.results[index], genesis)}")


# The command


def read_bytes(source: str | int, name: str) -> bytes:
    try:
        with open(source, "rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise Unusable(f"cannot read {name}: {error.strerror}. Check the path and its permissions.") from None
    if len(data) > MAX_FILE_BYTES:
        raise Unusable(f"{name} is larger than the limit of 64 MiB. Check that it is the right file.")
    return data


def read_text(source: str | int, name: str, errors: str) -> str:
    data = read_bytes(source, name)
    # Windows PowerShell saves redirected output as UTF-16.
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", errors)


def load_genesis(path: str) -> Genesis:
    name = f"the genesis {path!r}"
    try:
        return parse_genesis(read_text(path, name, errors="strict"))
    except (ValueError, RecursionError) as error:
        raise Unusable(f"cannot use {name}: {error}. Pass an unchanged copy of the cluster's genesis.toml.") from None


def load_trust(genesis_path: str, genesis: Genesis) -> Trust:
    """Reads the hand-offs that a home keeps beside its genesis."""
    path = os.path.join(os.path.dirname(genesis_path), "hand-offs")
    if not os.path.exists(path):
        return Trust([], 0)
    name = f"the hand-offs {path!r}"
    try:
        return follow_known_hand_offs(read_bytes(path, name), genesis)
    except Invalid as error:
        raise Unusable(f"cannot use {name}: {error}. Replace the file, or copy the genesis to another directory.") from None


def run(file: str, genesis_path: str, min_epoch: int | None) -> int:
    genesis = load_genesis(genesis_path)
    trust = load_trust(genesis_path, genesis)
    if min_epoch is not None:
        trust = Trust(trust.digests, min_epoch)
    # The text around the blocks may be in any encoding.
    if file == "-":
        text = read_text(0, "standard input", errors="replace")
    else:
        text = read_text(file, f"the receipt {file!r}", errors="replace")
    try:
        receipts = verify_text(text, genesis, trust)
    except Invalid as error:
        print(f"INVALID: {error}")
        return 1
    for receipt in receipts:
        print_receipt(receipt, genesis)
    return 0


def main() -> int:
    statuses = "The exit status is 0 if the receipt is valid, 1 if it is not, and 2 if a file cannot be used."
    parser = argparse.ArgumentParser(description=__doc__, epilog=statuses)
    parser.add_argument("file", metavar="FILE", help="the receipt, or - for standard input")
    parser.add_argument("--genesis", metavar="GENESIS.toml", required=True, help="the cluster's genesis, from a source you trust")
    epochs = "refuse receipts of earlier epochs; by default, the hand-offs beside the genesis say whose keys are retired"
    parser.add_argument("--min-epoch", metavar="N", type=int, help=epochs)
    arguments = parser.parse_args()
    if arguments.min_epoch is not None and arguments.min_epoch < 0:
        parser.error("--min-epoch must be 0 or more")
    try:
        status = run(arguments.file, arguments.genesis, arguments.min_epoch)
        print(end="", flush=True)
        return status
    except Unusable as error:
        problem = str(error)
    except MemoryError:
        problem = "there is not enough memory for these files. Check that they are the right ones."
    except OSError as error:
        problem = f"cannot write to standard output: {error.strerror}. Send the output somewhere else."
        # Python would otherwise fail again when it flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    except KeyboardInterrupt:
        return 130
    print(f"error: {problem}", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
