"""Usage: check_api.py RELEASED CURRENT

Compares two folders of rustdoc JSON and exits with 1 if the current API breaks programs written against the released one.
cargo-semver-checks does the comparison. On top of it, the enums in EXTENSIBLE may gain last variants, and the types in
FROZEN may not change at all, even where semver would allow it.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

# The wire, journal, event, strategy, fault and invariant enums.
EXTENSIBLE: dict[str, set[str]] = {
    "pbft_message": {"Message", "VerifiedMessage", "ClientMessage", "ReplicaMessage", "FetchState", "StateReply"},
    "pbft_protocol": {"Record", "Event"},
    "pbft_byzantine": {"Strategy"},
    "pbft_simulator": {"Fault", "Invariant"},
}

# Types that client and service programs build or match. Every enum of pbft_services is frozen too, or is
# extensible if it was released as `#[non_exhaustive]`.
FROZEN: dict[str, set[str]] = {
    "pbft_message": {"Genesis", "Parameters", "ServiceParameters", "ReplicaEntry", "ClientEntry", "Evidence"},
    "pbft_protocol": {"Context"},
    "pbft_client": {"ClientConfig", "ClientError"},
}

# Not released: the test harness, the fuzz targets and the libraries that are internal to pbft.
INTERNAL: set[str] = {
    "pbft_tests", "pbft_fuzz_targets", "pbft_invariant", "pbft_toolkit", "pbft_backup", "pbft_bench", "pbft_demo", "pbft_live_view",
    "pbft_gateway_program", "pbft_command", "pbft_process", "pbft_traces",
}

Shapes = dict[str, list[str]]


def public_types(path: Path, kind: str) -> Shapes:
    """Maps each public struct or enum to its fields or variants, in order. A variant includes its own fields."""
    index: dict[str, Any] = json.loads(path.read_text())["index"]

    def members(body: dict[str, Any]) -> list[str]:
        if "variants" in body:
            variants = (index[str(item)] for item in body["variants"])
            return [f"{variant['name']}{members(variant['inner']['variant'])}" for variant in variants]
        if isinstance(body["kind"], str):
            return []
        (fields,) = body["kind"].values()
        return [index[str(item)]["name"] for item in (fields["fields"] if isinstance(fields, dict) else fields)]

    items = (item for item in index.values() if item["visibility"] == "public" and kind in item["inner"])
    return {item["name"]: members(item["inner"][kind]) for item in items}


def non_exhaustive_enums(path: Path) -> set[str]:
    items: list[dict[str, Any]] = list(json.loads(path.read_text())["index"].values())
    return {item["name"] for item in items if "enum" in item["inner"] and "non_exhaustive" in item["attrs"]}


def reexported(path: Path, kind: str) -> set[str]:
    """The paths at which a crate exports functions or enums of other crates. cargo-semver-checks does not see those."""
    crate: dict[str, Any] = json.loads(path.read_text())
    index, paths = crate["index"], crate["paths"]
    found: set[str] = set()
    for module_id, module in index.items():
        for child in module["inner"].get("module", {}).get("items", []) if module["visibility"] == "public" else []:
            item = index[str(child)]
            use = item["inner"].get("use") if item["visibility"] == "public" else None
            target = paths.get(str(use["id"])) if use else None
            if use and target and target["crate_id"] != 0 and target["kind"] == kind:
                found.add("::".join([*paths[module_id]["path"], use["name"]]))
    return found


def shape_errors(released: Path, current: Path) -> list[str]:
    crate = released.stem
    old_enums = public_types(released, "enum")
    old = public_types(released, "struct") | old_enums
    new = public_types(current, "struct") | public_types(current, "enum")
    frozen, extensible = FROZEN.get(crate, set()), EXTENSIBLE.get(crate, set())
    if crate == "pbft_services":
        extensible = non_exhaustive_enums(released) & set(old_enums)
        frozen = set(old_enums) - extensible
    errors = [f"{name} is frozen, but has changed" for name in sorted(frozen) if new.get(name) != old[name]]
    for name in sorted(extensible):
        if new.get(name, [])[: len(old[name])] != old[name]:
            errors.append(f"{name} may only gain variants at its end")
    return errors


def semver_errors(released: Path, current: Path) -> list[str]:
    command = ["cargo", "semver-checks", "--release-type=minor", "--color=never"]
    command += [f"--baseline-rustdoc={released}", f"--current-rustdoc={current}"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    failures = re.findall(r"^--- failure (\w+):.*?^Failed in:\n(.*?)(?:\n\n|\Z)", result.stdout, re.DOTALL | re.MULTILINE)
    if result.returncode != 0 and not failures:
        return [f"cargo-semver-checks failed: {result.stderr}"]

    def is_allowed(lint: str, place: str) -> bool:
        if lint in ("function_missing", "enum_missing"):
            kind = lint.removesuffix("_missing")
            return any(place.startswith(f"{kind} {name},") for name in reexported(current, kind))
        enums = EXTENSIBLE.get(released.stem, set())
        return lint == "enum_variant_added" and any(place.startswith(f"variant {name}:") for name in enums)

    places = ((lint, line.strip()) for lint, lines in failures for line in lines.splitlines())
    return [f"{lint}: {place}" for lint, place in places if not is_allowed(lint, place)]


def main(released_folder: Path, current_folder: Path) -> int:
    crates = sorted(path for path in released_folder.glob("pbft_*.json") if path.stem not in INTERNAL)
    failed = not crates
    for released in crates:
        current = current_folder / released.name
        errors = shape_errors(released, current) + semver_errors(released, current)
        print(f"{released.stem}: {'INCOMPATIBLE' if errors else 'compatible'}", *errors, sep="\n  ", flush=True)
        failed |= bool(errors)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
