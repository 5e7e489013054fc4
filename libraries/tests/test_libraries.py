"""The same tests for both libraries and all ledgers, as processes beside a mock of the replica."""

import itertools
import json
import os
import random
import re
import sys
import tempfile
import unittest
from pathlib import Path

from mock_replica import CHECKOUT, TIME, Replica, go_program, python_program

MIB = 1 << 20
FAILED = {"refused": "the program failed on this call"}
MIGRATED = {"separate_writes": True, "accounts": ["alpha", "beta"]}
NOT_UTF8 = {"refused": "the text is not valid UTF-8"}

# The kind of message, the operation, its result, and what it logs. The state has a = 1, written with strings of a type of their own,
# and b = 2.
CASES = [
    ("execute", "format a", {"ok": "1"}, ""),
    ("execute", "typed get b", {"ok": "2"}, ""),
    ("execute", "typed set b 3;format b", {"ok": ",3"}, ""),
    ("execute", "typed delete b;get b", {"ok": ",absent"}, ""),
    ("execute", "set c 3;typed range a d", {"ok": ",a=1 b=2 c=3"}, ""),
    ("execute", "set \u2028 \u2029;get \u2028;get \u2029;range \u2028 ", {"ok": ",\u2029,absent,\u2028=\u2029"}, ""),
    ("execute", "time;print", {"ok": f"{TIME},"}, "printed\n"),
    ("read", "time;print", None, ""),
    ("read", "copied time;print", None, ""),
    ("execute", "print early", {"ok": ""}, "printed\n"),
    ("execute", "print descriptor", {"ok": ""}, "printed\n"),
    ("read", "print subprocess", {"ok": ""}, "printed\n"),
]


def ok(*texts):
    return [{"ok": text} for text in texts]


class WithReplica:
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        cls.command = python_program(cls.path) if cls.path.endswith(".py") else go_program(cls.path, folder.name)

    def setUp(self):
        self.replica = Replica(self.command)

    def tearDown(self):
        self.assertEqual(self.replica.stop(), 0)


