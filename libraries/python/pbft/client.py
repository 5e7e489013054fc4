"""Calls a service, reads it and follows its feed, through a gateway. The manual is docs/use/python-client.md."""

import json
import logging
import ssl
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPResponse
from typing import Any
from urllib.parse import urlencode

from ._http import CONNECTION_ERRORS, Connections, lines, pauses
from ._state import Failed, Refused

__all__ = ["Answer", "Client", "GatewayError", "Gone", "NoAnswer"]

Json = dict[str, Any]

PASSING_STATUSES = {408, 409, 429, 502, 503, 504}
# A gateway sends a line every 5 s, so a longer silence means that the connection is lost.
FEED_SILENCE = 20


@dataclass(frozen=True)
class Answer:
    """A call's result, its number in the feed, and its receipt if one was asked for."""

    result: str
    number: int | None
    receipt: str | None


class GatewayError(Exception):
    """The gateway has answered with the HTTP `status`. After a call, `key` is its key, because an earlier attempt may have run."""

    key: str | None = None

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Gone(GatewayError):
    """The feed's next call has left the history. Start again from `Client.export`."""


class NoAnswer(Exception):
    """The time has run out, and a call may or may not have run. Repeat it with `key` to find out."""

    def __init__(self, cause: Exception, key: str | None) -> None:
        super().__init__(f"no answer from the gateway: {cause}" + (f"; repeat the call with the key {key}" if key else ""))
        self.key = key


class Client:
    """A client of the gateway at `url`, which begins with `http://`, `https://` or `unix://`. Threads may share it.

    `tls` has the authority to trust and the client's certificate. `login` is the name and the password of a user of the account.
    `timeout` is the number of seconds for which a call or a read is repeated.
    """

    def __init__(
        self, url: str, *, tls: ssl.SSLContext | None = None, login: tuple[str, str] | None = None, timeout: float = 60
    ) -> None:
        self._connections = Connections(url, tls)
        if isinstance(login, str):
            raise TypeError('login must be a pair, as in ("ann", "secret")')
        self._login = {"name": login[0], "password": login[1]} if login else None
        self._token: str | None = None
        self._timeout = timeout

    def call(self, operation: str, *, key: str | int | uuid.UUID | None = None, receipt: bool = False) -> Answer:
        """Runs an operation exactly once, or raises `Refused` or `Failed`.

        All attempts have the same idempotency key. Give your own `key`, such as an order's number, if this process may restart and
        send the call again.
        """
        answer = self._post({"operation": operation, "receipt": receipt}, str(uuid.uuid4() if key is None else key))
        return Answer(answer["result"], answer.get("number"), answer.get("receipt"))

    def read(self, operation: str) -> str:
        """Returns the result of an operation that changes nothing, or raises `Refused` or `Failed`."""
        return str(self._post({"operation": operation, "read": True}, None)["result"])

    def follow(self, after: int | None = None, *, topic: str | None = None) -> Iterator[Json]:
        """Yields each call after the number `after`, or from now on, once and in order. It reconnects for ever, or raises `Gone`."""
        waits = pauses()
        is_down = False
        while True:
            query = urlencode({name: value for name, value in [("after", after), ("topic", topic)] if value is not None})
            try:
                with self._request("GET", f"/v1/calls?{query}", FEED_SILENCE) as response:
                    is_down = False
                    for event in server_sent_events(response):
                        # After an event that ends the stream, the next request gets the reason as its status.
                        if "id" in event:
                            after = int(event["id"])
                        if "id" in event and "data" in event:
                            waits = pauses()
                            yield json.loads(event["data"])
            except (GatewayError, *CONNECTION_ERRORS) as error:
                if not may_pass(error):
                    raise
                if not is_down:
                    logging.getLogger("pbft").warning("the feed is interrupted, and will be tried until it answers: %s", error)
                is_down = True
            time.sleep(next(waits))

    def export(self) -> tuple[int, Iterator[tuple[str, str]]]:
        """Returns the number of the last call, and the entries after it that the caller may read. An incomplete download raises."""
        records = self._state_lines()
        number = next(records)["number"]
        return number, ((record["key"], record["value"]) for record in records if "key" in record)

    def close(self) -> None:
        """Closes the idle connections."""
        self._connections.close()

    def _state_lines(self) -> Iterator[Json]:
        with self._request("GET", "/v1/state", self._timeout) as response:
            yield from map(json.loads, lines(response))

    def _post(self, body: Json, key: str | None) -> Json:
        headers = {} if key is None else {"Idempotency-Key": quoted(key)}
        deadline = time.monotonic() + self._timeout
        waits = pauses()
        while True:
            try:
                with self._request("POST", "/v1/call", max(deadline - time.monotonic(), 0.1), body, headers) as response:
                    answer: Json = json.load(response)
                break
            except (GatewayError, *CONNECTION_ERRORS) as error:
                if isinstance(error, GatewayError):
                    error.key = key
                if not may_pass(error):
                    raise
                pause = next(waits)
                if time.monotonic() + pause >= deadline:
                    raise NoAnswer(error, key) from error
                time.sleep(pause)
        if not answer["ok"]:
            raise (Failed if answer.get("failed") else Refused)(answer["refused"])
        return answer

    @contextmanager
    def _request(
        self, method: str, path: str, timeout: float, body: Json | None = None, headers: dict[str, str] | None = None
    ) -> Iterator[HTTPResponse]:
        """Gives a successful response. It logs in first if that is needed, and again if the login has ended."""
        for is_last_attempt in self._token is None, True:
            authorization = {"Authorization": self._current_token(timeout)} if self._login else {}
            with self._connections.request(method, path, timeout, body, (headers or {}) | authorization) as response:
                if response.status != HTTPStatus.UNAUTHORIZED or is_last_attempt:
                    yield successful(response)
                    return
            self._token = None

    def _current_token(self, timeout: float) -> str:
        token = self._token
        if token is None:
            with self._connections.request("POST", "/v3/auth/authenticate", timeout, self._login, {}) as response:
                token = self._token = str(json.load(successful(response))["token"])
        return token


def successful(response: HTTPResponse) -> HTTPResponse:
    if response.status == HTTPStatus.OK:
        return response
    text = response.read().decode(errors="replace")
    try:
        message = json.loads(text)["message"]
    except (ValueError, LookupError, TypeError):
        # A proxy has answered.
        message = text
    raise (Gone if response.status == HTTPStatus.GONE else GatewayError)(response.status, message)


def may_pass(error: Exception) -> bool:
    """Whether another attempt could succeed."""
    if isinstance(error, GatewayError):
        return error.status in PASSING_STATUSES
    return not isinstance(error, ssl.SSLCertVerificationError | PermissionError)


def quoted(key: str) -> str:
    if not (key.isascii() and key.isprintable()):
        raise ValueError("an idempotency key must be printable ASCII")
    # For such text, JSON has the same escapes as the header.
    return json.dumps(key)


def server_sent_events(response: HTTPResponse) -> Iterator[dict[str, str]]:
    """Yields the fields of each complete event."""
    event: dict[str, str] = {}
    for line in lines(response):
        if line:
            name, _, value = line.decode().partition(": ")
            event[name] = value
        else:
            yield event
            event = {}
