import json
import unittest
from pathlib import Path

from pbft import Refused
from pbft.testing import Service
from settlement import execute

BANKS = ["alpha", "beta", "delta", "gamma"]


class Settlement(unittest.TestCase):
    def setUp(self):
        self.service = Service(execute, {"alpha/balance/EUR": "100", "beta/balance/BOND": "5"}, accounts=BANKS)

    def balances(self, asset):
        return [int(self.service.read(bank, f"balance {asset}")) for bank in BANKS]

    def assert_refused(self, caller, operation, reason):
        with self.assertRaisesRegex(Refused, reason):
            self.service.call(caller, operation)

    def test_issuance_needs_a_majority_for_the_same_terms_and_happens_once(self):
        votes = [("alpha", 7), ("alpha", 7), ("beta", 8), ("gamma", 7), ("beta", 7)]
        results = [self.service.call(bank, f"issue i1 delta {amount} EUR") for bank, amount in votes]
        self.assertEqual((results, self.balances("EUR")), (["voted"] * 4 + ["issued"], [100, 0, 7, 0]))
        self.assert_refused("delta", "issue i1 delta 7 EUR", "already issued")

    def test_a_payment_is_announced_to_both_banks_with_its_user(self):
        self.assertEqual(self.service.call("alpha", "pay beta 30 EUR", user="ann"), "paid")
        news = json.dumps({"outcome": "paid", "bank": "alpha", "user": "ann", "operation": "pay beta 30 EUR"})
        self.assertEqual((self.balances("EUR"), self.service.events), ([70, 30, 0, 0], [("alpha/news", news), ("beta/news", news)]))

    def test_a_trade_moves_both_assets_or_neither(self):
        self.assertEqual(self.service.call("alpha", "trade t1 beta 90 EUR for 5 BOND"), "offered")
        self.assert_refused("beta", "trade t1 alpha 4 BOND for 90 EUR", "the terms differ")
        self.service.call("alpha", "pay gamma 20 EUR")
        self.assert_refused("beta", "trade t1 alpha 5 BOND for 90 EUR", "alpha lacks the funds")
        self.service.call("gamma", "pay alpha 10 EUR")
        self.assertEqual(self.service.call("beta", "trade t1 alpha 5 BOND for 90 EUR"), "settled")
        self.assertEqual((self.balances("EUR"), self.balances("BOND")), ([0, 90, 0, 10], [5, 0, 0, 0]))
        self.assert_refused("alpha", "withdraw t1 beta", "no such offer")

    def test_an_escrow_is_released_in_time_or_returns_by_itself(self):
        for name in "e1", "e2":
            self.service.call("alpha", f"escrow {name} beta 40 EUR 60")
        self.assert_refused("beta", "release e1", "no such escrow")
        self.service.wait(59)
        self.assertEqual((self.service.call("alpha", "release e1"), self.balances("EUR")), ("released", [20, 40, 0, 0]))
        self.service.wait(1)
        self.assertEqual((self.balances("EUR"), self.service.timers), ([60, 40, 0, 0], {}))

    def test_bad_operations_are_refused(self):
        self.assert_refused("mallory", "balance EUR", "mallory is not a bank")
        self.assert_refused("alpha", "pay beta -5 EUR", "-5 is not a number")
        self.assert_refused("alpha", "pay beta 5 ../EUR", "a word has")
        self.assert_refused("alpha", "alpha e1", "unknown operation")

    def test_the_example_stays_short(self):
        for name, limit in ("settlement.py", 150), ("back_office.py", 60):
            self.assertLessEqual(Path(__file__).with_name(name).read_text().count("\n"), limit)