class Library(WithReplica):
    def test_the_hello_and_the_fields_of_a_call(self):
        self.assertRegex(self.replica.hello["hello"].pop("build"), "^[0-9a-f]{32}$")
        self.assertEqual(self.replica.hello, {"hello": {"protocol": 1, "service": "scripted", "version": 2, "upgrade": True}})
        self.assertEqual(self.replica.execute("call", "time", "", version=2, unknown=[]), {"results": ok("a1 2", str(TIME), "")})

    def test_a_call_names_its_account_user_or_timer(self):
        callers = [{"client": "a1"}, {"client": "a1", "account": "beta", "user": "ann"}, {"client": "", "timer": "t"}]
        done = self.replica.execute(*({**caller, "operation": "caller"} for caller in callers), **MIGRATED)
        self.assertEqual(done["results"], ok("a1|||alpha|beta", "beta|ann||alpha|beta", "||t|alpha|beta"))

    def test_only_the_timers_of_an_upgrade_reach_its_function(self):
        calls = [{"client": "", "timer": name, "operation": "get a"} for name in ("upgrade/from/1", "upgrades")]
        self.assertEqual(self.replica.execute(*calls, **MIGRATED)["results"], ok("upgraded get a", "absent"))

    def test_events_and_timers_belong_to_calls_that_succeed(self):
        effects = f'emit t "x";schedule a {2**64 - 1} go;cancel b;emit u y'
        done = self.replica.execute(f"{effects};refuse", "get z", f"get y;copied {effects}", "emit t z", **MIGRATED)
        events = [(2, "t", '"x"'), (2, "u", "y"), (3, "t", "z")]
        self.assertEqual([(event["call"], event["topic"], event["text"]) for event in done["events"]], events)
        timer = {"time": 2**64 - 1, "operation": "go"}
        self.assertEqual(done["timers"], [{"call": 2, "name": "a", "timer": timer}, {"call": 2, "name": "b", "timer": None}])

    def test_events_and_timers_need_an_ordered_call_a_migrated_cluster_and_room(self):
        effects = ["emit t x", "schedule a 1 go", "cancel a"]
        self.assertEqual(self.replica.read(*effects, accounts=[]), {"results": [None] * 3})
        self.assertEqual(self.replica.execute(*effects), {"results": [{"refused": "events and timers need a cluster that has migrated"}] * 3})
        for effect in "emit t ", "schedule a 1 ":
            self.assertEqual(self.replica.execute(*[effect + "x" * MIB] * 8, **MIGRATED), {"too_large": True})
        self.assertEqual(self.replica.execute("fill 65536 0;cancel a", **MIGRATED), {"too_large": True})

    def test_a_migrated_cluster_gets_tracebacks_apart_from_the_output(self):
        done = self.replica.execute("print", *["fail"] * 70, **MIGRATED)
        self.assertEqual(([error["call"] for error in done["errors"]], self.replica.logged()), (list(range(1, 65)), "printed\n"))
        self.assertIn("local detail", done["errors"][0]["text"])

    def test_a_call_sees_pending_writes(self):
        self.replica.state = {"old": "1"}
        done = self.replica.execute("set a 2;get a", "delete old;get a;get old", "get old")
        self.assertEqual(done, {"results": ok(",2", ",2,absent", "absent"), "writes": {"a": "2", "old": None}})

    def test_each_call_has_its_own_writes_if_the_replica_asks_for_that(self):
        done = self.replica.execute("set a 1;set b 1", "set a 2;refuse", "get a", "set a 3;set c 4;delete a", separate_writes=True)
        writes = [{"a": "1", "b": "1"}, {}, {}, {"a": None, "c": "4"}]
        self.assertEqual(done, {"results": [*ok(","), {"refused": "no"}, *ok("1", ",,")], "separate_writes": writes})
        self.assertEqual(self.replica.execute("get c", separate_writes=True), {"results": ok("4"), "separate_writes": [{}]})
        self.assertEqual(self.replica.questions, [])

    def test_separate_writes_of_one_key_all_count_towards_the_limit(self):
        self.assertEqual(self.replica.execute(*["set a " + "x" * MIB] * 8, separate_writes=True), {"too_large": True})

    def test_a_call_that_does_not_succeed_is_undone(self):
        done = self.replica.execute("set a 1", "set a 2;refuse", "delete a;fail", "set b 3;abort", "fail", "get a;get b")
        results = [*ok(""), {"refused": "no"}, FAILED, FAILED, FAILED, *ok("1,absent")]
        self.assertEqual(done, {"results": results, "writes": {"a": "1"}})
        self.assertIn("local detail", self.replica.logged())

    def test_repeated_writes_of_a_refused_call_are_undone(self) -> None:
        refused = "set a 22;set b 3;delete a;set b 4;set a 5;refuse"
        done = self.replica.execute("set a 0", "set a 1", refused, refused, "get a;get b", "set b 6")
        self.assertEqual((done["results"][4:], done["writes"]), (ok("1,absent", ""), {"a": "1", "b": "6"}))

    def test_any_character_survives_the_dialogue(self) -> None:
        text = "".join(chr(code) for code in [*range(256), 0x2027, 0x2028, 0x2029, 0x10000] if chr(code) not in " ;")
        done = self.replica.execute(f"set {text} {text};get {text}")
        self.assertEqual(done, {"results": ok(f",{text}"), "writes": {text: text}})
        self.assertEqual(self.replica.read(f"get {text}", forget=True), {"results": ok(text)})

    def test_invalid_text_is_refused(self):
        operations = [f"set a 1;invalid {place}" for place in ("key", "value", "bound", "reason")]
        done = self.replica.execute(*operations, "invalid result", "swallow invalid value")
        self.assertEqual(done, {"results": [NOT_UTF8] * 5 + ok("")})

    def test_a_read_that_writes_or_uses_the_time_is_null(self):
        done = self.replica.read("set a 1", "swallow set a 1", "set a 1;refuse", "time", "swallow time", "get a", "refuse")
        self.assertEqual(done, {"results": [None] * 5 + ok("absent") + [{"refused": "no"}]})

    def test_each_case_has_its_result_and_its_log_with_and_without_the_cache(self):
        for (kind, operation, result, logged), forget in itertools.product(CASES, [False, True]):
            with self.subTest(kind=kind, operation=operation, forget=forget):
                self.replica.execute("typed set a 1", "set b 2", forget=True)
                before = self.replica.logged()
                done = getattr(self.replica, kind)(operation, forget=forget)
                self.assertEqual((done["results"], self.replica.logged().removeprefix(before)), ([result], logged))

    def test_each_call_that_takes_from_a_queue_costs_one_short_page(self):
        jobs = [f"q/{number:03}" for number in range(300)]
        self.replica.state = dict.fromkeys(jobs, "")
        done = self.replica.execute("take;refuse", *["take"] * 200, "set q/000 again;take", "set q/1 new", "take", "take")
        self.assertEqual(done["results"], [{"refused": "no"}, *ok(*jobs[:200], ",q/000", "", "q/1", "q/200")])
        pages = [question["range"]["limit"] for question in self.replica.questions if "range" in question]
        self.assertEqual(pages, [16] * 204)

    def test_many_keys_are_fetched_at_once(self):
        keys = [f"k{number}" for number in range(1030)]
        self.replica.state = {"k7": "7"}
        done = self.replica.execute(f"fetch {' '.join(keys)} k7 ;get k7;get k1029")
        self.assertEqual((done["results"], self.replica.questions), (ok(",7,absent"), [{"get": keys[:1024]}, {"get": keys[1024:]}]))

    def test_ranges_agree_with_a_model(self):
        generator = random.Random(1)
        # In UTF-16, the last two would be in the opposite order.
        letters = ["\0", "\n", "a", "b", "\u00e9", "\u2028", "\uffff", "\U00010000"]
        model = {}
        for number in range(150):
            self.replica.answer_length = generator.choice([1, 3, 1024])
            operations, results = [], []
            for _ in range(4):
                key, gone, start, stop = ("".join(generator.choices(letters, k=generator.randint(1, 2))) for _ in range(4))
                start, stop = generator.choice([(start, stop), ("", stop), (start, "")])
                model[key] = str(number)
                model.pop(gone, None)
                inside = [key for key in model if start.encode() <= key.encode() and (not stop or key.encode() < stop.encode())]
                operations.append(f"set {key} {number};delete {gone};range {start} {stop}")
                results.append(",," + " ".join(f"{key}={model[key]}" for key in sorted(inside, key=str.encode)))
            self.assertEqual(self.replica.execute(*operations)["results"], ok(*results))
        self.assertEqual(self.replica.state, model)

    def test_a_range_does_not_see_writes_made_during_it(self):
        self.replica.state = {"a": "1", "b": "2"}
        self.replica.answer_length = 1
        self.assertEqual(self.replica.execute("set c 3", "grow")["writes"], {"c": "3", "a+": "1", "b+": "2", "c+": "3"})

    def test_reads_and_writes_are_cached_until_forget(self):
        self.replica.execute("set a 1;get b")
        self.assertEqual((self.replica.read("get a;get b"), self.replica.questions), ({"results": ok("1,absent")}, []))
        self.replica.state = {"b": "2"}
        self.assertEqual(self.replica.read("get a;get b", forget=True), {"results": ok("absent,2")})

    def test_the_cache_is_bounded(self):
        self.replica.execute("set first 1")
        for number in range(65):
            self.replica.read(f"get {number:02}" + "k" * (MIB - 2))
        self.replica.read("get first")
        self.assertEqual(self.replica.questions, [{"get": ["first"]}])

    def test_long_keys_and_bounds_stay_within_a_line(self):
        longest = "k" * MIB
        self.replica.state = {longest: "1"}
        self.assertEqual(self.replica.read(f"get {longest}k;get "), {"results": ok("absent,absent")})
        self.assertEqual(self.replica.questions, [])
        bound = longest + "\u00e9" * MIB
        self.assertEqual(self.replica.read(f"range {bound} ", f"range  {bound}"), {"results": ok("", f"{longest}=1")})
        self.assertEqual(len(self.replica.questions[0]["range"]["from"]), MIB + 1)

    def test_too_much_has_no_effect(self):
        self.assertEqual(self.replica.execute("fill 65537 0"), {"too_large": True})
        self.assertEqual(self.replica.execute(f"fill 1 {8 * MIB}"), {"too_large": True})
        self.assertEqual(self.replica.execute("get 0"), {"results": ok("absent")})
        self.assertEqual(len(self.replica.execute("fill 65536 0")["writes"]), 65536)
        self.assertEqual(self.replica.execute(*[f"fill 1 {8 * MIB - 1}"] * 2)["results"], ok("", ""))
        self.assertEqual(self.replica.read("get 0", "get 0"), {"too_large": True})


