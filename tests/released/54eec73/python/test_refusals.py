"""What `Refuse` does with a waiting HTTP client."""

from __future__ import annotations

import unittest

from fogfun import Refuse
from fogfun.testing import Harness

from loading import load

KIOSK = """from fogfun import *
app = App("shop")
class Card(Function, app=app):
    cents: int = Field(0, publish="cents/{id}")
    log = Output("log", str)
    @on_request
    def top_up(self):
        self.cents += 1
        self.log("topped up")
        self.after(5).top_up()
        raise Refuse("at most 100 €")
    @on_request
    def relay(self):
        self.cents = 7
        return self.ask(Card.of("other").top_up, timeout=9).then(self.relayed)
    def relayed(self, answer: int | Failed):
        self.cents = 8
        raise Refuse(f"{answer.reason}, rejected: {answer.rejected}")
"""


class Refusals(unittest.TestCase):
    def test_the_harness_raises_it(self) -> None:
        with self.assertRaisesRegex(Refuse, "at most 100 €"):
            Harness(load(KIOSK)).request("/shop/card/a/top_up")

    def test_a_continuation_undoes_only_itself_and_leaves_no_dead_letter(self) -> None:
        shop = Harness(load(KIOSK))
        with self.assertRaisesRegex(Refuse, "at most 100 €, rejected: True"):
            shop.request("/shop/card/a/relay")

        self.assertEqual(shop.advance(60).messages, [])
        self.assertEqual(shop.state("shop/card", "a", "cents"), 7)
