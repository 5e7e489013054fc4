"""The state as a call sees it: its own writes, over those of earlier calls in the message, over the replica's entries."""

import sys
from collections.abc import Callable, ItemsView, Iterable, Iterator, MutableMapping, ValuesView
from typing import Any, TypeVar, overload

from ._ranges import Ranges

# No cluster allows a longer key.
MAX_KEY_BYTES = 1 << 20
MAX_KEYS_PER_GET = 1024
# Keeps a full `get` within the limit of a line.
MAX_PREFETCHED_KEY = 2048
FIRST_PAGE = 16
LARGEST_PAGE = 1024
CACHE_BYTES = 64 << 20
CACHE_ENTRY_OVERHEAD = 160
# More than a question to the replica and its answer need.
EXCHANGE_FRAMES = 16
# Enough for `fetch` to raise the recursion limit and restore it.
FETCH_FRAMES = 2

NOT_UTF8 = "the text is not valid UTF-8"

Message = dict[str, Any]
Ask = Callable[[Message], Message]
# None stands for a key that is deleted or absent.
Entries = dict[str, str | None]
T = TypeVar("T")


class Refused(Exception):
    """Raise `Refused("reason")` to undo the call's writes and give the client the reason."""


class Failed(Exception):
    """Tells a test or a client that a call had no effect because of a defect in the program, such as an exception."""


class Interrupted(BaseException):
    """Ends a dry run that needs the replica. Its argument is the key that is not cached, or None for a range."""


def require_frames(count: int) -> None:
    """Raises RecursionError unless the stack has room for this frame and `count` more."""
    # A comparison would count as a frame too, but only until Python has optimised this code.
    if count:
        require_frames(count - 1)


def plain_text(text: object) -> str:
    """Returns `text` as the replica would send it back. Raises unless it is a string that UTF-8 can encode.

    A subclass, such as an enum, may format, compare or hash in its own way, and only a replica that had cached it would see that.
    """
    if not isinstance(text, str):
        raise TypeError(f"keys, values and results must be str, not {type(text).__name__}")
    plain = str.__str__(text)
    try:
        plain.encode()
    except UnicodeEncodeError:
        raise Refused(NOT_UTF8) from None
    return plain


class Stored:
    """The replica's entries, behind a cache that is emptied when it is full."""

    def __init__(self, ask: Ask) -> None:
        self.ask = ask
        self.cache: Entries = {}
        self.cached_bytes = 0
        self.has_missed = False
        # Set for a dry run. It is interrupted only once, because a function may catch that and try again for ever.
        self.interrupts = False

    def forget(self) -> None:
        self.cache.clear()
        self.cached_bytes = 0

    def remember(self, entries: Iterable[tuple[str, str | None]]) -> None:
        cache = self.cache
        for key, value in entries:
            if key in cache:
                self.cached_bytes -= len(cache[key] or "")
            else:
                self.cached_bytes += len(key) + CACHE_ENTRY_OVERHEAD
            self.cached_bytes += len(value or "")
            cache[key] = value
        if self.cached_bytes > CACHE_BYTES:
            self.forget()

    def fetch(self, key: str) -> str | None:
        if self.interrupts:
            self.interrupts = False
            raise Interrupted(key)
        # A replica that has the key cached needs none of these frames, so they must not count towards the limit.
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(limit + EXCHANGE_FRAMES)
        try:
            if not 0 < len(plain_text(key).encode()) <= MAX_KEY_BYTES:
                return None
            self.has_missed = True
            value: str | None = self.ask({"get": [key]})["values"][0]
            self.remember([(key, value)])
            return value
        finally:
            sys.setrecursionlimit(limit)

    def fetch_many(self, keys: list[str]) -> None:
        # Keys that a short answer leaves out are fetched when they are used.
        self.remember(zip(keys, self.ask({"get": keys})["values"], strict=False))

    def scan(self, start: str, stop: str | None) -> Iterator[tuple[str, str]]:
        if self.interrupts:
            self.interrupts = False
            raise Interrupted(None)
        # A bound that is longer than every key still selects the same keys when it is cut.
        request: Message = {"from": start[: MAX_KEY_BYTES + 1], "limit": FIRST_PAGE}
        if stop is not None:
            request["to"] = stop[: MAX_KEY_BYTES + 1]
        while True:
            # A RecursionError between the question and its answer would leave the answer unread.
            require_frames(EXCHANGE_FRAMES)
            page = self.ask({"range": request})
            yield from page["entries"]
            if not page["more"]:
                return
            request["from"] = page["entries"][-1][0] + "\0"
            request["limit"] = min(request["limit"] * 4, LARGEST_PAGE)