class PythonLibrary(Library, unittest.TestCase):
    path = "libraries/tests/scripted.py"

    def test_a_wrong_type_fails_the_call(self):
        self.assertEqual(self.replica.execute("wrong result", "wrong value"), {"results": [FAILED, FAILED]})
        self.assertEqual(self.replica.execute("get a;wrong key"), {"results": [FAILED]})

    def test_endless_recursion_leaves_the_dialogue_in_step(self):
        self.replica.state = {"a": "1"}
        self.assertEqual(self.replica.execute("recurse 0", "get a"), {"results": [FAILED, *ok("1")]})

    def test_the_recursion_limit_does_not_depend_on_the_cache(self):
        uncached, cached = (self.replica.execute("deepest a") for _ in range(2))
        self.assertEqual((uncached, self.replica.questions), (cached, []))
        self.assertEqual(self.replica.execute("set b 1", "deepest b")["results"][1:], cached["results"])

    def asked_keys(self):
        return ["".join(question.get("get", ["(range)"])) for question in self.replica.questions]

    def test_after_a_miss_the_keys_of_later_calls_are_fetched_together(self):
        self.replica.state = {"c": "1", "f": "2"}
        done = self.replica.execute("get a", "get b;get e", "get c;get f", "get c", "get d;get g")
        self.assertEqual(done, {"results": ok("absent", "absent,absent", "1,2", "1", "absent,absent")})
        self.assertEqual(self.asked_keys(), ["a", "bcd", "e", "fg"])

    def test_a_dry_run_asks_for_no_range_and_no_unusable_key(self):
        long = "k" * 2049
        done = self.replica.execute("get a", "range a b", "invalid key", "get ", "get b", f"get {long}")
        self.assertEqual(done, {"results": [*ok("absent", ""), NOT_UTF8, *ok("absent") * 3]})
        self.assertEqual(self.asked_keys(), ["a", "b", "(range)", long])

    def test_a_dry_run_leaves_no_write_and_no_output(self):
        done = self.replica.execute("get a", "get x", "print;log logged;set x 1;get b;refuse", "insist c", "fail")
        self.assertEqual(done, {"results": [*ok("absent", "absent"), {"refused": "no"}, *ok("absent"), FAILED]})
        self.assertEqual([self.replica.logged().count(text) for text in ("printed", "logged", "Traceback")], [1, 1, 1])

    def test_dry_runs_are_bounded(self):
        def dry_runs(*operations):
            [before], _, [after] = (self.replica.execute(*calls)["results"] for calls in (["count"], operations, ["count"]))
            return int(after["ok"]) - int(before["ok"]) - 1 - len(operations)

        self.assertEqual(dry_runs("count;get a", *["count"] * 99), 16)
        self.assertEqual(dry_runs(*["count;get a"] * 100), 0)
        self.assertEqual(dry_runs(*["count" + "".join(f";get {call}.{key}" for key in range(9)) for call in range(100)]), 400)

    def test_outcomes_do_not_depend_on_the_cache(self):
        generator = random.Random(1)
        steps = ["get {}", "get {}", "set {} v", "delete {}", "swallow get {}", "range {} 3", "refuse", "time"]
        cold = Replica(self.command)
        self.addCleanup(cold.stop)
        for _ in range(100):
            calls = [";".join(step.format(generator.randrange(40)) for step in generator.choices(steps, k=3)) for _ in range(20)]
            cold.answer_length = generator.choice([1, 1024])
            self.assertEqual(cold.read(*calls, forget=True), self.replica.read(*calls))
            self.assertEqual(cold.execute(*calls, forget=True), self.replica.execute(*calls))


