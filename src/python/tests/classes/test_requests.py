"""Requests to web services: their named placeholders, their forms, and values that go nowhere."""

from __future__ import annotations

import json
import unittest

from fogfun import Failed
from fogfun._application.wiring import wiring
from fogfun._checks.review import review
from fogfun.testing import Effects, Harness

from tests.application.test_recipes import harness_of
from tests.support import load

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


class Placeholders(unittest.TestCase):
    def test_keywords_fill_a_question_whose_timer_has_no_secret(self) -> None:
        _, effects = run(ASK)
        [asked] = effects.asked
        self.assertEqual(asked, ("home/prices", None))
        self.assertEqual(asked.parameters, {"area": "SE3", "day": "2027-01-02", "key": "topsecret"})
        waits_for = effects.delayed[0][3]["waits_for"]
        self.assertEqual(waits_for, 'home/prices area="SE3" day="2027-01-02" key=***, then plan()')

    def test_a_secret_in_the_query_is_masked_too(self) -> None:
        for query, name in [("token={day}", "day"), ("day={api_key}", "api_key")]:
            with self.subTest(query):
                _, effects = run(ASK.replace("day=", f"{name}="), ("day={day}", query))
                self.assertIn(f"{name}=***", effects.delayed[0][3]["waits_for"])

    def test_keywords_fill_a_result_with_or_without_a_body(self) -> None:
        _, effects = run('self.plug(turn=True); self.log({"a": 1}, level=None)')
        self.assertEqual(effects.published, [("home/plug", None), ("home/log", {"a": 1})])
        self.assertEqual([it.parameters for it in effects.published], [{"turn": True}, {"level": None}])

    def test_a_mistake_is_named_at_its_call(self) -> None:
        for statement, expected in [
            (ASK.replace("area=", "aera="), r"take `area=…`, `day=…`, `key=…`, but the call has \['aera'"),
            (ASK.replace('"SE3"', '["SE3"]'), "`area` fills a placeholder"),
            (ASK.replace('"SE3"', 'b"SE3"'), "cannot be bytes"),
            (ASK.replace('"SE3"', "None"), "`area` is part of the path"),
            (ASK.replace("topsecret", r"a\nb"), "line break"),
            ("self.log({})", "take `level=…`"),
            ('self.plug("on", turn="on")', "takes no value"),
        ]:
            with self.subTest(statement), self.assertRaisesRegex((TypeError, ValueError), expected):
                run(statement)

    def test_a_form_needs_a_dictionary(self) -> None:
        with self.assertRaisesRegex(ValueError, "needs a dictionary"):
            run('self.log("a=1", level=1)', ("dict, format", "str, format"))

    def test_an_output_sets_the_timeout_and_the_requests_of_its_egress(self) -> None:
        documents = wiring(load(APP), "app.py")
        self.assertIn('timeout: "90 s"', documents)
        self.assertIn("requestsMax: 2", documents)

    def test_an_answer_is_corrected_as_a_payload_is(self) -> None:
        harness, _ = run(ASK)
        self.assertEqual(harness.answer("prices", "[nan, 1.5]").published, [("seen", "[None, 1.5]")])


class UnusedValues(unittest.TestCase):
    TYPED = ('turn={turn}", ', 'turn=on", str, ')

    def test_check_warns_of_a_get_with_a_type_unless_it_has_the_value(self) -> None:
        def warnings(*edits: tuple[str, str]) -> list[str]:
            answer = review(load(APP, *edits))
            return json.loads(answer.removeprefix("# review: "))["unused_values"]

        self.assertRegex(*warnings(self.TYPED), ":8: a GET has no body, so the value of `plug` goes nowhere")
        self.assertEqual(warnings(self.TYPED, ("turn=on", "turn={value}")), [])

    def test_the_harness_warns_of_a_value_for_a_get(self) -> None:
        with self.assertWarnsRegex(UserWarning, "`home/plug` goes nowhere"):
            run('self.plug("off")', self.TYPED)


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
