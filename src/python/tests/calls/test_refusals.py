"""What `Refuse` does with a waiting HTTP client, and without one."""

from __future__ import annotations

import unittest

from fogfun import Record, Refuse, Reject
from fogfun._calls.clients import CLIENT
from fogfun._calls.headers import encode_headers
from fogfun._calls.sending import message_to
from fogfun.testing import Harness

from tests.support import load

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
RENTAL = """from fogfun import *
app = App("site")
class Bike(Function, app=app):
    is_free: bool = True
    def reserve(self):
        self.is_free = False
    def release(self):
        self.is_free = True
class Rental(Function, app=app):
    @on_request
    def start(self):
        return self.ask(Bike.of("b").reserve, timeout=9).then(self.reserved)
    def reserved(self, answer: None | Failed) -> int | Refuse:
        Bike.of("b").release()
        ENDING
    @on_request
    def relay(self):
        return self.ask(Rental.of("other").start, timeout=9).then(self.relayed)
    def relayed(self, answer: int | Failed):
        return f"{answer.reason}, rejected: {answer.rejected}"
"""
KETTLE = """from dataclasses import dataclass
from typing import List, Literal
from fogfun import *
app = App("home")
@dataclass
class Plan:
    to: int
class Kettle(Function, app=app):
    @on_request
    def heat(self, PARAMETER): ...
"""
# A parameter, a body that does not fit it, and the reason.
MISTAKES = [
    ("*, to: int", {"to": "60.5"}, "Kettle.heat: `to` must be a whole number"),
    ("*, to: int = 1", {"to": 60.5}, "`to` must be a whole number"),
    ("*, to: int", {"to": ""}, "needs `to`"),
    ("*, to: int", {}, "needs `to`"),
    ("*, to: Literal['eco']", {"to": "hot"}, "`to` must be 'eco'"),
    ("*, to: List[int]", {"to": [1, "a"]}, r"`to\[1\]` must be"),
    ("*, to: int = 1", '{"to": 60}', "heat: the body is neither a JSON object nor a form"),
    ("*, to: int = 1", [60], "neither a JSON object nor a form"),
    ("*, to: int = 1", 0, "neither a JSON object nor a form"),
    ("to: int", "many", "`to` must be a whole number"),
    ("to: int", "", "needs `to`"),
    ("plan: Plan", {"to": 60.5}, "`plan.to` must be a whole number"),
    ("plan: Plan", {}, "needs `plan.to`"),
]


class Refusals(unittest.TestCase):
    def test_the_call_succeeds_with_the_reason_as_its_only_effect(self) -> None:
        for definition in ("def top_up", "async def top_up"):
            shop = Harness(load(KIOSK, ("def top_up", definition)))
            # Without this callback, the harness returns what a node would get.
            shop._handler.on_rejection = lambda _: None
            effects = shop.request("/shop/card/a/top_up")

            self.assertEqual(effects.messages, [(CLIENT, "client", "at most 100 €".encode())])
            self.assertEqual((effects.published, effects.delayed), ([], []))
            self.assertEqual(shop.state("shop/card", "a", "cents"), 0)

    def test_a_method_can_refuse_by_the_user_that_a_proxy_has_named(self) -> None:
        shop = Harness(load(KIOSK, ('"at most 100 €"', "repr(self.record.user)")))
        for properties, user in [([("user", "ada")], "'ada'"), ([("user", "")], "None"), ([], "None")]:
            with self.subTest(properties), self.assertRaisesRegex(Refuse, f"^{user}$"):
                shop.request("/shop/card/a/top_up", properties=properties)

    def test_a_record_with_a_topic_has_no_user(self) -> None:
        self.assertIsNone(Record("card/a", {}, False, [("user", "ada")], None).user)

    def test_a_body_may_be_empty_and_a_method_without_parameters_takes_any(self) -> None:
        for parameter, body in [("*, to: int = 1", ""), ("*, to: int = 1", b""), ("", "60")]:
            home = Harness(load(KETTLE, ("PARAMETER", parameter), ("...", "return 7"), postponed=False))
            self.assertEqual(home.request("/home/kettle/a/heat", body).reply, 7)

    def test_the_harness_raises_it(self) -> None:
        with self.assertRaisesRegex(Refuse, "at most 100 €"):
            Harness(load(KIOSK)).request("/shop/card/a/top_up")

    def test_a_continuation_undoes_only_itself_and_leaves_no_dead_letter(self) -> None:
        shop = Harness(load(KIOSK))
        with self.assertRaisesRegex(Refuse, "at most 100 €, rejected: True"):
            shop.request("/shop/card/a/relay")

        self.assertEqual(shop.advance(60).messages, [])
        self.assertEqual(shop.state("shop/card", "a", "cents"), 7)

    def test_without_a_client_the_call_fails(self) -> None:
        shop = Harness(load(KIOSK))
        shop._handler.on_rejection = lambda _: None
        for method in ("top_up", "relay"):
            with self.assertRaises(Refuse):
                shop.call("shop/card", "a", method)


