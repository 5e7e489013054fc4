"""Runs a service's function without a cluster, for unit tests."""

from collections.abc import Iterable, Mapping
from contextlib import suppress

from ._calls import UPGRADE_TIMERS, Execute, run_calls, with_upgrade
from ._state import Failed, Message, Refused, Stored, plain_text

__all__ = ["Service"]


class Service:
    """A service whose state is the dictionary `state`. A test may change its attributes between calls.

    `events` collects the topic and the text of each event, and `timers` has the time and the operation of each timer, by name.
    The limits that a cluster sets on keys, values and results, and its quota, are not checked.
    """

    def __init__(
        self,
        execute: Execute,
        state: Mapping[str, str] | None = None,
        *,
        version: int = 1,
        accounts: Iterable[str] = (),
        upgrade: Execute | None = None,
    ) -> None:
        self.state = dict(state or {})
        self.time = 1_800_000_000_000_000
        self.version = version
        self.accounts = list(accounts)
        self.events: list[tuple[str, str]] = []
        self.timers: dict[str, tuple[int, str]] = {}
        self._execute = with_upgrade(execute, upgrade)
        self._has_upgrade = upgrade is not None

    def call(self, client: str, operation: str, *, user: str | None = None) -> str:
        """Returns the call's result and applies its effects, or raises `Refused` or `Failed`. `client` is also the call's account."""
        return self._run({"client": client, "user": user, "operation": operation}, read=False)

    def read(self, client: str, operation: str, *, user: str | None = None) -> str:
        """Like `call`, but also raises `Refused` if the function has an effect or uses the time."""
        return self._run({"client": client, "user": user, "operation": operation}, read=True)

    def wait(self, seconds: float) -> None:
        """Advances the time, and runs each timer when it falls due. A timer whose call fails raises `Failed`."""
        end = self.time + round(seconds * 1_000_000)
        while due := [(time, name) for name, (time, _) in self.timers.items() if time <= end]:
            time, name = min(due)
            self.time = max(self.time, time)
            self._run_timer(name, self.timers.pop(name)[1])
        self.time = end

    def switch(self, version: int) -> None:
        """Switches to a version and runs the first call of its upgrade. `wait(0)` runs the further ones."""
        if version <= self.version:
            raise ValueError(f"the service has version {self.version}, and a switch must raise it")
        earlier, self.version = self.version, version
        if self._has_upgrade:
            self._run_timer(f"{UPGRADE_TIMERS}from/{earlier}", "")

    def _run_timer(self, name: str, operation: str) -> None:
        with suppress(Refused):
            self._run({"client": "", "timer": name, "operation": operation}, read=False)

    def _run(self, call: Message, *, read: bool) -> str:
        request: Message = {"version": self.version, "accounts": sorted(self.accounts), "calls": [call]}
        if not read:
            request |= {"time": self.time, "separate_writes": True}
        done = run_calls(Stored(self._answer), self._execute, request, read=read)
        if "too_large" in done:
            raise Refused("the result and the writes are too large")
        if "errors" in done:
            raise Failed(done["errors"][0]["text"])
        [result] = done["results"]
        if result is None:
            raise Refused("the operation is not a read")
        if "refused" in result:
            raise Refused(result["refused"])
        self._apply(done)
        return str(result["ok"])

    def _apply(self, done: Message) -> None:
        for writes in done.get("separate_writes", []):
            for key, value in writes.items():
                if value is None:
                    self.state.pop(key, None)
                else:
                    self.state[key] = value
        self.events += [(event["topic"], event["text"]) for event in done.get("events", [])]
        for change in done.get("timers", []):
            if timer := change["timer"]:
                self.timers[change["name"]] = (timer["time"], timer["operation"])
            else:
                self.timers.pop(change["name"], None)

    def _answer(self, question: Message) -> Message:
        if "get" in question:
            return {"values": [None if key not in self.state else plain_text(self.state[key]) for key in question["get"]]}
        bounds = question["range"]
        keys = sorted(key for key in self.state if bounds["from"] <= key and ("to" not in bounds or key < bounds["to"]))
        return {"entries": [(key, self.state[key]) for key in keys[: bounds["limit"]]], "more": len(keys) > bounds["limit"]}
