"""What a continuation gets, and what a client or an asking object gets of it."""

from __future__ import annotations

import sys
import unittest
from datetime import datetime
from typing import Any
from unittest import mock

from fogfun import Failed, Reject
from fogfun._questions.open_questions import OpenQuestions
from fogfun.testing import Harness

from tests.questions.test_questions import ASK, ORDER, SHOP, TIMED_OUT, Shop, logged
from tests.support import load

STOCK = ("shop/stock", "a")
WITH_REPR = ("{answer}", "{answer!r}")


def added(methods: str) -> tuple[str, str]:
    """Returns the edit that gives the order further methods."""
    return "def pay(", f"{methods}\n    def pay("


class Asking(unittest.TestCase):
    def test_a_question_to_an_object_fails_at_its_timeout(self) -> None:
        shop = Shop(("count, timeout=5", "count, timeout=0.0001"))
        self.assertEqual([delay for delay, *_ in shop.begin("place", 2).delayed], [0.001])
        self.assertEqual(logged(shop.fire(*shop.timeouts())), [TIMED_OUT])

    def test_a_late_answer_is_not_taken_for_that_of_another_question_of_the_same_time(self) -> None:
        shop = Shop()
        shop.begin("place", 2)
        shop.fire(*shop.timeouts())
        shop.begin("place", 3)
        self.assertEqual(logged(shop.deliver()), ["5"])

    def test_equal_questions_of_one_call_are_each_continued(self) -> None:
        shop = Shop((ASK, f"for _ in range(3): {ASK}"))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2", "4", "6"])

    def test_the_bound_counts_all_questions_of_a_call(self) -> None:
        with self.assertRaisesRegex(Reject, "1001 answers"):
            Shop((ASK, f"self.place_all(['a'] * 1000); {ASK}")).begin("place", 1)

    def test_keywords_reach_an_asked_method(self) -> None:
        shop = Shop((".reserve, count,", ".reserve, count=count,"))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2"])

    def test_keywords_and_a_partial_fill_the_url_of_a_service(self) -> None:
        shop = Shop(
            ("app =", "from functools import partial\napp ="),
            ("/pay", "/{branch}/{kind}"),
            ("self.bank, 990,", "partial(self.bank, 990, branch='north'), kind='card',"),
        )
        [asked] = shop.call(*ORDER, "pay").asked
        self.assertEqual((asked.value, asked.parameters), (990, {"branch": "north", "kind": "card"}))

    def test_what_is_no_method_of_a_class_cannot_be_asked(self) -> None:
        for target in ["lambda: 1", "'text'.upper"]:
            with self.subTest(target), self.assertRaisesRegex(TypeError, "cannot be asked: name a method"):
                Shop(('Stock.of("a").reserve', target)).begin("place", 1)

    def test_a_question_cannot_get_a_second_continuation(self) -> None:
        twice = "it = self.ask(self.pay, timeout=5); it.then(self.paid); it.then(self.paid)"
        with self.assertRaisesRegex(TypeError, "call `then` once"):
            Shop((ASK, twice)).begin("place", 1)

    def test_then_has_no_result(self) -> None:
        with self.assertRaisesRegex(TypeError, "Order.reserved has no result"):
            Shop((ASK, f"{ASK} + 1")).begin("place", 1)


class Continuations(unittest.TestCase):
    def test_a_wrong_form_names_the_right_one(self) -> None:
        for edit, call, expected in [
            ((".reserved,", ".all_reserved,"), ("place", 1), "after `ask`, Order.all_reserved must take"),
            ((".all_reserved,", ".reserved,"), ("place_all", []), r"after `ask_all`, .* `answer: list\["),
            (("answer: int | Failed", "answer"), ("place", 1), "needs a first parameter such as"),
        ]:
            with self.subTest(expected), self.assertRaisesRegex(TypeError, expected):
                Shop(edit).begin(*call)

    def test_an_edit_to_a_list_or_to_no_continuation_at_all_makes_a_dead_letter(self) -> None:
        for edit, expected in [
            (("answer: int | Failed", "answer: list[int | Failed]"), "answer does not fit Order.reserved"),
            ((" | Failed", ""), "Order has lost the continuation of a question that was open"),
        ]:
            shop = Shop()
            shop.begin("place", 2)
            shop.reload(load(SHOP, edit))
            with self.subTest(expected), self.assertRaisesRegex(Reject, expected):
                shop.deliver()

    def test_one_that_takes_any_value_takes_a_list_too(self) -> None:
        shop = Shop(("list[int | Failed]", "object"))
        self.assertEqual(logged(shop.call(*ORDER, "place_all", ["a", "a"])), ["1,2"])

    def test_the_parts_of_its_type_may_be_quoted(self) -> None:
        quoted = ("list[int | Failed]", "list[Union['Count', 'Failed']]")
        shop = Shop(quoted, ("app =", "from typing import Union\nCount = float\napp ="))
        self.assertEqual(logged(shop.call(*ORDER, "place_all", ["a"])), ["1.0"])

    @unittest.skipUnless(sys.version_info >= (3, 12), "this Python has no `type` statement")
    def test_its_type_may_be_an_alias(self) -> None:
        shop = Shop(
            ("answer: int | Failed", "answer: Count"), ("app =", "type Count = 'int | Failed'\napp =")
        )
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2"])