class CleanUps(unittest.TestCase):
    def rental(self, ending: str) -> Harness:
        return Harness(load(RENTAL, ("ENDING", ending)))

    def test_a_returned_refusal_commits_and_has_its_status(self) -> None:
        site = self.rental("return Refuse('no credit', status=402)")
        with self.assertRaisesRegex(Refuse, "no credit") as raised:
            site.request("/site/rental/a/start")
        self.assertEqual((raised.exception.status, site.state("site/bike", "b", "is_free")), (402, True))

    def test_a_status_precedes_the_reason(self) -> None:
        site = self.rental("return Refuse('no credit', status=402)")
        site._handler.on_rejection = lambda _: None
        self.assertEqual(site.request("/site/rental/a/start").reply, b"\xff402no credit")

    def test_a_raised_refusal_after_a_clean_up_is_a_dead_letter(self) -> None:
        site = self.rental("raise Refuse('no credit')")
        with self.assertRaisesRegex(Reject, "Write `return Refuse.*Mend the code first"):
            site.request("/site/rental/a/start")
        self.assertFalse(site.state("site/bike", "b", "is_free"))

    def test_an_asker_gets_a_returned_refusal_as_a_failure_and_a_message_drops_it(self) -> None:
        site = self.rental("return Refuse('no credit')")
        self.assertEqual(site.request("/site/rental/a/relay").reply, "no credit, rejected: False")
        site.call("site/rental", "a", "start")
        self.assertTrue(site.state("site/bike", "b", "is_free"))

    def test_a_status_that_clients_would_repeat_is_a_mistake(self) -> None:
        with self.assertRaisesRegex(ValueError, "from 400 to 499, or 503, not 500"):
            Refuse("busy", status=500)


class MistypedRequests(unittest.TestCase):
    def test_a_waiting_client_is_told_the_parameter_and_the_call_succeeds(self) -> None:
        for parameter, body, reason in MISTAKES:
            with self.subTest(parameter=parameter, body=body):
                home = Harness(load(KETTLE, ("PARAMETER", parameter), postponed=False))
                home._handler.on_rejection = lambda _: None
                [(receiver, _, text)] = home.request("/home/kettle/a/heat", body).messages

                self.assertEqual(receiver, CLIENT)
                self.assertRegex(text.decode(), reason)

    def test_without_a_waiting_client_the_request_is_rejected(self) -> None:
        for parameter, body, reason in MISTAKES:
            home = Harness(load(KETTLE, ("PARAMETER", parameter), postponed=False))
            with self.subTest(parameter=parameter, body=body):
                with self.assertRaisesRegex(Reject, reason) as raised:
                    home._call(
                        message_to("home/kettle", "a", body), None, encode_headers([("method", "heat")])
                    )
                self.assertIs(type(raised.exception), Reject)
