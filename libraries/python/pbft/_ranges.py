"""Lays the writes of a message's earlier calls over the replica's ranges, at a cost that does not grow with the number of those calls."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from heapq import merge

# After a call with more writes, sorting all keys again is quicker than inserting each.
MAX_INSERTIONS = 64

Scan = Callable[[str, str | None], Iterator[tuple[str, str]]]


class Ranges:
    """The ranges of one message. `earlier` changes only between calls, and has None for a deleted key."""

    def __init__(self, scan: Scan, earlier: dict[str, str | None]) -> None:
        self.scan = scan
        self.earlier = earlier
        # The sorted keys that have a value in `earlier`, once a range has needed them.
        self.live: list[str] | None = None
        # For the bounds of a range, a key up to which `earlier` hides all of the replica's entries, such as the taken jobs of a queue.
        self.hidden_until: dict[tuple[str, str | None], str] = {}

    def follow(self, writes: dict[str, str | None]) -> None:
        """Notes the writes of a call that has succeeded."""
        if self.live is None or len(writes) > MAX_INSERTIONS:
            self.live = None
            return
        for key, value in writes.items():
            place = bisect_left(self.live, key)
            end = place + 1 if self.live[place : place + 1] == [key] else place
            self.live[place:end] = [] if value is None else [key]

    def entries(self, start: str, stop: str | None) -> Iterator[tuple[str, str]]:
        """Yields the entries of a range as the earlier calls have left them."""
        if self.live is None:
            self.live = sorted(key for key, value in self.earlier.items() if value is not None)
        live = self.live
        places = range(bisect_left(live, start), len(live) if stop is None else bisect_left(live, stop))
        yield from merge(self.unwritten(start, stop), ((live[place], self.earlier[live[place]] or "") for place in places))

    def unwritten(self, start: str, stop: str | None) -> Iterator[tuple[str, str]]:
        is_leading = True
        for key, value in self.scan(self.hidden_until.get((start, stop), start), stop):
            if key not in self.earlier:
                is_leading = False
                yield key, value
            elif is_leading:
                self.hidden_until[start, stop] = key
