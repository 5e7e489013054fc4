"""Connections to a gateway."""

import json
import random
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from urllib.parse import urlsplit

CONNECTION_ERRORS = (OSError, HTTPException)
FIRST_PAUSE = 0.02
LONGEST_PAUSE = 2.0


class UnixConnection(HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self.path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self.path)


class Connections:
    """Keeps connections open between requests, and gives each to one request at a time."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        parts = urlsplit(url)
        self.idle: list[HTTPConnection] = []
        self.prefix = "" if parts.scheme == "unix" else parts.path.rstrip("/")
        self.create: Callable[[], HTTPConnection]
        if parts.scheme == "https" and parts.hostname:
            self.create = partial(HTTPSConnection, parts.hostname, parts.port or 443, context=tls)
        elif tls is not None:
            raise ValueError(f"tls needs a URL that begins with https://, not {url!r}")
        elif parts.scheme == "http" and parts.hostname:
            self.create = partial(HTTPConnection, parts.hostname, parts.port or 80)
        elif parts.scheme == "unix":
            self.create = partial(UnixConnection, url.removeprefix("unix://"))
        else:
            raise ValueError(f"the gateway's URL must begin with http://, https:// or unix://, not {url!r}")

    @contextmanager
    def request(self, method: str, path: str, timeout: float, body: object, headers: dict[str, str]) -> Iterator[HTTPResponse]:
        # A download is not repeated if the gateway has closed an idle connection, so it gets a new one.
        connection = self.create() if body is None else self.take()
        connection.timeout = timeout
        is_reusable = False
        try:
            if connection.sock:
                connection.sock.settimeout(timeout)
            data = None if body is None else json.dumps(body).encode()
            connection.request(method, self.prefix + path, data, {"Content-Type": "application/json", **headers})
            response = connection.getresponse()
            yield response
            is_reusable = response.isclosed()
        finally:
            if is_reusable:
                self.idle.append(connection)
            else:
                connection.close()

    def take(self) -> HTTPConnection:
        try:
            return self.idle.pop()
        except IndexError:
            return self.create()

    def close(self) -> None:
        while self.idle:
            self.take().close()


def lines(response: HTTPResponse) -> Iterator[bytes]:
    """Yields each complete line as soon as it arrives. Unlike `readline`, it raises if the response is cut short."""
    pending = bytearray()
    while chunk := response.read1(1 << 16):
        pending += chunk
        if b"\n" in chunk:
            *complete, pending = pending.split(b"\n")
            yield from map(bytes, complete)


def pauses() -> Iterator[float]:
    """Yields growing pauses, which are random so that many clients do not return at the same moment."""
    pause = FIRST_PAUSE
    while True:
        yield random.uniform(pause / 2, pause)
        pause = min(2 * pause, LONGEST_PAUSE)
