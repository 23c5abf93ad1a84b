"""Questions that carry their continuation. The C numbers are in docs/internals/protocols/questions.md."""

from __future__ import annotations

import random
import unittest

from fogfun import Failed

from tests.questions.test_messages import Node, content_of
from tests.questions.test_questions import ASK, ORDER, TIMED_OUT, Shop, logged

PAY = "self.ask(self.bank, 990, timeout=60).then(self.paid)"


def crowded(*edits: tuple[str, str]) -> Shop:
    """Returns a shop whose order waits for 100 answers that never come."""
    shop = Shop(*edits)
    shop.begin("place_all", ["lost"] * 100)
    shop._waiting.clear()
    shop._clock.remove(*shop.timeouts())
    return shop


class Schedules(unittest.TestCase):
    def test_c1_each_record_of_a_backlog_is_continued_once_and_in_order(self) -> None:
        for count, padding in [(1200, ""), (120, "ä" * 1500)]:
            shop = Shop()
            with shop.downtime(0) as overdue:
                for number in range(count):
                    shop.call(*ORDER, "place", 1, f"{padding}{number}:")
            self.assertEqual(logged(overdue), [f"{padding}{it}:{it + 1}" for it in range(count)])
            self.assertEqual((shop.open(), shop.timeouts()), ({}, []))

    def test_c2_a_late_answer_is_not_taken_for_that_of_the_next_series(self) -> None:
        shop = crowded()
        shop.begin("place", 2)
        late = shop._waiting.pop()
        self.assertEqual(logged(shop.advance(5)), [TIMED_OUT])
        shop._waiting.append(late)
        shop.begin("place", 2)
        self.assertEqual(logged(shop.deliver()), ["4"])

    def test_c2_each_question_is_continued_once_in_any_order_of_events(self) -> None:
        shop = crowded()
        tags = [f"{number}:" for number in range(8)]
        for seed in range(20):
            choose = random.Random(seed)
            for tag in tags:
                shop.begin("place", choose.choice([1, 10]), tag)
            self.assertIn("carried", shop.open())

            timers = shop.timeouts()
            continued = []
            while timers or shop._waiting:
                if timers and choose.randrange(3) == 0:
                    continued += logged(shop.fire(timers.pop(choose.randrange(len(timers)))))
                elif shop._waiting:
                    continued += logged(shop.step(choose.randrange(len(shop._waiting))))
            self.assertEqual(sorted(text[:2] for text in continued), tags, seed)
            self.assertNotIn("carried", shop.open())

    def test_c3_a_rejection_reaches_its_continuation(self) -> None:
        self.assertEqual(logged(crowded().call(*ORDER, "place", 10)), ["too many"])

    def test_c4_an_ended_object_gets_the_answers_to_its_carried_questions(self) -> None:
        shop = crowded()
        shop.begin("place", 2)
        shop.begin("forget")
        self.assertEqual(logged(shop.advance(10)), ["2"])

    def test_c5_a_carried_continuation_replies(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask(Stock.of("a").reserve, count, timeout=3).then(self.relayed)
    def relayed(self, answer: int | Failed):
        return answer * 100
    def pay("""
        for tag in ["", "x" * 4000, "x" * 5000]:
            shop = crowded(('Stock.of("a").reserve', "self.relay"), ("def pay(", relay))
            self.assertEqual(logged(shop.call(*ORDER, "place", 2, tag)), [f"{tag}200"])

    def test_c6_without_the_consent_of_the_node_all_continuations_are_stored(self) -> None:
        node = Node()
        node.call("place_all", ["a"] * 100)
        node.call("place", 1)
        self.assertTrue(node.tickets[-1].endswith(".0"))

    def test_a_question_keeps_its_place_among_the_messages_of_its_call(self) -> None:
        shop = crowded((ASK, f'Stock.of("a").reserve(1); {ASK}; Stock.of("a").reserve(4)'))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["3"])

    def test_a_question_sends_its_arguments_as_they_were_when_it_was_asked(self) -> None:
        # A parameter without an annotation has no codec that would copy the list.
        count = """def count(self, items) -> int:
        return len(items)
    def reserve("""
        ask = 'items = [1]; self.ask(Stock.of("a").count, items, timeout=5).then(self.reserved, tag)'
        shop = crowded(("def reserve(", count), (ASK, f"{ask}; items.append(2)"))
        shop.begin("place", 1)
        self.assertIn("carried", shop.open())
        self.assertEqual(logged(shop.deliver()), ["1"])

    def test_a_continuation_that_fails_at_its_timeout_can_be_retried(self) -> None:
        shop = crowded(("{self.note}", "{self.note[0]}"))
        shop.begin("place", 2)
        self.assertEqual(logged(shop.fire(*shop.timeouts())), [])
        shop.set_state(*ORDER, "note", "!")
        self.assertEqual(logged(shop.deliver()), [f"!{TIMED_OUT}"])


class Services(unittest.TestCase):
    def test_c10_each_record_of_a_backlog_gets_its_own_answer(self) -> None:
        shop = Shop(('Stock.of("a").reserve', "self.bank"), ("answer=str", "answer=int"))
        for number in range(1200):
            shop.call(*ORDER, "place", 1, f"{number}:")

        continued = [logged(shop.answer("bank", str(number))) for number in range(1200)]
        self.assertEqual(continued, [[f"{number}:{number}"] for number in range(1200)])
        self.assertEqual((shop.open(), shop.timeouts()), ({}, []))

    def test_c10_the_egress_ends_its_question_before_the_timer_does(self) -> None:
        shop = crowded()
        shop.call(*ORDER, "pay")
        self.assertIn("carried", shop.open())
        self.assertEqual([timer.due_ms for timer in shop.timeouts()], [62_000])

        self.assertEqual(logged(shop.advance(60)), [repr(Failed(TIMED_OUT))])
        self.assertEqual(shop.timeouts(), [])

    def test_c10_a_failure_keeps_its_status(self) -> None:
        shop = crowded()
        shop.call(*ORDER, "pay")
        declined = Failed("declined", rejected=True, status=402, body="no funds")
        self.assertEqual(logged(shop.answer("bank", declined)), [repr(declined)])

    def test_a_question_keeps_its_place_among_the_questions_of_its_call(self) -> None:
        stored = 'self.ask_all([self.bank], 5, timeout=60).then(self.all_reserved, "")'
        for tag, is_carried in [("", True), ("x" * 5000, False)]:
            shop = crowded((PAY, PAY.replace("self.paid", f"self.reserved, {tag!r}") + f"; {stored}"))
            self.assertEqual([value for _, value in shop.call(*ORDER, "pay").asked], [990, 5])
            self.assertEqual("carried" in shop.open(), is_carried)

    def test_c6_a_node_that_restores_no_short_tickets_gets_none(self) -> None:
        node = Node()
        node.takes_carried_continuations = True
        node.call("place_all", ["a"] * 100)
        node.call("pay")
        self.assertNotIn("carried", content_of(node.states["_questions"]))
        node.call("place", 1)
        self.assertIn("carried", content_of(node.states["_questions"]))