class OfObjects(unittest.TestCase):
    def test_a_method_that_returns_nothing_answers_none(self) -> None:
        edits = [("-> int", "-> None"), ("return self.taken", "pass"), ("answer: int", "answer: None")]
        self.assertEqual(logged(Shop(*edits).call(*ORDER, "place", 2)), ["None"])

    def test_a_value_of_another_type_is_named_on_either_side(self) -> None:
        with self.assertRaisesRegex(TypeError, "`return` must be a whole number"):
            Shop(("return self.taken", "return 'many'")).call(*ORDER, "place", 2)
        with self.assertRaisesRegex(Reject, "`answer` must be a string"):
            Shop(("answer: int |", "answer: str |")).call(*ORDER, "place", 2)

    def test_an_error_of_the_asked_method_is_no_answer(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            Shop(("return self.taken", "return 1 // 0")).call(*ORDER, "place", 2)

    def test_a_failed_that_is_returned_arrives_whole(self) -> None:
        for failed in [Failed("no"), Failed("no", True, 402, "no funds")]:
            shop = Shop(("return self.taken", f"return {failed!r}"), WITH_REPR)
            self.assertEqual(logged(shop.call(*ORDER, "place", 2)), [repr(failed)])

    def test_a_failure_that_is_passed_on_from_a_list_does_not_claim_to_have_had_no_effect(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask_all([Stock.of("a").reserve], count, timeout=3).then(self.relayed)
    def relayed(self, answers: list[int | Failed]):
        return answers[0]"""
        for kind in ["def", "async def"]:
            edits = [('Stock.of("a").reserve', "self.relay"), added(relay), WITH_REPR]
            shop = Shop(*edits, ("def relayed", f"{kind} relayed"))
            self.assertEqual(logged(shop.call(*ORDER, "place", 10)), [repr(Failed("too many"))])


class Undoing(unittest.TestCase):
    def test_a_rejection_undoes_each_change_of_a_json_field(self) -> None:
        field = ("taken: int = 0", "taken: int = 0\n    counts: list[int] = []")
        for change in [
            "self.counts = [*self.counts, count]",
            "self.counts.append(count)",
            "self.counts += [count]\n        if count > 9: del self.counts",
        ]:
            with self.subTest(change):
                shop = Shop(field, ("self.taken += count", change))
                for count in [10, 1, 10, 2, 10]:
                    shop.call(*ORDER, "place", count)
                self.assertEqual(shop.state(*STOCK, "counts"), [1, 2])

    def test_a_rejection_does_not_prolong_a_field_that_expires(self) -> None:
        shop = Shop(("taken: int = 0", "taken: int = Field(0, expires=60)"))
        shop.call(*ORDER, "place", 1)
        shop.advance(30)
        shop.call(*ORDER, "place", 10)
        shop.advance(30)
        self.assertEqual(shop.state(*STOCK, "taken"), 0)


class OfServices(unittest.TestCase):
    def paid(self, answer: Any, *edits: tuple[str, str]) -> str:
        shop = Shop(*edits)
        shop.call(*ORDER, "pay")
        return logged(shop.answer("bank", answer))[0]

    def test_a_refusal_has_its_status_and_its_body(self) -> None:
        refusal = Failed("refused", True, 402, "no funds")
        self.assertEqual(self.paid(refusal), repr(refusal))

    def test_a_body_that_is_no_text_fails_and_is_shown_as_far_as_possible(self) -> None:
        self.assertRegex(self.paid(b"ok\xff"), "not UTF-8.*rejected=False, status=200, body='ok\ufffd'")

    def test_json_that_is_not_utf_8_fails_only_if_the_type_takes_that_text(self) -> None:
        def paid(hint: str, body: bytes) -> str:
            return self.paid(body, ("answer=str", f"answer={hint!r}"), ("answer: str", f"answer: {hint}"))

        refused = r"Failed.*not UTF-8.*rejected=False, status=200"
        self.assertRegex(paid("list[str]", b'["K\xfcche"]'), refused)
        self.assertRegex(paid("dict[str, int]", b'{"K\xfcche": 1}'), refused)
        self.assertEqual(paid("dict", b'{"unit": "\xb0C"}'), "{'unit': ['not UTF-8', [176, 67]]}")
        self.assertRegex(paid("list[dict]", b'[{"K\xfcche": 1}]'), refused)
        self.assertEqual(paid("str", "its own \ufffd".encode()), "'its own \ufffd'")

    def test_bytes_and_texts_arrive_as_they_are_and_an_empty_body_is_none(self) -> None:
        for hint, body, expected in [
            ("bytes", b"\xff", b"\xff"),
            ("str", "12", "12"),
            ("int | None", " ", None),
        ]:
            edits = [("answer=str", f"answer={hint!r}"), ("answer: str", f"answer: {hint}")]
            self.assertEqual(self.paid(body, *edits), repr(expected))

    def test_a_body_is_read_by_the_type_of_its_own_output(self) -> None:
        other = ("    bank =", '    rates = Output("https://bank.example/rates", answer=bytes)\n    bank =')
        edits = [other, ("answer=str", "answer=bool"), ("answer: str | Failed", "answer: object")]
        self.assertEqual(self.paid("ON", *edits), "True")
        self.assertRegex(self.paid("perhaps", *edits), "`answer` must be a bool")

    def test_the_continuation_gives_the_type_if_an_edit_has_removed_the_output(self) -> None:
        shop = Shop()
        shop.call(*ORDER, "pay")
        edits = [
            ("bank =", "till ="),
            ('App("shop")', 'App("shop", zone="Asia/Tokyo")\nfrom datetime import datetime'),
            ("answer: str | Failed", "answer: dict[str, 'datetime'] | Failed"),
            ("repr(answer)", "answer['at'].isoformat()"),
        ]
        shop.reload(load(SHOP, *edits))
        answered = shop.answer("bank", {"at": datetime(2027, 1, 1, 12)})
        self.assertEqual(logged(answered), ["2027-01-01T12:00:00+09:00"])


class Clients(unittest.TestCase):
    def replies_after(self, statement: str) -> tuple[Shop, list[Any]]:
        """Runs the continuation of a request once, and returns what the client has got by then."""
        buy = f"""@on_request
    def buy(self):
        return self.ask(self.bank, 1, timeout=3).then(self.bought)
    def bought(self, answer: str | Failed):
        {statement}"""
        shop = Shop(added(buy))
        shop.request("/shop/order/o/buy")
        messages = shop.fire(*shop.timeouts()).messages
        return shop, [(id, value) for function, id, value in messages if function == "fogfun/http"]

    def test_a_continuation_that_rejects_is_a_dead_letter_for_which_the_node_answers(self) -> None:
        shop, replies = self.replies_after("raise Reject('internals')")
        self.assertEqual(replies, [])
        with self.assertRaisesRegex(Reject, "internals"):
            shop.deliver()

    def test_the_client_waits_while_a_continuation_that_fails_is_repeated(self) -> None:
        self.assertEqual(self.replies_after("1 / 0")[1], [])


class LongLists(unittest.TestCase):
    SOURCE = """from fogfun import *
app = App("shop")
class Order(Function, app=app):
    log = Output("log", list)
    def place(self, label: str):
        parts = [Order.of(str(number)).price for number in range(40)]
        self.ask_all(parts, timeout=60).then(self.priced, answers=label)
    def price(self) -> str:
        return f"{self.id}\\r\\t\\nnull"
    def priced(self, prices: list[str | Failed], *, answers: str):
        self.log([answers, *(it if isinstance(it, str) else None for it in prices)])
"""

    def test_each_answer_finds_its_place_without_reading_the_others(self) -> None:
        shop = Harness(load(self.SOURCE))
        with mock.patch.object(OpenQuestions, "take", autospec=True, side_effect=OpenQuestions.take) as take:
            published = shop.call("shop/order", "a", "place", "label").published
        self.assertEqual(published, [("log", ["label", *(f"{number}\r\t\nnull" for number in range(40))])])
        self.assertEqual(take.call_count, 1)
