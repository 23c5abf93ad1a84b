"""A field never shares data with a constant, so one object's changes do not reach another."""

from __future__ import annotations

import unittest

from fogfun.testing import Harness

from tests.support import load

HOUSE = """from dataclasses import dataclass, field
from typing import Any
from fogfun import *
app = App("home")
CELLAR = ["boiler"]
@dataclass(frozen=True)
class Plan:
    rooms: list[str] = field(default_factory=list)
PLAN = Plan(["hall"])
class Defaults:
    ROOMS = ["hall"]
class House(Function, app=app):
    ROOMS = ["hall"]
    FLOORS = {"ground": ["hall"]}
    PAIR = (["hall"], 1)
    CACHE = {}
    rooms: list[str] = []
    floors: dict[str, list[str]] = {}
    pair: tuple[list[str], int] = ([], 0)
    plan: Plan = Plan()
    out = Output("out", str)
    def change(self, room: str):
        CHANGE
    def show(self):
        self.out(repr(SHOWN))
"""


def shown_by_second(change: str, shown: str) -> str:
    """Lets the objects `a` and `b` each add a room of their own name, and returns what `b` then has."""
    harness = Harness(load(HOUSE, ("CHANGE", change), ("SHOWN", shown), postponed=False))
    for id in "ab":
        harness.call("home/house", id, "change", id)
    return str(harness.call("home/house", "b", "show").published[0][1])


class Constants(unittest.TestCase):
    def test_a_change_in_place_does_not_reach_the_next_object(self) -> None:
        for assignment, rooms in [
            ("self.rooms = self.ROOMS", "self.rooms"),
            ("self.rooms = Defaults.ROOMS", "self.rooms"),
            ("self.rooms = self.FLOORS['ground']", "self.rooms"),
            ("self.floors = dict(self.FLOORS)", "self.floors['ground']"),
            ("self.pair = self.PAIR", "self.pair[0]"),
            ("self.plan = PLAN", "self.plan.rooms"),
            ("self.plan = Plan(self.ROOMS)", "self.plan.rooms"),
        ]:
            with self.subTest(assignment):
                change = f"{assignment}; {rooms}.append(room)"
                self.assertEqual(shown_by_second(change, rooms), "['hall', 'b']")

    def test_a_constant_of_the_module_stays_as_it_is(self) -> None:
        change = "self.rooms = CELLAR; self.rooms.append(room)"
        self.assertEqual(shown_by_second(change, "CELLAR"), "['boiler']")

    def test_a_change_through_a_local_variable_is_stored(self) -> None:
        change = "self.rooms = rooms = []; rooms.append(room)"
        self.assertEqual(shown_by_second(change, "self.rooms"), "['b']")
        change = "self.floors = floors = dict(self.FLOORS); floors['ground'].append(room)"
        self.assertEqual(shown_by_second(change, "self.floors"), "{'ground': ['hall', 'b']}")

    def test_a_constant_itself_is_shared(self) -> None:
        self.assertEqual(shown_by_second("self.CACHE[room] = 1", "self.CACHE"), "{'a': 1, 'b': 1}")
