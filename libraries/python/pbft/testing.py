"""Runs a service's function without a cluster, for unit tests."""

from collections.abc import Mapping

from ._calls import Execute, run_calls
from ._state import Message, Refused, Stored

__all__ = ["Service"]


class Service:
    """A service whose state is the dictionary `state`. A test may change `state`, `time` and `version` between calls.

    The limits that a cluster sets on keys, values and results, and its quota, are not checked.
    """

    def __init__(self, execute: Execute, state: Mapping[str, str] | None = None, *, version: int = 1) -> None:
        self.state = dict(state or {})
        self.time = 1_800_000_000_000_000
        self.version = version
        self._execute = execute

    def call(self, client: str, operation: str) -> str:
        """Returns the call's result and applies its writes, or raises `Refused`."""
        return self._run(client, operation, read=False)

    def read(self, client: str, operation: str) -> str:
        """Like `call`, but also raises `Refused` if the function writes or uses the time."""
        return self._run(client, operation, read=True)

    def _run(self, client: str, operation: str, *, read: bool) -> str:
        request: Message = {"version": self.version, "calls": [{"client": client, "operation": operation}]}
        if not read:
            request["time"] = self.time
        done = run_calls(Stored(self._answer), self._execute, request, read=read)
        if "too_large" in done:
            raise Refused("the result and the writes are too large")
        [result] = done["results"]
        if result is None:
            raise Refused("the operation is not a read")
        if "refused" in result:
            raise Refused(result["refused"])
        for key, value in done.get("writes", {}).items():
            if value is None:
                self.state.pop(key, None)
            else:
                self.state[key] = value
        return str(result["ok"])

    def _answer(self, question: Message) -> Message:
        if "get" in question:
            return {"values": [self.state.get(key) for key in question["get"]]}
        bounds = question["range"]
        keys = sorted(key for key in self.state if bounds["from"] <= key and ("to" not in bounds or key < bounds["to"]))
        return {"entries": [(key, self.state[key]) for key in keys[: bounds["limit"]]], "more": len(keys) > bounds["limit"]}