class State(MutableMapping[str, str]):
    """The service's state: a mapping from text to text, in the order of the keys' UTF-8 bytes.

    It is valid only during the call that receives it. `len` and iteration read the whole state, so prefer `range`.
    """

    __slots__ = ("_cache", "_earlier", "_own", "_ranges", "_stored")

    def __init__(self, stored: Stored, ranges: Ranges, own: Entries) -> None:
        self._stored = stored
        self._cache = stored.cache
        self._ranges = ranges
        self._earlier = ranges.earlier
        self._own = own

    @overload
    def get(self, key: str, /) -> str | None: ...
    @overload
    def get(self, key: str, /, default: T) -> str | T: ...
    def get(self, key: str, /, default: object = None) -> object:
        # A cached key needs no further frame, but the outcome must not depend on the cache.
        require_frames(FETCH_FRAMES)
        if type(key) is not str:
            key = plain_text(key)
        if key in self._own:
            value = self._own[key]
        elif key in self._earlier:
            value = self._earlier[key]
        elif key in self._cache:
            value = self._cache[key]
        else:
            value = self._stored.fetch(key)
        return default if value is None else value

    def prefetch(self, keys: Iterable[str]) -> None:
        """Fetches many keys at once, so that reading them costs no round trip for each. It changes no result."""
        # The outcome must not depend on whether the keys are cached.
        require_frames(EXCHANGE_FRAMES)
        wanted = dict.fromkeys(map(plain_text, keys))
        missing = [key for key in wanted if key not in self._cache and 0 < len(key) <= MAX_PREFETCHED_KEY]
        if missing and self._stored.interrupts:
            self._stored.fetch(missing[0])
        for first in range(0, len(missing), MAX_KEYS_PER_GET):
            self._stored.fetch_many(missing[first : first + MAX_KEYS_PER_GET])

    def __getitem__(self, key: str) -> str:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: str, value: str) -> None:
        if not (type(key) is str and type(value) is str and key.isascii() and value.isascii()):
            key = plain_text(key)
            value = plain_text(value)
        self._own[key] = value

    def __delitem__(self, key: str) -> None:
        if self.get(key) is None:
            raise KeyError(key)
        self._own[plain_text(key)] = None

    def range(self, start: str = "", stop: str | None = None) -> Iterator[tuple[str, str]]:
        """Yields the entries with `start <= key < stop` in order. It does not see writes that are made during the iteration."""
        start = plain_text(start)
        if stop is not None:
            stop = plain_text(stop)
            if stop <= start:
                return iter(())
        # Python compares strings by code point, which is also the order of their UTF-8 bytes.
        inside = [(key, value) for key, value in self._own.items() if start <= key and (stop is None or key < stop)]
        return overlay(self._ranges.entries(start, stop), sorted(inside, reverse=True))

    def __iter__(self) -> Iterator[str]:
        return (key for key, _ in self.range())

    def __len__(self) -> int:
        return sum(1 for _ in self.range())

    def __bool__(self) -> bool:
        return any(self.range())

    def items(self) -> ItemsView[str, str]:
        return Items(self)

    def values(self) -> ValuesView[str]:
        return Values(self)

    def clear(self) -> None:
        for key in self:
            self._own[key] = None


# The standard views would ask the replica for each value separately.
class Items(ItemsView[str, str]):
    _mapping: State

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return self._mapping.range()


class Values(ValuesView[str]):
    _mapping: State

    def __iter__(self) -> Iterator[str]:
        return (value for _, value in self._mapping.range())


def overlay(stored: Iterator[tuple[str, str]], writes: list[tuple[str, str | None]]) -> Iterator[tuple[str, str]]:
    """Merges ascending entries with writes, which are in descending order."""
    for key, value in stored:
        replaced = False
        while writes and writes[-1][0] <= key:
            written_key, written_value = writes.pop()
            replaced = written_key == key
            if written_value is not None:
                yield written_key, written_value
        if not replaced:
            yield key, value
    for written_key, written_value in reversed(writes):
        if written_value is not None:
            yield written_key, written_value
