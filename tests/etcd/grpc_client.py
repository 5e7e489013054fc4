"""A minimal single-threaded gRPC client over cleartext HTTP/2, so that no library's threads distort the benchmark's times.

It does not decode response headers: a call that ends without a message has failed.
"""

import functools
import select
import socket
import struct
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from harness import HOST, TIMEOUT, Failure, expect

_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GO_AWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_INITIAL_WINDOW_SETTING = 4
_DEFAULT_WINDOW, _MAX_FRAME, _RECEIVE_WINDOW = 65535, 16384, 1 << 30

# Gets each response message, or None if the call fails.
Handler = Callable[[bytes | None], None]


def message(fields: dict[int, int | bytes]) -> bytes:
    """Encodes a protobuf message from its field numbers and values."""
    return b"".join(
        _varint(number << 3) + _varint(value) if isinstance(value, int) else _varint(number << 3 | 2) + _varint(len(value)) + value
        for number, value in fields.items()
    )


def parse(data: bytes) -> dict[int, Any]:
    """Decodes a protobuf message of integers and byte strings. The last value of a repeated field wins."""
    return dict(fields_of(data))


def fields_of(data: bytes) -> Iterator[tuple[int, Any]]:
    """The number and the value of each field, in order."""
    position = 0
    while position < len(data):
        tag, position = _read_varint(data, position)
        value, position = _read_varint(data, position)
        if tag & 7 == 2:
            yield tag >> 3, data[position : position + value]
            position += value
        else:
            yield tag >> 3, value


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)


@functools.cache
def _header(name: str, value: str) -> bytes:
    """An HPACK literal without indexing."""
    length = bytes([len(value)]) if len(value) < 127 else b"\x7f" + _varint(len(value) - 127)
    return bytes([0, len(name)]) + name.encode() + length + value.encode()


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte, position = data[position], position + 1
        value, shift = value | (byte & 127) << shift, shift + 7
        if byte < 128:
            return value, position


@dataclass
class _Stream:
    handler: Handler
    is_unary: bool
    window: int
    unsent: bytearray = field(default_factory=bytearray)
    received: bytearray = field(default_factory=bytearray)
    answered: bool = False


class Connection:
    def __init__(self, port: int, host: str = HOST) -> None:
        self._socket = socket.create_connection((host, port), TIMEOUT)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._streams: dict[int, _Stream] = {}
        # The streams with unsent data, oldest first.
        self._sending: dict[int, _Stream] = {}
        self._next_stream = 1
        self._window = self._initial_window = _DEFAULT_WINDOW
        self._unacknowledged = 0
        self._input = bytearray()
        self._output = bytearray(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self._frame(_SETTINGS, 0, 0, struct.pack(">HI", _INITIAL_WINDOW_SETTING, _RECEIVE_WINDOW))
        self._frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", _RECEIVE_WINDOW))

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def call(self, method: str, request: bytes, handler: Handler) -> None:
        """Starts a unary call, such as KV/Put. A method outside the package etcdserverpb needs its package's name."""
        self.send(self.open(method, handler, is_unary=True), request)

    def open(self, method: str, handler: Handler, is_unary: bool = False, token: str = "") -> int:
        stream, self._next_stream = self._next_stream, self._next_stream + 2
        self._streams[stream] = _Stream(handler, is_unary, self._initial_window)
        path = f"/{method}" if "." in method else f"/etcdserverpb.{method}"
        headers = {":method": "POST", ":scheme": "http", ":path": path, ":authority": HOST}
        headers |= {"content-type": "application/grpc", "te": "trailers"}
        if token:
            headers["token"] = token
        self._frame(_HEADERS, _END_HEADERS, stream, b"".join(_header(name, value) for name, value in headers.items()))
        return stream

    def send(self, stream: int, request: bytes) -> None:
        """Queues a message. `poll` sends it."""
        self._sending[stream] = self._streams[stream]
        self._streams[stream].unsent += struct.pack(">BI", 0, len(request)) + request

    def flush(self) -> None:
        for number, stream in list(self._sending.items()):
            while (size := min(len(stream.unsent), _MAX_FRAME, stream.window, self._window)) > 0:
                is_last = stream.is_unary and size == len(stream.unsent)
                self._frame(_DATA, _END_STREAM if is_last else 0, number, stream.unsent[:size])
                del stream.unsent[:size]
                stream.window -= size
                self._window -= size
            if not stream.unsent:
                del self._sending[number]
        if self._output:
            self._socket.sendall(self._output)
            self._output.clear()

    def receive(self) -> None:
        data = self._socket.recv(1 << 20)
        expect(data, "the server closed the connection")
        self._input += data
        while len(self._input) >= 9 and len(self._input) >= (end := 9 + int.from_bytes(self._input[:3], "big")):
            kind, flags, stream = struct.unpack_from(">BBI", self._input, 3)
            payload = bytes(self._input[9:end])
            del self._input[:end]
            self._handle(kind, flags, stream, payload)

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes | bytearray) -> None:
        self._output += len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload

    def _handle(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        stream = self._streams.get(number)
        if kind == _DATA and stream:
            self._handle_data(stream, payload)
        elif kind == _WINDOW_UPDATE and stream:
            stream.window += int.from_bytes(payload, "big")
        elif kind == _WINDOW_UPDATE and number == 0:
            self._window += int.from_bytes(payload, "big")
        elif kind == _SETTINGS and not flags & _ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(_INITIAL_WINDOW_SETTING, self._initial_window)
            for other in self._streams.values():
                other.window += window - self._initial_window
            self._initial_window = window
            self._frame(_SETTINGS, _ACK, 0, b"")
        elif kind == _PING and not flags & _ACK:
            self._frame(_PING, _ACK, 0, payload)
        elif kind == _GO_AWAY:
            raise Failure(f"the server sent GOAWAY: {payload[4:]!r}")
        if stream and (kind == _RESET or kind == _HEADERS and flags & _END_STREAM):
            del self._streams[number]
            self._sending.pop(number, None)
            if not (stream.is_unary and stream.answered):
                stream.handler(None)

    def _handle_data(self, stream: _Stream, payload: bytes) -> None:
        # Only the connection's window is replenished: no stream of the benchmark receives a gigabyte.
        self._unacknowledged += len(payload)
        if self._unacknowledged > _RECEIVE_WINDOW // 2:
            self._frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", self._unacknowledged))
            self._unacknowledged = 0
        buffer = stream.received
        buffer += payload
        while len(buffer) >= 5 and len(buffer) >= (end := 5 + int.from_bytes(buffer[1:5], "big")):
            response = bytes(buffer[5:end])
            del buffer[:end]
            stream.answered = True
            stream.handler(response)


def poll(connections: Iterable[Connection], timeout: float) -> None:
    """Sends the queued messages, waits for input for at most `timeout` seconds and calls its handlers."""
    for connection in connections:
        connection.flush()
    for connection in select.select(connections, [], [], timeout)[0]:
        connection.receive()


def poll_until(what: str, connections: Iterable[Connection], done: Callable[[], bool], timeout: float = TIMEOUT) -> None:
    deadline = time.monotonic() + timeout
    while not done():
        expect(time.monotonic() < deadline, f"timed out after {timeout:g} s waiting until {what}")
        poll(connections, 1)