class GoLibrary(Library, unittest.TestCase):
    path = "libraries/tests/go"

    @unittest.skipUnless(sys.platform == "linux", "needs /proc")
    def test_it_waits_for_input_without_blocking_a_thread(self) -> None:
        process = Path(f"/proc/{self.replica.process.pid}")
        pipe = os.readlink(f"/proc/self/fd/{self.replica.process.stdin.fileno()}")
        [descriptor] = (link.name for link in (process / "fd").iterdir() if os.readlink(link) == pipe)
        fields = (process / "fdinfo" / descriptor).read_text().split()
        self.assertTrue(int(fields[fields.index("flags:") + 1], 8) & os.O_NONBLOCK)

    def test_hinted_keys_are_fetched_together(self):
        self.replica.state = {"a": "1", "c": "3"}
        self.replica.answer_length = 2
        self.assertEqual(self.replica.execute("hint a b;get a;get b", "hint b c;get c"), {"results": ok(",1,absent", ",3")})
        self.assertEqual(self.replica.questions, [{"get": ["a", "b", "c"]}, {"get": ["c"]}])
        self.replica.execute("hint a " + " ".join(map(str, range(1025))))
        self.assertEqual([len(question["get"]) for question in self.replica.questions], [1024, 1])


class Ledger(WithReplica):
    def test_no_operation_creates_money(self):
        unknown, insufficient = {"refused": "unknown operation"}, {"refused": "insufficient funds"}
        expected = [
            ("open", *ok("1000")),
            ("pay bob 5", *ok("paid")),
            ("open", *ok("995")),
            ("pay a1 900", *ok("paid")),
            ("pay bob 996", insufficient),
            (f"pay bob {2**64 + 1}", insufficient),
            ("pay bob -1", unknown),
            ("pay bob \u00b2", unknown),
            ("burn 1", unknown),
            ("", unknown),
            ("balance", *ok("995")),
            ("balance bob", *ok("5")),
            ("balance nobody", *ok("0")),
        ]
        operations, results = zip(*expected, strict=True)
        self.assertEqual(self.replica.execute(*operations), {"results": list(results), "writes": {"a1": "995", "bob": "5"}})


class PythonLedger(Ledger, unittest.TestCase):
    path = "examples/ledger/ledger.py"

    def test_the_readme_shows_it(self):
        source = (CHECKOUT / self.path).read_text()
        self.assertIn(f"```python\n{source}```", (CHECKOUT / "README.md").read_text())
        self.assertLessEqual(source.count("\n"), 20)

    def test_it_holds_the_dialogue_of_the_reference(self):
        page = (CHECKOUT / "docs/reference/program-protocol.md").read_text()
        [(_, hello), *lines] = re.findall(r"^(program|replica): (.*)", page, re.MULTILINE)
        del self.replica.hello["hello"]["build"]
        self.assertEqual(self.replica.hello, json.loads(hello))
        for sender, line in lines:
            if sender == "replica":
                self.replica.send(json.loads(line))
            else:
                self.assertEqual(self.replica.receive(), json.loads(line))


class SecondLedger(Ledger, unittest.TestCase):
    path = "examples/ledger/ledger_v2.py"


class GoLedger(Ledger, unittest.TestCase):
    path = "examples/ledger"
