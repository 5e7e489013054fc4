"""The calls that the benchmark `calls` must time. They come from the gateway's sources and from `pbft --help`."""

import re

from api_clients import GATEWAY, METHODS
from harness import expect, expect_equal, output_of

# The benchmark checks that the gateway still refuses these.
UNIMPLEMENTED = ["Maintenance/Downgrade", "Cluster/MemberAdd", "Cluster/MemberRemove", "Cluster/MemberUpdate", "Cluster/MemberPromote"]
# The sections of `pbft --help` that have no data commands.
_OTHER_SECTIONS = {"Try it", "Found and change a cluster", "Monitor", "Test and measure", "About this program", "Options"}
_NEEDS_PROGRAM = "needs a service program, for which etcd has no counterpart"
_UNTIMED_COMMANDS = {
    "runs a server": ["gateway", "replica"],
    "sets up or administers a cluster, and moves no data": ["keygen", "genesis", "client", "volume", "drain"],
    "inspects the replicas' messages, and etcd has no counterpart": ["evidence", "audit", "journal"],
    _NEEDS_PROGRAM: ["calls", "service digest", "service export", "service load", "service round", "service test"],
    "handles a home's secrets, and etcd has no counterpart": ["secret create", "secret share", "secret accept", "secret reveal", "secret lift"],
}


def _read_pages() -> list[str]:
    pages = re.findall(r'^ *\("(/[\w/]+)", _\) =>', (GATEWAY / "src/server/pages.rs").read_text(), re.MULTILINE)
    health = (GATEWAY / "src/server/health.rs").read_text()
    constants = dict(re.findall(r"const (\w+): .* = (.*);", health))
    for path, name in (("/livez", "LIVENESS_CHECKS"), ("/readyz", "READINESS_CHECKS")):
        checks = [constants.get(word, word).strip('"') for word in re.findall(r"\w+", constants[name])]
        pages += [path, *(f"{path}/{check}" for check in checks)]
    expect_equal("the paths of health checks", re.findall(r'strip_prefix\("(/\w+)"\)', health), ["/livez", "/readyz"])
    expect("/version" in pages, "cannot parse the pages in pages.rs")
    return pages


PAGES = _read_pages()


def untimed() -> dict[str, str]:
    """The calls that have no row, with the reasons."""
    reasons = {f"pbft {name}": reason for reason, names in _UNTIMED_COMMANDS.items() for name in names}
    reasons |= dict.fromkeys(["GET /v1/calls", "GET /v1/state"], _NEEDS_PROGRAM)
    for name, method in METHODS.items():
        paths = [f"POST {path}" for path in method.json_paths]
        if name in UNIMPLEMENTED:
            reasons |= dict.fromkeys([name, *paths], "the gateway answers Unimplemented")
        else:
            reasons |= dict.fromkeys(paths[1:], "is a second path of a timed method, like those under /v3beta/ and /v3alpha/")
    return reasons


def _sections(*command: str) -> dict[str, list[str]]:
    """The first word of each entry in a command's help, by section."""
    sections = re.findall(r"^(\w.*):\n((?:  .*\n)+)", output_of(*command, "--help"), re.MULTILINE)
    return {title: re.findall(r"^  (\S+)", entries, re.MULTILINE) for title, entries in sections}


def _data_commands() -> list[str]:
    commands = []
    excused = untimed()
    for title, names in _sections("pbft").items():
        for name in names if title not in _OTHER_SECTIONS else ():
            inner = [] if f"pbft {name}" in excused else _sections("pbft", name).get("Commands", [])
            commands += [f"pbft {name} {word}" for word in inner if word != "help"] or [f"pbft {name}"]
    return commands


def check(timed: set[str]) -> None:
    """Fails unless each call has either a row or a reason."""
    paths = [path for method in METHODS.values() for path in method.json_paths]
    own = re.findall(r'"(/v1/\w+)" =>', (GATEWAY / "src/methods.rs").read_text())
    existing = {*METHODS, *(f"POST {path}" for path in paths), *(f"GET {path}" for path in PAGES), *_data_commands()}
    existing |= {f"{'POST' if path == '/v1/call' else 'GET'} {path}" for path in own}
    listed = timed | untimed().keys()
    expect(existing <= listed, f"these calls have no row: {', '.join(sorted(existing - listed))}")
    expect(listed <= existing, f"these calls do not exist: {', '.join(sorted(listed - existing))}")
