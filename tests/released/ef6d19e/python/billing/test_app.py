"""Lets months of billing pass at once: `python3 -m unittest`."""

from __future__ import annotations

import unittest
from datetime import datetime, timedelta

from app import app
from fogfun.testing import Harness


class SubscriptionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.harness = Harness(app, start=datetime(2027, 1, 1, 12))
        self.harness.request("/billing/subscription/ada/start", {"price": "9.90"})
        self.assertEqual(self.charges_within(days=0), ["01-01"])

    def charges_within(self, days: int) -> list[str]:
        return [f"{charge.time:%m-%d}" for charge in self.harness.advance(timedelta(days)).published]

    def answer(self, number: int, *, paid: bool) -> list[str]:
        effects = self.harness.publish("payments/ada/result", {"number": number, "paid": paid})
        return [notice.value for notice in effects.published]

    def test_a_late_payment_counts_once_and_keeps_the_rhythm(self) -> None:
        self.answer(1, paid=False)
        self.assertEqual(self.charges_within(days=1), ["01-02"])
        self.assertEqual(self.answer(2, paid=True), ["paid until 2027-01-31"])
        self.assertEqual(self.answer(2, paid=True), [])
        self.assertEqual(self.charges_within(days=40), ["01-31"])

    def test_the_third_failure_ends_the_subscription(self) -> None:
        self.answer(1, paid=False)
        self.assertEqual(self.charges_within(days=1), ["01-02"])
        self.answer(2, paid=False)
        self.assertEqual(self.charges_within(days=3), ["01-05"])
        self.assertEqual(self.answer(3, paid=False), ["the subscription has ended"])
        self.assertEqual(self.charges_within(days=90), [])

    def test_a_stopped_subscription_is_not_charged(self) -> None:
        self.answer(1, paid=True)
        self.assertEqual(self.harness.request("/billing/subscription/ada/stop").reply, "stopped")
        self.assertEqual(self.charges_within(days=90), [])
