"""Lookups that the asked object passes on. C8 is a schedule of docs/internals/protocols/questions.md."""

from __future__ import annotations

import unittest

from fogfun.testing import Harness

from tests.questions.test_messages import BANK, Node, content_of
from tests.questions.test_questions import ORDER
from tests.support import load

PLANT = """from fogfun import *
app = App("plant")
class Article(Function, app=app):
    targets = Output("https://erp.example/target", method="GET", answer=int)
    def target(self) -> int:
        return self.ask(self.targets, timeout=600).then(self.fetched)
    def fetched(self, grams: int | Failed) -> int:
        return grams
class Scale(Function, app=app):
    prices = Output("https://erp.example/price", method="GET", answer=int)
    result = Output("result/{id}", str)
    def weighed(self, lot: str, articles: int, asks_price: bool):
        for article in range(articles):
            self.ask(Article.of(str(article)).target, timeout=900).then(self.judge, lot)
        if asks_price:
            self.ask(self.prices, timeout=900).then(self.priced)
    def judge(self, target: int | Failed, lot: str):
        self.result(f"{lot.strip()}: {target}")
    def priced(self, price: int | Failed):
        pass
"""
RELAY = """def relay(self, count: int):
        return self.ask_all([self.bank] * count, 990, timeout=60).then(self.relayed)
    def relayed(self, answers: list[str | Failed]):
        return self.relay(1001)
    def refuse(self):
        raise Reject("no")
    def pay("""
WHOLE_TICKET = "5-a-7.eyJ0aGVuIjoge319"


def judged(
    records: int, *, lot_characters: int = 40, articles: int = 1, asks_price: bool = False
) -> list[str]:
    """Returns the results of a backlog. The service answers only when all its questions are open."""
    harness = Harness(load(PLANT))
    with harness.downtime(60) as overdue:
        for lot in range(records):
            harness.call("plant/scale", "a", "weighed", str(lot).ljust(lot_characters), articles, asks_price)

    published = overdue.published
    for _ in range(sum(egress == "plant/targets" for egress, _ in overdue.asked)):
        published += harness.answer("targets", 500).published
    return [value for _, value in published]


def expected(records: int, articles: int = 1) -> list[str]:
    return [f"{lot}: 500" for lot in range(records) for _ in range(articles)]


def ask(node: Node, method: str, *args: int) -> list[dict[str, str]]:
    """Asks the order, and returns the answers that it gives at once."""
    result = node.send("question", {"ticket": WHOLE_TICKET, "call": {"method": method, "args": args}}, ORDER)
    return [content_of(sent.argument) for sent in result.outgoing_messages]


class Backlog(unittest.TestCase):
    def test_c8_the_asked_object_passes_on_more_lookups_than_its_state_has_room_for(self) -> None:
        self.assertEqual(judged(1200), expected(1200))

    def test_c8_the_size_of_the_continuations_does_not_matter_to_it(self) -> None:
        self.assertEqual(judged(200, lot_characters=3900), expected(200))

    def test_c8_each_record_may_also_ask_a_service(self) -> None:
        self.assertEqual(judged(600, asks_price=True), expected(600))

    def test_c8_each_record_may_ask_250_objects(self) -> None:
        self.assertEqual(judged(5, articles=250), expected(5, 250))

    def test_c8_without_the_consent_of_the_node_the_whole_ticket_is_stored(self) -> None:
        node = Node(("def pay(", RELAY))
        ask(node, "relay", 1)
        [question] = content_of(node.states["_questions"]).values()
        self.assertEqual(question["reply"]["ticket"], WHOLE_TICKET)


class Limits(unittest.TestCase):
    def test_the_node_learns_of_an_answer_that_has_failed_at_a_limit(self) -> None:
        for limits, count, reason in [(None, 1001, "would wait for 1001 answers"), ((100, 100), 1, "exceed")]:
            node = Node(("def pay(", RELAY), limits=limits)
            [answer] = ask(node, "relay", count)
            self.assertIn(reason, answer["failure"])
            [(asked, note)] = node.unread
            self.assertEqual(asked, ORDER[0])
            self.assertIn(reason, note)

    def test_it_also_learns_of_it_if_a_continuation_has_reached_the_limit(self) -> None:
        node = Node(("def pay(", RELAY))
        ask(node, "relay", 1)
        node.answer(0, BANK, status=200, body="paid")
        [(_, note)] = node.unread
        self.assertIn("would wait for 1001 answers", note)

    def test_a_rejection_by_the_application_is_not_reported(self) -> None:
        node = Node(("def pay(", RELAY))
        [answer] = ask(node, "refuse")
        self.assertEqual((answer["failure"], node.unread), ("no", []))
