"""Requests to web services: their named placeholders and their forms."""

from __future__ import annotations

import unittest
from pathlib import Path

from fogfun import Failed
from fogfun.testing import Effects, Harness

from loading import load

PAGES = (Path(__file__).parent / "recipes.txt").read_text(encoding="utf-8")
APP = """from datetime import date
from typing import List, Optional
from fogfun import *
app = App("home")
Prices = List[Optional[float]]
class Car(Function, app=app):
    prices = Output("http://a/{area}?day={day}", method="GET", headers={"Key": "{key}"}, answer=Prices)
    plug = Output("http://a/{id}?turn={turn}", method="GET")
    log = Output("http://a/log?level={level}", dict, format="form", timeout=90, requests_max=2)
    seen = Output("seen", str)
    def run(self):
        STATEMENT
    def plan(self, prices: Prices | Failed):
        self.seen(str(prices))
"""
ASK = 'self.ask(self.prices, area="SE3", day=date(2027, 1, 2), key="topsecret", timeout=5).then(self.plan)'


def run(statement: str, *edits: tuple[str, str]) -> tuple[Harness, Effects]:
    harness = Harness(load(APP, ("STATEMENT", statement), *edits))
    return harness, harness.call("home/car", "a", "run")


def harness_of(title: str) -> Harness:
    return Harness(load(PAGES.split(f"# {title}\n")[1].split("```python\n")[1].split("```")[0]))


class Placeholders(unittest.TestCase):
    def test_keywords_fill_a_question_whose_timer_has_no_secret(self) -> None:
        _, effects = run(ASK)
        [asked] = effects.asked
        self.assertEqual(asked, ("home/prices", None))
        self.assertEqual(asked.parameters, {"area": "SE3", "day": "2027-01-02", "key": "topsecret"})
        waits_for = effects.delayed[0][3]["waits_for"]
        self.assertNotIn("topsecret", waits_for)

    def test_keywords_fill_a_result_with_or_without_a_body(self) -> None:
        _, effects = run('self.plug(turn=True); self.log({"a": 1}, level=None)')
        self.assertEqual(effects.published, [("home/plug", None), ("home/log", {"a": 1})])
        self.assertEqual([it.parameters for it in effects.published], [{"turn": True}, {"level": None}])

    def test_an_answer_is_corrected_as_a_payload_is(self) -> None:
        harness, _ = run(ASK)
        self.assertEqual(harness.answer("prices", "[nan, 1.5]").published, [("seen", "[None, 1.5]")])


class Recipe(unittest.TestCase):
    def test_a_token_is_renewed_once_for_each_page_and_no_order_counts_twice(self) -> None:
        harness = harness_of("A list in pages behind a token")
        expired = Failed("expired", rejected=True, status=401)
        asked = harness.publish("shop/north/count").asked
        for output, answer in [
            ("orders", expired),
            ("login", {"access_token": "1"}),
            ("orders", {"orders": [{"cents": 5}], "next": "b"}),
            ("orders", expired),
            ("login", {"access_token": "2"}),
        ]:
            asked += harness.answer(output, answer).asked
        pages = [tuple(it.parameters.values()) for it in asked if it.topic == "shop/orders"]
        self.assertEqual(pages, [(None, None), (None, "1"), ("b", "1"), ("b", "2")])
        self.assertEqual(harness.answer("orders", {"orders": [{"cents": 7}]}).published[0].value, "12 cents")

    def test_a_new_token_that_is_refused_ends_the_list(self) -> None:
        harness = harness_of("A list in pages behind a token")
        harness.publish("shop/north/count")
        harness.answer("orders", Failed("no", status=401))
        harness.answer("login", {"access_token": "1"})
        self.assertEqual(
            harness.answer("orders", Failed("no", status=401)).published[0].value, "no orders: no"
        )
