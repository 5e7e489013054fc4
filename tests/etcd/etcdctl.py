"""Checks the exact output of etcdctl's commands."""

import json
import re
import signal
import time

from harness import Failure, Process, expect, expect_equal, output_of, revision, wait_until
from scenarios import Scenario

# Seconds. A session must outlive a view change or a reconnection, and the check waits for it to expire.
SESSION_TTL = 8
# Seconds that a fault may delay a request of `check perf`.
MAX_STALL = 5.0


class Etcdctl:
    def __init__(self, scenario: Scenario) -> None:
        self.scenario, self.url = scenario, scenario.endpoint.url
        self._command = ["etcdctl", f"--endpoints={self.url}", "--dial-timeout=10s", "--command-timeout=20s"]

    def run(self, words: str, stdin: str = "", code: int = 0) -> str:
        return output_of(*self._command, *words.split(), stdin=stdin, code=code)

    def prints(self, words: str, *lines: str, stdin: str = "") -> None:
        expect_equal(f"etcdctl {words}", self.run(words, stdin).splitlines(), list(lines))

    def fails(self, words: str, error: str, code: int = 1) -> None:
        expect_equal(f"etcdctl {words}", self.run(words, code=code).splitlines()[-1], f"Error: {error}")

    def matches(self, words: str, pattern: str) -> re.Match[str]:
        output = self.run(words)
        if match := re.fullmatch(pattern + "\n", output):
            return match
        raise Failure(f"etcdctl {words}: {output!r} does not match {pattern!r}")

    def spawn(self, name: str, words: str) -> Process:
        return self.scenario.space.spawn(name, *self._command, *words.split())

    def revision(self) -> int:
        return revision(self.scenario.endpoint.port)

    def grant(self, ttl: int) -> str:
        return self.matches(f"lease grant {ttl}", rf"lease ([0-9a-f]{{16}}) granted with TTL\({ttl}s\)")[1]

    def wait_for_keys(self, prefix: str, count: int) -> list[str]:
        """Returns the keys under `prefix`, oldest first, once there are `count` of them."""

        def keys() -> list[str] | None:
            found = self.run(f"get --prefix {prefix} --keys-only --sort-by=CREATE --order=ASCEND").split()
            return found if len(found) == count else None

        return wait_until(f"{prefix} has {count} keys", keys)


def commands(scenario: Scenario) -> str:
    etcdctl = Etcdctl(scenario)
    for prefix in ("first/", "second/"):
        scenario.inject()
        _keys(etcdctl, prefix)
        _transactions(etcdctl, prefix)
        _leases(etcdctl, prefix)
    _sessions(etcdctl)
    _compaction(etcdctl)
    _endpoints(etcdctl)
    return "put, get, del, txn, lease, watch, lock, elect, compaction, endpoint and member list"


def _keys(etcdctl: Etcdctl, prefix: str) -> None:
    a, b, c = (prefix + name for name in "abc")
    etcdctl.prints(f"put {a} 1", "OK")
    first = etcdctl.revision()
    etcdctl.prints(f"put {a} 2 --prev-kv", "OK", a, "1")
    etcdctl.prints(f"put {c} 3", "OK")
    etcdctl.prints(f"put {b}", "OK", stdin="piped")
    etcdctl.prints(f"get {a}", a, "2")
    etcdctl.prints(f"get {a} --rev={first}", a, "1")
    etcdctl.prints(f"get {a} --consistency=s --print-value-only", "2")
    etcdctl.prints(f"get {prefix}absent")
    etcdctl.prints(f"get {a} {c}", a, "2", b, "piped")
    etcdctl.prints(f"get --prefix {prefix} --keys-only", a, "", b, "", c, "")
    etcdctl.prints(f"get --prefix {prefix} --sort-by=MODIFY --order=DESCEND --limit=2", b, "piped", c, "3")
    answer = json.loads(etcdctl.run(f"get --prefix {prefix} --limit=1 -w json"))
    entry = answer["kvs"][0]
    expect_equal("revision, count and more", (answer["header"]["revision"], answer["count"], answer["more"]), (first + 3, 3, True))
    expect_equal("the first entry", (entry["create_revision"], entry["mod_revision"], entry["version"]), (first, first + 1, 2))
    etcdctl.fails(f"get {a} --rev={first + 100}", "etcdserver: mvcc: required revision is a future revision")
    etcdctl.prints(f"del {a} --prev-kv", "1", a, "2")
    etcdctl.prints(f"del {a}", "0")
    etcdctl.prints(f"del --prefix {prefix}", "2")
    etcdctl.prints(f"get --prefix {prefix}")


