import unittest

from pbft import Refused
from pbft.testing import Service

from ledger_v2 import execute


class Ledger(unittest.TestCase):
    def test_a_payment_moves_money(self):
        ledger = Service(execute, {"alice": "7"})
        self.assertEqual(ledger.call("alice", "pay bob 5"), "paid")
        self.assertEqual(ledger.state, {"alice": "2", "bob": "5"})
        self.assertEqual(ledger.read("bob", "balance"), "5")

    def test_burning_needs_version_2(self):
        ledger = Service(execute, {"alice": "7"})
        with self.assertRaisesRegex(Refused, "^unknown operation$"):
            ledger.call("alice", "burn 5")
        ledger.version = 2
        self.assertEqual((ledger.call("alice", "burn 5"), ledger.state), ("burnt", {"alice": "2"}))
