"""How an object ends. The numbers are those of the schedules in docs/internals/protocols/endings.md."""

from __future__ import annotations

import json
import random
import unittest
from typing import Any
from unittest import mock

from fogfun import Reject
from fogfun._application.wiring import wiring
from fogfun._values.typed import WINDOWS_MESSAGE, LazyMessage, Value
from fogfun.testing import Harness, _harness

from tests.classes.test_operator_texts import operate
from tests.support import load

SHOP = """from __future__ import annotations
from fogfun import *
app = App("shop", zone="UTC")
class Article(Function, app=app):
    def price(self) -> int:
        return int(self.id)
class Cart(Function, app=app):
    cents: int = Field(0, publish="cart/{id}/cents")
    note: str = ""
    bill = Output("cart/{id}/bill", int)
    state = Output("cart/{id}/state", str, retain=True)
    tariff = Output("http://tariffs/now", int, answer=int)
    @on("cart/{id}/add")
    def add(self, cents: int):
        self.ask(Article.of(str(cents)).price, timeout=600).then(self.priced)
    def priced(self, cents: int | Failed):
        self.cents += 1000 if isinstance(cents, Failed) else cents
    @on("cart/{id}/slow")
    def slow(self):
        self.ask(self.tariff, 0, timeout=3600).then(self.priced)
    @on("cart/{id}/use")
    def use(self, kwh: int):
        self.hours.add(kwh)
    @on_window(3600)
    def hours(self, hour: Window):
        self.add(int(hour.sum))
    @on("cart/{id}/note")
    def set_note(self, note: str):
        self.note = note
    @on("cart/{id}/end")
    def end(self):
        self.forget()
    @on_forget
    def finish(self):
        self.bill(self.cents)
"""
PRICED = "self.cents += 1000"
FINISH = "self.bill(self.cents)"


class Shop(Harness):
    """Keeps what fails as a node does, for a retry."""

    def __init__(self, *edits: tuple[str, str]) -> None:
        super().__init__(load(SHOP, *edits))
        self.letters: list[tuple[Any, Any, str]] = []
        self.seen: list[tuple[str, Any]] = []

    def _invoke(self, message: Any, caller: Any, headers: bytes) -> Any:
        try:
            effects = super()._invoke(message, caller, headers)
        except Reject as error:
            self.letters.append((message, caller, str(error)))
            return _harness.Effects()
        self.seen += [(it.topic.split("/")[-1], it.value) for it in effects.published]
        return effects

    def play(self, records: list[str], *, as_backlog: bool = False) -> list[int]:
        for group in [records] if as_backlog else [[record] for record in records]:
            with self.downtime(0):
                for record in group:
                    verb, _, payload = record.partition(" ")
                    self.publish(f"cart/a/{verb}", payload)
        return self.on("bill")

    def on(self, level: str) -> list[Any]:
        return [value for topic, value in self.seen if topic == level]

    def retry(self) -> None:
        self._waiting += [(message, caller) for message, caller, _ in self.letters]
        self.letters = []
        self.deliver()

    def stored(self) -> list[str]:
        return sorted(self._live_states(("shop/cart", "a")))


