"""`tick` returns the effects that follow from a tick, as `publish` does."""

from __future__ import annotations

import unittest
from typing import Any

import fogfun
from fogfun.testing import Effects, Harness
from statefun import StatefulFunctions

from tests.support import DOOR, load

ADDRESS = ("a/relay", "x")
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

    def test_the_result_has_the_ticks_own_effects_and_those_that_follow(self) -> None:
        expected = Effects(
            messages=[(*ADDRESS, "one,two"), (*ADDRESS, "two")], egress=[("a/out", "one"), ("a/out", "two")]
        )
        self.assertEqual(self.tick("one,two"), expected)

    def test_no_later_call_repeats_them_whether_or_not_the_test_has_read_them(self) -> None:
        self.tick("one")
        self.assertEqual(self.harness.deliver(), Effects())

        unread = self.tick("two")
        self.harness.send(*ADDRESS, "three,four")
        self.assertEqual(values(self.harness.advance(1)), ["four"])
        self.assertEqual(values(unread), ["two"])

    def test_the_tick_of_a_class_delivers_its_messages_too(self) -> None:
        harness = Harness(load(CHECKED_DOOR))
        self.assertEqual(harness.tick("check").published, [("alert/back", "opening 0")])