def _transactions(etcdctl: Etcdctl, prefix: str) -> None:
    key = f"{prefix}once"
    create = f'create("{key}") = "0"\n\nput {key} mine\nget {key}\n\nget {key}\n\n'
    etcdctl.prints("txn", "SUCCESS", "", "OK", "", key, "mine", stdin=create)
    etcdctl.prints("txn", "FAILURE", "", key, "mine", stdin=create)
    etcdctl.prints("txn", "SUCCESS", "", "1", stdin=f'value("{key}") = "mine"\nversion("{key}") < "2"\n\ndel {key}\n\n\n')


def _leases(etcdctl: Etcdctl, prefix: str) -> None:
    key, lease = f"{prefix}leased", etcdctl.grant(600)
    etcdctl.prints(f"put {key} value --lease={lease}", "OK")
    remaining = rf"lease {lease} granted with TTL\(600s\), remaining\((5\d\d|600)s\), attached keys\(\[{key}\]\)"
    etcdctl.matches(f"lease timetolive {lease} --keys", remaining)
    etcdctl.prints(f"lease keep-alive --once {lease}", f"lease {lease} keepalived with TTL(600)")
    etcdctl.prints("lease list", "found 1 leases", lease)
    etcdctl.prints(f"lease revoke {lease}", f"lease {lease} revoked")
    etcdctl.prints(f"get {key}")
    etcdctl.prints(f"lease timetolive {lease}", f"lease {lease} already expired")
    etcdctl.fails(f"put {key} value --lease={lease}", "etcdserver: requested lease not found")


def _sessions(etcdctl: Etcdctl) -> None:
    """A watch, a renewed lease, a lock and an election are open during a fault, and none of them notices it."""
    watch = etcdctl.spawn("watch", f"watch --prefix watched/ --prev-kv --rev={etcdctl.revision() + 1}")
    lease = etcdctl.grant(SESSION_TTL)
    keep_alive = etcdctl.spawn("keep-alive", f"lease keep-alive {lease}")
    etcdctl.prints(f"put watched/leased alive --lease={lease}", "OK")
    etcdctl.prints("put watched/key before", "OK")
    events = ["PUT", "watched/leased", "alive", "PUT", "watched/key", "before"]
    _wait_for_lines(watch, events)

    lockers, candidates = [], []
    for number in (1, 2):
        lockers.append(etcdctl.spawn(f"lock-{number}", f"lock mutex --ttl={SESSION_TTL}"))
        candidates.append(etcdctl.spawn(f"elect-{number}", f"elect office candidate-{number}"))
        locks, ballots = etcdctl.wait_for_keys("mutex/", number), etcdctl.wait_for_keys("office/", number)
    observer = etcdctl.spawn("observer", "elect --listen office")
    leaders = [ballots[0], "candidate-1"]
    _wait_for_lines(lockers[0], [locks[0], ""])
    _wait_for_lines(candidates[0], leaders)
    _wait_for_lines(observer, leaders)

    etcdctl.scenario.inject()
    etcdctl.prints("put watched/key after", "OK")
    events += ["PUT", "watched/key", "before", "watched/key", "after"]
    time.sleep(SESSION_TTL + 2)
    _wait_for_lines(watch, events)
    expect_equal("the lock's queue after more than its TTL", etcdctl.wait_for_keys("mutex/", 2), locks)
    expect_equal("the output of the second locker and candidate", lockers[1].output() + candidates[1].output(), "")
    expect_equal("the renewals", set(keep_alive.output().splitlines()), {f"lease {lease} keepalived with TTL({SESSION_TTL})"})

    # The leader resigns, whereas the lock's holder and the lease's owner crash.
    expect_equal("the leader's exit code", candidates[0].stop(signal.SIGINT), 0)
    _wait_for_lines(candidates[1], [ballots[1], "candidate-2"])
    _wait_for_lines(observer, [*leaders, ballots[1], "candidate-2"])
    keep_alive.stop()
    lockers[0].stop()
    crashed = time.monotonic()
    _wait_for_lines(lockers[1], [locks[1], ""])
    # etcdctl renews after a third of the TTL, and checks for that twice a second.
    waited = time.monotonic() - crashed
    expect(SESSION_TTL / 2 < waited < SESSION_TTL + 3, f"a lock with a TTL of {SESSION_TTL} s passed on after {waited:.1f} s")
    _wait_for_lines(watch, [*events, "DELETE", "watched/leased", "alive", "watched/leased", ""])

    expect_equal("the second locker's exit code", lockers[1].stop(signal.SIGINT), 0)
    etcdctl.prints("lock mutex echo locked", "locked")
    etcdctl.prints("get --prefix mutex/")
    for process in (watch, observer, candidates[1]):
        process.stop(signal.SIGINT)


