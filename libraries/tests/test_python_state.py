"""The parts of the Python library that Go does not share: the methods of a mapping, and `pbft.testing`."""

import unittest

from pbft import Failed, Refused
from pbft.testing import Service


class PythonState(unittest.TestCase):
    def test_the_state_is_a_mapping(self):
        def execute(state, call):
            del state["0"]
            self.assertEqual((len(state), "0" in state, state["1"], bool(state)), (99, False, "v", True))
            self.assertEqual(list(state)[:2], ["1", "10"])
            self.assertEqual((next(iter(state.items())), set(state.values())), (("1", "v"), {"v"}))
            self.assertRaises(KeyError, state.__getitem__, "0")
            self.assertRaises(KeyError, state.__delitem__, "0")
            state.clear()
            return str(bool(state))

        service = Service(execute, {str(number): "v" for number in range(100)})
        self.assertEqual((service.call("alice", ""), service.state), ("False", {}))

    def test_a_test_sets_the_time_which_a_read_lacks(self):
        service = Service(lambda state, call: str(call.time))
        service.time = 5
        self.assertEqual(service.call("alice", ""), "5")
        with self.assertRaisesRegex(Refused, "^the operation is not a read$"):
            service.read("alice", "")

    def test_an_exception_is_a_failure_with_its_traceback(self):
        with self.assertRaisesRegex(Failed, "(?s)test_python_state.py.*ZeroDivisionError"):
            Service(lambda state, call: str(1 / 0)).call("alice", "")

    def test_a_timer_needs_a_whole_time_in_range(self):
        service = Service(lambda state, call: call.schedule("t", float(call.operation) if "." in call.operation else -1, ""))
        self.assertRaisesRegex(Failed, "must be an int of microseconds", service.call, "alice", "1.5")
        self.assertRaisesRegex(Refused, "out of range", service.call, "alice", "")

    def test_timers_run_at_their_times_and_an_upgrade_runs_in_steps(self):
        def execute(state, call):
            call.emit(call.timer or call.account, str(call.time))
            call.schedule("tick", call.time + 2_000_000, "")
            return ""

        def upgrade(state, call):
            state["steps"] = call.operation + "x"
            if len(state["steps"]) < 3:
                call.schedule(call.timer, call.time, state["steps"])
            return ""

        service = Service(execute, upgrade=upgrade)
        service.time = 0
        service.call("alice", "")
        service.wait(5)
        self.assertEqual(service.events, [("alice", "0"), ("tick", "2000000"), ("tick", "4000000")])
        service.switch(2)
        self.assertEqual(service.state, {"steps": "x"})
        service.wait(0)
        self.assertEqual((service.state, service.timers, service.time), ({"steps": "xxx"}, {"tick": (6_000_000, "")}, 5_000_000))
