"""What a developer does: run a devnet, edit the program, move its state, and compare two versions."""

import json

from harness import WithFolder, eventually, free_ports

FOUNDERS = ["alpha", "beta", "gamma", "delta"]
FIRST_STATE = '{"key": "a", "value": "7"}\r\n{"timer": "overdue", "time": 5, "operation": "add a"}\r\n'


class Devnet(WithFolder):
    def call(self, operation, home="net"):
        return self.pbft(f"call --timeout 60s --home {home}/client-0", operation).strip()

    def test_from_a_first_state_through_an_edit_and_an_upgrade_to_a_second_cluster(self):
        (self.folder / "first.jsonl").write_text(FIRST_STATE)
        devnet, log = self.start_devnet("net", "--state first.jsonl")
        eventually(lambda: self.call("get a") == "8")
        self.assertIn("already", self.pbft("service load first.jsonl --home net/client-0"))

        failed = self.run_pbft("call --timeout 60s --home net/client-0", "print 3000;fail")
        self.assertEqual((failed.returncode, failed.stderr.split(";")[0]), (7, "pbft: failed: the program failed on this call"))
        eventually(lambda: "ValueError: a mistake" in log.read_text())

        self.assertEqual(self.call("edition"), "first")
        self.call("schedule far 9999 add b")
        self.pbft("change version --service-version 2 --home net/operator")
        eventually(lambda: self.call("get upgraded") == "222")

        (self.folder / "feed.jsonl").write_text(self.pbft("calls -o json --home net/client-0"))
        source = self.folder / "program.py"
        text = source.read_text()
        (self.folder / "old.py").write_text(text)
        source.write_text("def (")
        eventually(lambda: (self.folder / "net/replica-0/replica.log").read_text().count("does not start") >= 3)
        source.write_text(text.replace('"first"', '"second"'))
        eventually(lambda: self.call("edition") == "second")
        shown = [log.read_text().count(line) for line in ("program: line 0\n", "ValueError: a mistake", "program: SyntaxError")]
        self.assertEqual(shown, [1, 1, 1])

        old = self.program.replace("program.py", "old.py")
        compared = self.run_pbft("service test --timeout 60s --state first.jsonl --feed feed.jsonl -o json --against", old, self.program)
        report = json.loads(compared.stdout)
        self.assertEqual((compared.returncode, report["skipped"]), (1, 0))
        self.assertEqual({difference["second"]["result"]["ok"] for difference in report["differences"]}, {"second"})
        without_state = self.run_pbft("service test --timeout 60s --feed feed.jsonl --against", old, old)
        self.assertEqual((without_state.returncode, "would prove nothing" in without_state.stderr), (1, True))

        self.pbft("service export live.jsonl --home net/client-0")
        _, *lines, _ = map(json.loads, (self.folder / "live.jsonl").read_text().splitlines())
        self.assertEqual([line.get("value") or line["timer"] for line in lines], ["8", "222", "far"])
        too_late = self.run_pbft("service test --timeout 60s --state live.jsonl --feed feed.jsonl --against", old, old)
        self.assertIn("line 1: the state has this call already", too_late.stderr)
        self.pbft("status --wait-stable --timeout 60s --home net/client-0")
        self.pbft("snapshot save net/replica-1 backup")
        devnet.terminate()
        self.pbft("service export saved.jsonl --from backup --genesis net/genesis.toml")
        self.assertEqual(self.pbft("service digest saved.jsonl"), self.pbft("service digest live.jsonl"))

        self.start_devnet("copy", "--state saved.jsonl")
        self.pbft("service export copied.jsonl --home copy/client-0")
        self.assertEqual(self.pbft("service digest copied.jsonl"), self.pbft("service digest live.jsonl"))
        self.assertIn("the service runs at version 2", self.pbft("status --home copy/client-0"))
        refused = self.run_pbft("service load first.jsonl --home copy/client-0")
        self.assertEqual((refused.returncode, "Nothing was loaded" in refused.stderr), (3, True))


class ServiceTest(WithFolder):
    def test_a_file_of_calls_sets_the_state_the_callers_the_time_and_the_version(self):
        (self.folder / "first.jsonl").write_text(FIRST_STATE)
        checks = """def execute(state, call):
    if call.operation == "check":
        found = (call.account, call.user, call.accounts, call.version, state["a"], state["b"], state["upgraded"])
        assert found == ("bank", "ann", ("bank", "other"), 2, "8", "1", "222"), found
"""
        source = self.folder / "program.py"
        source.write_text(source.read_text().replace("def execute(state, call):\n", checks))
        options = "service test --timeout 60s --calls calls.txt --state first.jsonl --accounts other,bank"
        for wait, code in ("1h", 0), ("59m", 1):
            (self.folder / "calls.txt").write_text(f"schedule t 3600 add b\n#! wait {wait}\n#! version 2\n@bank:ann check\n")
            outcome = self.run_pbft(options, self.program)
            self.assertEqual((outcome.returncode, "KeyError: 'b'" in outcome.stdout), (code, code == 1), outcome.stdout)


class Ceremony(WithFolder):
    def make_cards(self, options=""):
        for name, port in zip(FOUNDERS, free_ports(4), strict=True):
            self.pbft(f"ceremony card {name} --address 127.0.0.1:{port} {options}")
        return [f"{name}/{name}.card" for name in FOUNDERS]

    def adopt_and_start(self, file):
        words = json.loads(self.pbft(f"ceremony show {file} -o json"))["words"]
        for name in FOUNDERS:
            self.pbft(f"ceremony adopt {file} {name} --words", words, "--service", self.program)
        return [self.start("", f"replica --home {name}/replica")[0] for name in FOUNDERS]

    def call(self, operation):
        return self.pbft("call --timeout 60s --home beta/client", operation).strip()

    def test_a_cluster_takes_calls_once_a_founder_has_loaded_the_approved_state_and_its_successor_keeps_that_and_the_timers(self):
        (self.folder / "first.jsonl").write_text(FIRST_STATE)
        self.pbft("ceremony combine --profile lan --name test --state first.jsonl --service", self.program, *self.make_cards())
        self.assertIn(self.pbft("service digest first.jsonl").split()[0], self.pbft("ceremony show cluster.toml"))
        replicas = self.adopt_and_start("cluster.toml")
        eventually(lambda: "NotLoaded" in self.run_pbft("doctor --home alpha/client").stdout)
        self.assertIn("lacks its first state", self.run_pbft("call --timeout 60s --home beta/client", "get a").stderr)
        self.pbft("service load first.jsonl --timeout 60s --home alpha/client")
        eventually(lambda: self.call("caller;get a") == "beta None alpha+beta+delta+gamma,8")

        self.call("schedule far 9999 add b;schedule near 2 add a")
        for replica in replicas:
            replica.kill()
            replica.wait()
        cards = self.make_cards("--roles replica --new-replica")
        sources = " ".join(f"{name}/replica.old-1/data" for name in FOUNDERS)
        self.pbft(f"recover {sources} --home alpha/operator --output successor --replica {' --replica '.join(cards)}")
        for name in "beta", "gamma":
            self.pbft(f"proposal sign successor/proposal.toml --home {name}/operator")
        self.adopt_and_start("successor/cluster.toml")
        eventually(lambda: self.call("get a") == "9")
        self.pbft("service export state.jsonl --timeout 60s --home beta/client")
        _, *lines, _ = map(json.loads, (self.folder / "state.jsonl").read_text().splitlines())
        self.assertEqual([line.get("value") or line["timer"] for line in lines], ["9", "far"])
