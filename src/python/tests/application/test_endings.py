"""Runs endings.txt in the harness, and tests the endings that only Python has."""

from __future__ import annotations

import json
import re
import unittest
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

from fogfun import Reject
from fogfun._application.wiring import wiring
from fogfun._calls.ended import decode
from fogfun._calls.headers import encode_headers
from fogfun._questions.asking import CONTINUATION
from fogfun._values.typed import ENDED_TYPE, WINDOWS_MESSAGE, LazyMessage, Value
from fogfun.testing import Effects, Harness, _harness

from tests.support import load, read_cases

CART = """from __future__ import annotations
from fogfun import *
app = App("shop", zone="UTC")
WORLD = {"is_mended": False, "failures": 0}
class Article(Function, app=app):
    def price(self, cents: int) -> int:
        return cents
    def echo(self, record: str):
        Cart.of("a").step(record)
class Cart(Function, app=app):
    cents: int = Field(0, publish="cents/{id}")
    note: str = "unnamed"
    filling: str = ""
    overflow: str = ""
    out = Output("out/{id}", str)
    state = Output("state/{id}", str, retain=True)
    tariff = Output("http://tariffs/now", int, answer=int)
    @on("in/{id}")
    def step(self, record: str):
        verb, _, rest = record.partition(" ")
        if verb == "add": self.ask(Article.of("a").price, int(rest), timeout=7200).then(self.priced)
        elif verb == "slow": self.ask(self.tariff, 0, timeout=3600).then(self.priced)
        elif verb == "use": self.hours.add(int(rest))
        elif verb == "echo": Article.of("a").echo(rest)
        elif verb == "note": self.note = rest
        elif verb == "fill": self.filling = "x" * int(rest)
        elif verb == "overfill": self.overflow = "x" * int(rest)
        elif verb == "remind": self.after(300).ring()
        elif verb == "show": self.out(f"{self.note} {self.cents}")
        elif verb == "mend": WORLD["is_mended"] = True
        else:
            if verb == "pay": self.state("paid")
            self.forget()
    def priced(self, cents: int | Failed):
        fault = "" if WORLD["is_mended"] else self.note
        WORLD["failures"] += 1
        if fault == "raises" or (fault == "raises once" and WORLD["failures"] == 1): raise KeyError("a bug")
        if fault == "rejects": raise Reject("sold out")
        self.cents += 1000 if isinstance(cents, Failed) else cents
        if fault == "rejects late": raise Reject("sold out")
        if self.note == "asks for ever": self.step("add 0")
        if self.note == "asks last" and cents == 3: self.out(f"priced {self.cents}")
        if self.note == "retries" and isinstance(cents, Failed): self.after(120).charge()
        if self.note == "retries" and cents == 3: self.out(f"charged {self.note} {self.cents}")
        if self.note in ("watches", "expires"): self.after(300).ring()
        if self.note == "expires":
            self.cancel(self.ring)
            self.after(60).forget()
    def charge(self):
        self.step("add 3")
    def ring(self):
        self.out(f"ring {self.note}")
    @on_window(3600)
    def hours(self, hour: Window):
        if self.note == "hour fails" and not WORLD["is_mended"]: raise Reject("no tariff")
        if self.note == "hour fails": self.out(f"hour fails {int(hour.sum)}")
        elif self.note == "counts at once": self.cents += int(hour.sum)
        else: self.step(f"add {int(hour.sum)}")
    @on_forget
    def finish(self):
        self.out(f"bill {self.cents}")
        if self.note == "asks last": self.step("add 3")
        if self.note == "reminds last": self.after(60).ring()
        if self.note == "cancels last": self.cancel(self.ring)
        if self.note == "reminds another": Cart.of("b").after(60).ring()
"""
OWN = ("shop/cart", "a")


class Letter(NamedTuple):
    message: Any
    caller: Any
    headers: bytes
    reason: str
    is_quiet: bool = False


class Shop(Harness):
    """Does what a node does with a message that fails: attempts, a dead letter, its retry and its drop."""

    def __init__(self, *edits: tuple[str, str]) -> None:
        super().__init__(load(CART, *edits))
        self.letters: list[Letter] = []
        self.seen: list[tuple[str, Any]] = []
        self.watched = "out"

    def _pass_on(self, message: Any, sender: Any, headers: bytes = b"") -> Effects:
        if message in self._rejections:
            self.letters.append(Letter(message, sender, headers, str(self._rejections.pop(message))))
            return Effects()
        return super()._pass_on(message, sender, headers)

    def _invoke(self, message: Any, caller: Any, headers: bytes) -> Effects:
        if message.value_typename() == ENDED_TYPE and (step := decode(message.raw_value())[0]).letter:
            letter, step.letter = step.letter, {}
            timer = LazyMessage(*OWN, Value(ENDED_TYPE, True, step.encode()))
            self.letters.append(Letter(timer, caller, headers, **letter))
            return Effects()

        try:
            effects = super()._invoke(message, caller, headers)
        except (Reject, KeyError) as error:
            self.letters.append(Letter(message, caller, headers, str(error)))
            return Effects()
        self.seen += [(it.topic.split("/")[0], it.value) for it in effects.published]
        return effects

    def play(self, events: list[str]) -> list[str]:
        with ExitStack() as stall:
            for event in events:
                verb, _, rest = event.partition(" ")
                if verb == "stall":
                    stall.enter_context(self.downtime(0))
                elif verb == "resume":
                    stall.close()
                elif verb == "wait":
                    self.advance(60 * int(rest))
                elif verb == "watch":
                    self.watched = rest
                elif verb in ("retry", "drop"):
                    self.take_letters(verb, is_quiet=bool(rest))
                elif verb == "remove":
                    call = Value("fogfun.types/call", True, b'{"method": "fogfun.remove", "kwargs": {}}')
                    self._call(LazyMessage(*OWN, call), None, encode_headers([("operator", "1")]))
                    self._waiting.clear()
                else:
                    self.publish("in/a", event)
        return self.results()

    def take_letters(self, verb: str, *, is_quiet: bool) -> None:
        taken = [letter for letter in self.letters if letter.is_quiet == is_quiet]
        self.letters = [letter for letter in self.letters if letter.is_quiet != is_quiet]
        for message, caller, headers, _, _ in taken:
            if verb == "retry":
                self._invoke(message, caller, headers)
            elif message.value_typename() == CONTINUATION:
                release = {"owner": {**json.loads(message.raw_value())["owner"], "is_dropped": True}}
                self._invoke(
                    LazyMessage(*OWN, Value(CONTINUATION, True, json.dumps(release).encode())), OWN, b""
                )
        self.deliver()

    def results(self) -> list[str]:
        payloads = [value for topic, value in self.seen if topic == self.watched]
        letters = ["quiet letter" if it.is_quiet else f"letter {it.reason}" for it in self.letters]
        waits = ["waits"] if "_ended" in self._live_states(OWN) else []
        return ["cleared" if it is None else str(it) for it in payloads] + letters + waits