class Endings(unittest.TestCase):
    def test_e1_seeded_sessions_have_their_own_bills_live_and_late(self) -> None:
        for seed in range(40):
            dice = random.Random(seed)
            sessions = [[dice.randint(1, 9) for _ in range(dice.randint(1, 4))] for _ in range(5)]
            records = []
            for session in sessions:
                records += [*(f"{dice.choice(['add', 'use'])} {cents}" for cents in session), "end"]

            self.assertEqual(Shop().play(records), [sum(session) for session in sessions], seed)
            late = Shop()
            self.assertCountEqual(late.play(records, as_backlog=True), map(sum, sessions), seed)
            self.assertEqual((late.stored(), late.letters), ([], []), seed)

    def test_e1_300_equal_sessions_wait_at_once(self) -> None:
        shop = Shop()
        self.assertEqual(shop.play(["use 2", "add 5", "end"] * 300, as_backlog=True), [7] * 300)
        self.assertEqual((shop.stored(), shop.letters), ([], []))

    def test_e1_carried_questions_find_their_session(self) -> None:
        records = [*["add 1"] * 150, "end"] * 3
        self.assertEqual(Shop().play(records, as_backlog=True), [150] * 3)

    def test_e2_only_its_own_session_waits_for_a_timeout(self) -> None:
        shop = Shop()
        self.assertEqual(shop.play(["slow", "end", "add 5", "end"]), [5])
        self.assertEqual(shop.stored(), ["_ended"])
        shop.advance(3700)
        self.assertEqual((shop.on("bill"), shop.stored()), ([5, 1000], []))

    def test_e3_a_dead_letter_holds_nothing_up_and_its_retry_finds_the_old_fields(self) -> None:
        shop = Shop((PRICED, f"if cents == 7: raise Reject('no')\n        {PRICED}"))
        self.assertEqual(shop.play(["note Ada", "add 7", "add 2", "end", "note Bob"], as_backlog=True), [2])

        shop.reload(load(SHOP, (PRICED, f"self.state(self.note)\n        {PRICED}")))
        shop.retry()
        self.assertEqual(
            (shop.on("state")[-1], shop.on("bill"), shop.stored()), ("Ada", [2], ["cents", "note"])
        )

    def test_e4_sessions_beyond_the_room_are_dead_letters_whose_retry_bills_them(self) -> None:
        records = [f"note {'x' * 60_000}", *["add 1"] * 120, "end"] * 8
        shop = Shop()
        self.assertEqual(shop.play([*records, "note next"], as_backlog=True), [120] * 3)
        self.assertEqual(shop.state("shop/cart", "a", "note"), "next")
        self.assertRegex(shop.letters[0][2], "too many ended objects")

        shop.retry()
        shop.retry()
        self.assertEqual((shop.on("bill"), shop.letters), ([120] * 8, []))
        self.assertNotIn("_ended", shop.stored())

    def test_an_object_of_200_kib_can_end(self) -> None:
        note = "note " + 'ä"\n' * 51_200
        self.assertEqual(Shop().play([note, "use 2", "add 5", "end"], as_backlog=True), [7])

    def test_e5_a_continuation_that_asks_for_ever_becomes_a_dead_letter(self) -> None:
        shop = Shop((PRICED, f"self.add(0)\n        {PRICED}"))
        self.assertEqual(shop.play(["add 5", "end"], as_backlog=True), [5])
        [(_, _, reason)] = shop.letters
        self.assertRegex(reason, "has ended, but asks again and again")

    def test_on_forget_may_ask(self) -> None:
        shop = Shop((FINISH, "self.add(3)"), (PRICED, f"self.bill(self.cents + cents)\n        {PRICED}"))
        self.assertEqual((shop.play(["add 5", "end"]), shop.stored()), ([5, 8], []))

    def test_a_repeated_end_bills_nothing(self) -> None:
        self.assertEqual(Shop().play(["add 5", "end", "end"]), [5])

    def test_a_repeated_end_does_not_clear_a_retained_bill(self) -> None:
        shop = Shop(('bill", int)', 'bill", int, retain=True)'))
        self.assertEqual(shop.play(["add 5", "end", "end"]), [None, 5])

    def test_a_retained_report_of_the_removing_call_stays(self) -> None:
        shop = Shop(("self.forget()", "self.state('paid')\n        self.forget()"))
        shop.play(["add 5", "end"])
        self.assertEqual(shop.on("state"), [None, "paid"])

    def test_the_fields_and_timers_of_an_ended_object_leave_the_next_one_alone(self) -> None:
        meddles = "self.after(5).end(); self.cancel(self.set_note)"
        remembers = ("self.note = note", "self.note = note\n        self.after(9).set_note(note + '!')")
        shop = Shop((FINISH, meddles), remembers)
        shop.play(["add 5", "end", "note Bob"], as_backlog=True)
        shop.advance(10)
        self.assertEqual((shop.on("cents"), shop.state("shop/cart", "a", "note")), ([0, None, 0], "Bob!"))

    def test_an_operator_removes_the_ended_objects_too(self) -> None:
        shop = Shop(('"shop"', '"city"'), ("Cart", "Card"))
        shop.play(["slow", "end"])
        operate(shop, "fogfun.remove")
        shop.advance(7200)
        self.assertEqual((shop.on("bill"), shop._live_states(("city/card", "a"))), ([], {}))

    def test_e6_a_window_that_has_not_overtaken_runs_on_its_own_session(self) -> None:
        shop = Shop(("self.hours.add(kwh)", "self.hours.add(kwh, self.now.timestamp() - 7200 + kwh * 3600)"))
        plain = mock.patch.multiple(_harness, _extension=lambda *_: b"", _is_window_of=lambda *_: False)
        with plain:
            bills = shop.play(["use 1", "use 2", "end", "add 5", "end"], as_backlog=True)
        self.assertCountEqual(bills, [3, 5])

    def test_e7_a_removal_that_an_earlier_release_has_stored_ends_the_object(self) -> None:
        shop = Shop()
        shop.play(["use 2"])
        removal = b'{"windows":"","due":0,"removal":{"rounds":1,"is_decided":true}}'
        message = LazyMessage("shop/cart", "a", Value(WINDOWS_MESSAGE, True, removal))
        shop._pass_on(message, ("shop/cart", "a"))
        self.assertEqual((shop.play(["use 3", "end"]), shop.stored()), ([2, 3], []))

    def test_the_state_has_a_line_of_json_and_then_the_contents(self) -> None:
        shop = Shop()
        shop.play(["note Ada", "slow", "end"])
        head, _, contents = shop.state("shop/cart", "a", "_ended").partition(b"\n")
        self.assertEqual([name for name, *_ in json.loads(head)["values"]], ["_questions", "cents", "note"])
        self.assertTrue(contents.endswith(b"Ada"))

    def test_a_mistake_with_on_forget_is_named(self) -> None:
        for edit, text in [
            (("def finish(self)", "def finish(self, cents: int)"), "passes no argument"),
            (("    def end(", "    @on_forget\n    def end("), "can have no other input"),
            (("    def priced(", "    @on_forget\n    def other(self): pass\n    def priced("), "only one"),
            (("note: str = ", "_ended: str = "), "stores ended objects as `_ended`"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(Exception, text):
                wiring(load(SHOP, edit), "app.py")
