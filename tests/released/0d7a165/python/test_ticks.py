"""A test reads the effects that follow from a tick from its result, or from the next `deliver`."""

from __future__ import annotations

import copy
import dataclasses
import unittest
from typing import Any

import fogfun
from fogfun.testing import Effects, Harness
from statefun import StatefulFunctions

from loading import load

ADDRESS = ("a/relay", "x")
DOOR = """from fogfun import *
app = App("home")
class Door(Function, app=app):
    count: int = 0
    alert = Output("alert/{id}", str)
    @on("door/{id}")
    def moved(self, event: str):
        if event == "open":
            self.count += 1
            self.after(10).still_open()
        else:
            self.cancel(self.still_open)
    def still_open(self):
        self.alert(f"opening {self.count}")
"""
CHECKED_DOOR = f"""{DOOR}
    @on_schedule(at="22:00", id="front")
    def check(self):
        Door.of("back").still_open()
"""


def relay(context: Any, message: Any) -> None:
    """Passes the name of a tick on. Publishes any other text, and passes on what follows its first comma."""
    if tick := fogfun.tick(message):
        fogfun.send(context, *ADDRESS, tick.schedule)
        return
    first, _, rest = fogfun.value(message).partition(",")
    fogfun.send_egress(context, "a/out", first)
    if rest:
        fogfun.send(context, *ADDRESS, rest)


def values(effects: Effects) -> list[str]:
    return [value for _, value in effects.published]


class FollowUps(unittest.TestCase):
    def setUp(self) -> None:
        functions = StatefulFunctions()
        functions.register(ADDRESS[0], relay, [])
        self.harness = Harness(functions, module=False)

    def tick(self, name: str) -> Effects:
        return self.harness.tick(name, to=ADDRESS)

    def test_deliver_returns_the_unread_ones_once(self) -> None:
        self.tick("one,two")
        expected = Effects(messages=[(*ADDRESS, "two")], egress=[("a/out", "one"), ("a/out", "two")])
        self.assertEqual(self.harness.deliver(), expected)
        self.assertEqual(self.harness.deliver(), Effects())

    def test_advance_returns_those_of_all_ticks_before_its_own_effects(self) -> None:
        self.tick("one")
        self.tick("two")
        self.harness.send(*ADDRESS, "three,four")
        self.assertEqual(values(self.harness.advance(1)), ["one", "two", "four"])

    def test_a_list_with_only_the_ticks_own_effects_leaves_them_unread(self) -> None:
        effects = self.tick("one")
        self.assertEqual((effects.messages, effects.delayed), ([(*ADDRESS, "one")], []))
        self.assertEqual(values(self.harness.deliver()), ["one"])

    def test_printing_the_result_leaves_them_unread(self) -> None:
        expected = Effects(messages=[(*ADDRESS, "one")], egress=[("a/out", "one")])
        self.assertEqual(repr(self.tick("one")), repr(expected))
        self.assertEqual(values(self.harness.deliver()), ["one"])

    def test_reading_one_of_them_counts_for_all_lists(self) -> None:
        for name in ["published", "egress", "messages"]:
            with self.subTest(name):
                self.assertEqual(len(getattr(self.tick("one,two"), name)), 2)
                self.assertEqual(vars(self.harness.advance(1)), vars(Effects()))

    def test_reading_them_counts_for_earlier_ticks(self) -> None:
        self.tick("one")
        self.assertEqual(values(self.tick("two")), ["two"])
        self.assertEqual(self.harness.deliver(), Effects())

    def test_comparing_the_result_reads_them(self) -> None:
        expected = Effects(messages=[(*ADDRESS, "one")], egress=[("a/out", "one")])
        self.assertEqual(self.tick("one"), expected)
        self.assertEqual(expected, self.tick("one"))
        self.assertEqual(self.tick("one"), self.tick("one"))
        self.assertNotEqual(self.tick("one"), self.tick("two"))
        self.assertEqual(self.harness.deliver(), Effects())

    def test_reading_them_after_advance_takes_them_out_of_its_result(self) -> None:
        effects = self.tick("one")
        self.harness.send(*ADDRESS, "two,three")
        later = self.harness.advance(1)
        self.assertEqual(values(effects), ["one"])
        self.assertEqual(values(effects), ["one"])
        self.assertEqual(later, Effects(egress=[("a/out", "three")]))

    def test_reading_an_earlier_result_again_leaves_later_ones_unread(self) -> None:
        first = self.tick("one")
        self.harness.deliver()
        self.tick("two")
        self.assertEqual(values(first), ["one"])
        self.assertEqual(values(self.harness.deliver()), ["two"])

    def test_the_result_is_a_dataclass_with_only_the_lists(self) -> None:
        effects = self.tick("one")
        self.assertEqual(vars(effects).keys(), vars(Effects()).keys())
        self.assertEqual(dataclasses.replace(effects, messages=[]), Effects(egress=[("a/out", "one")]))
        self.assertEqual(copy.deepcopy(effects), effects)


class OtherCalls(unittest.TestCase):
    def test_a_call_that_delivers_returns_only_its_own_effects_and_drops_unread_ones(self) -> None:
        harness = Harness(load(CHECKED_DOOR))
        for deliver in [
            lambda: harness.publish("door/front", "closed"),
            lambda: harness.call("home/door", "front", "moved", "closed"),
        ]:
            harness.tick("check")
            self.assertEqual(deliver().published, [])
            self.assertEqual(harness.deliver(), Effects())
        self.assertEqual(harness.tick("check").published, [("alert/back", "opening 0")])
