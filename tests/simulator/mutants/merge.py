"""Merges mutants into one source tree, so that a single build serves them all (mutant schemata: Untch, Offutt and Harrold, 1993).

A function that mutants change gets one body for each of them, and chooses a body at run time. The sources are formatted with
rustfmt, so a function is found by its indentation.
"""

import difflib
import re
import shutil
import subprocess
import tempfile
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

FUNCTION: re.Pattern[str] = re.compile(r"( *)(pub(\([^)]*\))? )?(const )?fn ")

# Appended to the root of each crate that has mutants.
SWITCH: str = """
fn is_mutant_active(number: u32) -> bool {
    static ACTIVE: std::sync::LazyLock<Vec<u32>> = std::sync::LazyLock::new(|| {
        std::env::var("MUTANTS").unwrap_or_default().split_whitespace().map(|number| number.parse().unwrap()).collect()
    });
    ACTIVE.binary_search(&number).is_ok()
}
"""


class BadPatch(Exception):
    """A patch that cannot be merged."""


@dataclass(frozen=True)
class Body:
    """The lines between the braces of a function, and the line on which its signature starts."""

    file: str
    signature: int
    start: int
    end: int


def bodies(file: str, lines: list[str]) -> list[Body]:
    """The bodies of the outermost functions of a file."""
    found: list[Body] = []
    for index, line in enumerate(lines):
        function = FUNCTION.match(line)
        if not function or (found and index < found[-1].end):
            continue
        opening = next(at for at in range(index, len(lines)) if lines[at].rstrip().endswith(("{", ";", "{}")))
        if lines[opening].rstrip().endswith("{"):
            found.append(Body(file, index, opening + 1, lines.index(function[1] + "}\n", opening)))
    return found


def read_lines(file: Path) -> list[str]:
    return file.read_text().splitlines(keepends=True)


def changed_bodies(root: Path, patch: Path) -> dict[Body, list[str]]:
    """Applies a patch to copies of its files, and returns the new text of each function that it changes."""
    files: list[str] = re.findall(r"(?m)^\+\+\+ b/(.*)$", patch.read_text())
    changed: dict[Body, list[str]] = {}
    with tempfile.TemporaryDirectory() as folder:
        for file in filter(lambda file: (root / file).exists(), files):
            Path(folder, file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / file, Path(folder, file))
        if subprocess.run(["git", "apply", "--whitespace=nowarn", patch], cwd=folder, check=False).returncode != 0:
            raise BadPatch(f"{patch.name} does not apply: make it again from the current code")
        for file in files:
            old, new = read_lines(root / file), read_lines(Path(folder, file))
            functions = bodies(file, old)
            edits = difflib.SequenceMatcher(None, old, new, autojunk=False).get_opcodes()
            # Later edits come first, so that the positions of earlier ones stay valid.
            for _, start, end, new_start, new_end in reversed([edit for edit in edits if edit[0] != "equal"]):
                body = next((body for body in functions if body.start <= start and end <= body.end), None)
                if body is None:
                    raise BadPatch(f"{patch.name} changes {file}:{start + 1}: a mutant may change only the bodies of functions")
                text = changed.setdefault(body, old[body.start : body.end])
                text[start - body.start : end - body.start] = new[new_start:new_end]
    return changed


def block(signature: str, body: list[str]) -> str:
    """A function's body as a block. Iterators are boxed, because each body returns another type."""
    text = "{\n" + "".join(body) + "}"
    return f"{{ Box::new({text}) as Box<dyn Iterator<Item = _>> }}" if "-> impl Iterator" in signature else text


def merge(root: Path, patches: dict[int, Path]) -> dict[str, str]:
    """Returns the new text of each file that holds mutants. The variable MUTANTS lists the active numbers in ascending order."""
    variants: dict[Body, dict[int, list[str]]] = defaultdict(dict)
    for number, patch in patches.items():
        for body, text in changed_bodies(root, patch).items():
            variants[body][number] = text

    files: dict[str, list[str]] = {body.file: read_lines(root / body.file) for body in variants}
    for body in sorted(variants, key=lambda body: body.start, reverse=True):
        lines = files[body.file]
        signature = "".join(lines[body.signature : body.start])
        branches = [f"if crate::is_mutant_active({number}) {block(signature, text)} else " for number, text in variants[body].items()]
        lines[body.start : body.end] = [*branches, block(signature, lines[body.start : body.end]), "\n"]
        lines[body.signature] = lines[body.signature].replace("const fn ", "fn ")
    for crate_root in {file.split("/src/")[0] + "/src/lib.rs" for file in files}:
        files.setdefault(crate_root, read_lines(root / crate_root)).append(SWITCH)
    return {file: "".join(lines) for file, lines in files.items()}
