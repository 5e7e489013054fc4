"""The parts of the Python library that Go does not share: the methods of a mapping, and `pbft.testing`."""

import unittest

from pbft import Refused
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
