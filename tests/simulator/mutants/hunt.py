"""Finds the seed that catches each mutant, in far fewer runs than one search per mutant needs.

Most seeds catch nothing, so each seed first runs with all remaining mutants at once. If it fails, the group is halved until single
mutants fail. A mutant counts as caught only if it fails alone, and as a survivor only if all its seeds pass with it alone.
"""

import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

# The time limit for one seed with several mutants. Together they can loop for ever, and a timeout only halves the group.
GROUP_SEED_SECONDS: int = 30


@dataclass(frozen=True, order=True)
class Mutant:
    number: int
    patch: Path
    # "seeds", "twins", "accounts" or "program"
    kind: str
    limit: int


@dataclass(frozen=True)
class Failure:
    """A run that broke an invariant, timed out or crashed. `seeds` counts from the hunt's first seed."""

    seeds: int
    invariant: str
    detail: str
    is_error: bool = False


@dataclass(frozen=True)
class Hunter:
    program: Path
    first_seed: int
    timeout_seconds: int
    kind: str

    def run(self, group: list[Mutant], start: int, end: int) -> Failure | None:
        """Returns the first failure of the seeds from `start` to before `end`, with all mutants of the group active."""
        command = [str(self.program), str(self.first_seed + start), str(end - start), self.kind]
        environment = os.environ | {"MUTANTS": " ".join(str(mutant.number) for mutant in sorted(group))}
        timeout = GROUP_SEED_SECONDS if len(group) > 1 and end - start == 1 else self.timeout_seconds
        try:
            result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=timeout, check=False)
        except subprocess.TimeoutExpired:
            return self.locate(group, start, Failure(end, "TIMEOUT", "", is_error=True))
        if result.returncode == 1:
            return None
        if result.returncode != 0:
            return self.locate(group, start, Failure(end, f"ERROR {result.returncode}", result.stderr, is_error=True))
        seeds, invariant, detail = result.stdout.split(" ", 2)
        return Failure(start + int(seeds), invariant, detail.strip())

    def locate(self, group: list[Mutant], start: int, error: Failure) -> Failure | None:
        """A program that hangs or crashes does not print its seed, so the range is halved until one seed is left."""
        middle = (start + error.seeds) // 2
        return error if middle == start else self.run(group, start, middle) or self.run(group, middle, error.seeds)

    def isolate(self, group: list[Mutant], failure: Failure) -> dict[Mutant, Failure]:
        """Returns the mutants of a failing group that fail alone on the same seed."""
        found: dict[Mutant, Failure] = {}
        failing = [(group, failure)]
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            while failing:
                found |= {part[0]: result for part, result in failing if len(part) == 1}
                halves = [part[side::2] for part, _ in failing if len(part) > 1 for side in (0, 1)]
                results = pool.map(lambda half: self.run(half, failure.seeds - 1, failure.seeds), halves)
                failing = [(half, result) for half, result in zip(halves, results) if result]
        return found

    def hunt(self, mutants: list[Mutant]) -> Iterator[tuple[Mutant, Failure | None]]:
        """Yields each mutant with the failure that it causes, or with None if it survives."""
        remaining = list(mutants)
        passed = 0
        while remaining:
            end = min(mutant.limit for mutant in remaining)
            failure = self.run(remaining, passed, end)
            found = self.isolate(remaining, failure) if failure else {}
            yield from sorted(found.items())
            remaining = [mutant for mutant in remaining if mutant not in found]
            # A mutant can hide another one, so a seed is repeated after a catch.
            passed = failure.seeds - bool(found) if failure else end
            yield from ((mutant, self.run([mutant], 0, mutant.limit)) for mutant in remaining if mutant.limit <= passed)
            remaining = [mutant for mutant in remaining if mutant.limit > passed]
