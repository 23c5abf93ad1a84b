"""What a continuation gets, and what an asking object gets of it."""

from __future__ import annotations

import sys
import unittest
from datetime import datetime
from typing import Any

from fogfun import Failed
from fogfun.testing import Effects, Harness

from loading import load

SHOP = """from fogfun import *
app = App("shop")
class Stock(Function, app=app):
    taken: int = 0
    log = Output("stock/{id}", str)
    def reserve(self, count: int) -> int:
        self.taken += count
        self.log("reserved")
        self.after(100).reserve(0)
        if count > 9:
            raise Reject("too many")
        return self.taken
class Order(Function, app=app):
    note: str = ""
    bank = Output("https://bank.example/pay", int, answer=str)
    log = Output("order/{id}", str)
    def place(self, count: int, tag: str = ""):
        self.ask(Stock.of("a").reserve, count, timeout=5).then(self.reserved, tag)
    def reserved(self, answer: int | Failed, tag: str):
        self.log(f"{tag}{self.note}{answer}")
    def pay(self):
        self.ask(self.bank, 990, timeout=60).then(self.paid)
    def paid(self, answer: str | Failed):
        self.log(repr(answer))
    def place_all(self, ids: list[str], tag: str = ""):
        self.ask_all([Stock.of(id).reserve for id in ids], 1, timeout=5).then(self.all_reserved, tag)
    def all_reserved(self, answers: list[int | Failed], tag: str):
        self.log(tag + ",".join(map(str, answers)))
"""
ORDER = ("shop/order", "o")
ASK = 'self.ask(Stock.of("a").reserve, count, timeout=5).then(self.reserved, tag)'
STOCK = ("shop/stock", "a")
WITH_REPR = ("{answer}", "{answer!r}")


def logged(effects: Effects) -> list[str]:
    return [value for topic, value in effects.published if topic.startswith("order/")]


def added(methods: str) -> tuple[str, str]:
    """Returns the edit that gives the order further methods."""
    return "def pay(", f"{methods}\n    def pay("


class Shop(Harness):
    def __init__(self, *edits: tuple[str, str]) -> None:
        super().__init__(load(SHOP, *edits))


class Asking(unittest.TestCase):
    def test_equal_questions_of_one_call_are_each_continued(self) -> None:
        shop = Shop((ASK, f"for _ in range(3): {ASK}"))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2", "4", "6"])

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


class Continuations(unittest.TestCase):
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


class Forms(unittest.TestCase):
    def test_only_a_continuation_that_makes_its_own_failed_can_claim_no_effect(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask(Stock.of("a").reserve, count, timeout=3).then(self.relayed)
    def relayed(self, answer: int | Failed):
        return RESULT
    def pay("""
        for result, rejected in [("answer", False), ("Failed(answer.reason, rejected=True)", True)]:
            edits = [('Stock.of("a").reserve', "self.relay"), ("def pay(", relay), ("{answer}", "{answer!r}")]
            shop = Shop(*edits, ("RESULT", result))
            self.assertEqual(logged(shop.call(*ORDER, "place", 10)), [repr(Failed("too many", rejected))])

    def test_each_type_that_admits_a_failure_makes_a_continuation(self) -> None:
        others = [("str | Failed", "str"), ("list[int | Failed]", "list[int]")]
        aliases = ("class Stock", "from typing import Any\nEarly = 'int | Failed'\nclass Stock")
        for hint in ["Any", "object", "Early", "Defined_later"]:
            source = SHOP + "Defined_later = Early"
            shop = Harness(load(source, *others, aliases, ("answer: int | Failed", f"answer: {hint}")))
            self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2"], hint)


class OfObjects(unittest.TestCase):
    def test_a_method_that_returns_nothing_answers_none(self) -> None:
        edits = [("-> int", "-> None"), ("return self.taken", "pass"), ("answer: int", "answer: None")]
        self.assertEqual(logged(Shop(*edits).call(*ORDER, "place", 2)), ["None"])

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