def _wait_for_lines(process: Process, lines: list[str]) -> None:
    wait_until(f"{process.name} prints {lines}", lambda: process.output().count("\n") >= len(lines) or not process.is_running())
    expect_equal(f"the output of {process.name}", process.output().splitlines(), lines)


def _compaction(etcdctl: Etcdctl) -> None:
    compacted = "etcdserver: mvcc: required revision has been compacted"
    etcdctl.prints("put history old", "OK")
    etcdctl.prints("put history new", "OK")
    floor = etcdctl.revision()
    etcdctl.prints(f"compaction {floor}", f"compacted revision {floor}")
    etcdctl.scenario.inject()
    etcdctl.prints(f"get history --rev={floor}", "history", "new")
    etcdctl.fails(f"get history --rev={floor - 1}", compacted)
    etcdctl.fails(f"compaction {floor}", compacted)
    cancelled = etcdctl.run(f"watch history --rev={floor - 1}", code=5).splitlines()
    expect_equal("a compacted watch", cancelled, [f"watch was canceled ({compacted})", "Error: watch is canceled by the server"])


def _endpoints(etcdctl: Etcdctl) -> None:
    url = re.escape(etcdctl.url)
    etcdctl.matches("endpoint health", rf"{url} is healthy: successfully committed proposal: took = [\d.]+[µm]?s")
    status = rf"{url}, ([0-9a-f]+), 3\.[56]\.\d+, [\d.]+ [kM]?B, true, false, \d+, \d+, \d+, "
    member = etcdctl.matches("endpoint status", status)[1]
    etcdctl.matches("member list", rf"{member}, started, [^,]+, [^,]*, {url}, false")
    etcdctl.prints("alarm list")


def check_perf(scenario: Scenario) -> str:
    """Runs a minute of 150 writes a second, with a fault in it."""
    etcdctl = Etcdctl(scenario)
    start = etcdctl.revision()
    check = etcdctl.spawn("check-perf", "check perf")
    wait_until("check perf writes", lambda: etcdctl.revision() > start + 500)
    scenario.inject()
    code = check.wait(180)
    output = check.output()
    report = re.findall(r"(?:PASS|FAIL|Slowest request|Stddev)[^\r\n]*", output)
    summary = "; ".join(report)
    expect(report, f"check perf exited with {code}: {output[-500:]}{check.log()}")
    if not scenario.stalls:
        expect(code == 0 and report[-1] == "PASS", summary)
        return summary
    # A fault may exceed etcdctl's limits of 0.5 s for the slowest request and 0.1 s for the standard deviation.
    expect("PASS: Throughput" in summary, summary)
    slowest = float(re.findall(r"Slowest request took[a-z: ]*([\d.]+)s", summary)[0])
    expect(slowest < MAX_STALL, summary)
    # Only the requests in flight on a broken connection may fail.
    errors = re.findall(r"FAIL: ERROR\((.*)\) -> (\d+)", output)
    expect(all(scenario.disconnects and "code = Unavailable" in error for error, _ in errors), summary)
    unknown = sum(int(count) for _, count in errors)
    return f"full throughput, slowest request {slowest:.2f} s, {unknown} unknown outcomes; etcdctl's verdict: {report[-1]}"
