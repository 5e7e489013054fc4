"""A call as the service's function sees it."""

from ._state import Message, Refused, plain_text

NOT_MIGRATED = "events and timers need a cluster that has migrated"
TIME_OUT_OF_RANGE = "the time of a timer is out of range"

# The list of the `done` that an event or a change of a timer belongs to, and its fields.
Effect = tuple[str, Message]


class NeedsOrdering(Exception):
    """A read has asked for the time."""


class Call:
    """One operation of a client or a timer.

    `operation` is its text, and `client` is the caller's signing key in hexadecimal. Identify callers by `account`, since keys change.
    """

    __slots__ = ("_asked_time", "_effects", "_fields", "_request", "client", "operation")

    def __init__(self, fields: Message, request: Message, effects: list[Effect]) -> None:
        self.client: str = fields["client"]
        self.operation: str = fields["operation"]
        self._fields = fields
        self._request = request
        self._effects = effects
        self._asked_time = False

    @property
    def account(self) -> str:
        """The name of the caller's account. It is `client` if no account lists the caller, and empty for a timer."""
        return self._fields.get("account") or self.client

    @property
    def user(self) -> str | None:
        """The user within that account, if the caller is one."""
        return self._fields.get("user")

    @property
    def timer(self) -> str | None:
        """The name of the timer that makes this call, or None if a client does."""
        return self._fields.get("timer")

    @property
    def accounts(self) -> tuple[str, ...]:
        """The sorted names of the cluster's accounts that have a key."""
        return tuple(self._request.get("accounts", ()))

    @property
    def version(self) -> int:
        """The version of the service that the cluster runs."""
        return int(self._request["version"])

    @property
    def time(self) -> int:
        """The agreed time in microseconds since 1970. A call that uses it cannot be answered as a read."""
        if "time" not in self._request:
            self._asked_time = True
            raise NeedsOrdering
        return int(self._request["time"])

    def emit(self, topic: str, text: str) -> None:
        """Adds an event to the feed, if this call succeeds."""
        self._add("events", {"topic": plain_text(topic), "text": plain_text(text)})

    def schedule(self, name: str, time: int, operation: str) -> None:
        """Makes the cluster call `operation` once, not before `time`. It replaces any timer with that name."""
        if not isinstance(time, int):
            raise TypeError(f"the time must be an int of microseconds, not {type(time).__name__}")
        if not 0 <= time < 1 << 64:
            raise Refused(TIME_OUT_OF_RANGE)
        self._add("timers", {"name": plain_text(name), "timer": {"time": int(time), "operation": plain_text(operation)}})

    def cancel(self, name: str) -> None:
        """Removes a timer, if it exists."""
        self._add("timers", {"name": plain_text(name), "timer": None})

    def _add(self, kind: str, fields: Message) -> None:
        if "accounts" not in self._request:
            raise Refused(NOT_MIGRATED)
        self._effects.append((kind, fields))