def repeated(items: list[str]) -> list[str]:
    spelled = []
    for item in items:
        found = re.fullmatch(r"(\d+) times (.*)", item)
        spelled += found[2].split(", ") * int(found[1]) if found else [item]
    return spelled


class Cases(unittest.TestCase):
    def test_each_case_has_its_results(self) -> None:
        for case in read_cases(Path(__file__).with_name("endings.txt")):
            with self.subTest(case.claim):
                expected = repeated(case.results)
                results = Shop().play(repeated(case.events))
                for number, (result, wanted) in enumerate(zip(results, expected)):
                    if result.startswith("letter ") and wanted.removeprefix("letter ") in result:
                        results[number] = wanted
                self.assertEqual(results, expected)


class OnlyInPython(unittest.TestCase):
    def test_the_harness_raises_for_an_ordinary_timer_and_lists_a_quiet_one(self) -> None:
        harness = Harness(load(CART))
        harness.publish("in/a", "note reminds last")
        with self.assertRaisesRegex(Reject, "has set a timer for `ring`"):
            harness.publish("in/a", "end")

        with harness.downtime(0) as effects:
            for record in ["note watches", "add 5", "end"]:
                harness.publish("in/a", record)
        self.assertRegex(effects.skipped[0], "has set a timer for `ring`")

    def test_e6_a_window_that_has_not_overtaken_runs_on_its_own_session(self) -> None:
        at_hour = "self.hours.add(int(rest), self.now.timestamp() - 7200 + int(rest) * 3600)"
        shop = Shop(("self.hours.add(int(rest))", at_hour))
        with mock.patch.multiple(_harness, _extension=lambda *_: b"", _is_window_of=lambda *_: False):
            bills = shop.play(["stall", "use 1", "use 2", "end", "add 5", "end", "resume"])
        self.assertCountEqual(bills, ["bill 3", "bill 5"])

    def test_without_a_node_a_failed_continuation_is_refused_after_its_object(self) -> None:
        with mock.patch.multiple(_harness, _extension=lambda *_: b""):
            results = Shop().play(["note raises", "add 990", "end", "add 100", "mend", "retry", "end"])
        self.assertEqual(results[:2], ["bill 0", "bill 100"])
        self.assertRegex(results[2], "has ended or was removed")

    def test_a_board_of_the_last_release_gets_none_of_the_new_data(self) -> None:
        extension = _harness._extension
        with mock.patch.multiple(_harness, _extension=lambda *it: extension(*it)[:-1] + bytes([18])):
            shop = Shop()
            shop.play(["note raises", "add 990", "note reminds last", "end"])
        [letter] = shop.letters
        self.assertNotIn(b"owner", letter.message.raw_value())

    def test_e7_a_removal_that_an_earlier_release_has_stored_ends_the_object(self) -> None:
        shop = Shop()
        shop.play(["use 2"])
        removal = b'{"windows":"","due":0,"removal":{"rounds":1,"is_decided":true}}'
        shop._pass_on(LazyMessage(*OWN, Value(WINDOWS_MESSAGE, True, removal)), OWN)
        self.assertEqual(shop.play(["use 3", "end"]), ["bill 2", "bill 3"])

    def test_the_state_has_a_line_of_json_and_then_the_contents(self) -> None:
        shop = Shop()
        shop.play(['note ä"\n', "slow", "end"])
        head, _, contents = shop.state(*OWN, "_ended").partition(b"\n")
        self.assertEqual([name for name, *_ in json.loads(head)["values"]], ["_questions", "cents", "note"])
        self.assertTrue(contents.endswith('ä"\n'.encode()))

    def test_a_mistake_with_on_forget_is_named(self) -> None:
        for edit, text in [
            (("def finish(self)", "def finish(self, cents: int)"), "passes no argument"),
            (("    @on_forget\n", "    @on_forget\n    @on_request\n"), "can have no other input"),
            (("    def priced(", "    @on_forget\n    def other(self): pass\n    def priced("), "only one"),
            (("note: str = ", "_ended: str = "), "stores ended objects as `_ended`"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(Exception, text):
                wiring(load(CART, edit), "app.py")
