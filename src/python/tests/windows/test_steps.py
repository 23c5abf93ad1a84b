"""The further readings of one step, which sliding windows keep in a state of their own."""

from __future__ import annotations

import random
import unittest
from contextlib import suppress
from typing import Any
from unittest import mock

from fogfun import Late
from fogfun._calls.context import CallContext
from fogfun.testing import Harness

from tests.support import load
from tests.windows.test_windows import BERLIN, HOUR, KATHMANDU, MINUTE, NOON, Room, unix

METER = """from fogfun import *
app = App("home", zone="UTC")
class Meter(Function, app=app):
    counted = Output("count", int)
    def add(self): self.recent.add(1)
    def end(self): self.forget()
    @on_window(3600, step=300)
    def recent(self, window: Window): self.counted(window.count)
"""


def states(room: Room) -> dict[str, bytes]:
    return {name: it.value for name, it in room.harness._states["a/room", "x"].items()}


def play(seed: int) -> tuple[list[Any], int]:
    """Returns all that an id has reported, and how often it had a step. The numbers add up exactly."""
    dice = random.Random(seed)
    is_timed = seed % 3 > 0
    options = {"step": 10 * MINUTE, "lateness": dice.choice([0, 15 * MINUTE])}
    room = Room(HOUR, start=unix("2027-10-30T23:00"), zone=BERLIN, **options)
    reported: list[Any] = []
    steps = 0
    for _ in range(250):
        event = dice.randrange(40)
        if event == 0:
            room.stay_down(dice.randrange(2 * HOUR))
        elif event == 1:
            room.load(dice.choice([10 * MINUTE, HOUR, 2 * HOUR]), **options)
        elif event < 12:
            room.wait(dice.randrange(5 * MINUTE))
        else:
            time = room.now - dice.choice([0, 0, 30, 200, 1000, -700]) if is_timed else None
            with suppress(Late):
                reported.append(room.add(dice.randrange(100), time).delayed)
            steps += "_step_hours" in states(room)
    room.wait(5 * HOUR)
    return reported + room.closed, steps


class Steps(unittest.TestCase):
    def test_seeded_readings_give_the_windows_and_the_timers_that_they_give_without_steps(self) -> None:
        for seed in range(9):
            with self.subTest(seed=seed):
                reported, steps = play(seed)
                with mock.patch.object(CallContext, "node_takes_window_steps", False):
                    self.assertEqual((reported, 0), play(seed))
                self.assertGreater(steps, 10)

    def test_only_the_first_reading_of_a_step_writes_the_open_windows(self) -> None:
        room = Room(24 * HOUR, step=5 * MINUTE)
        room.add(1)
        first = states(room)
        self.assertEqual(list(first), ["hours"])
        for _ in range(3):
            room.wait(10)
            room.add(2)
        self.assertEqual(states(room)["hours"], first["hours"])
        self.assertLess(len(states(room)["_step_hours"]), 500)

        room.wait(5 * MINUTE)
        self.assertEqual((room.closed[0].sum, list(states(room))), (7, ["hours"]))

    def test_a_step_that_a_late_reading_begins_takes_no_reading_of_the_next_step(self) -> None:
        room = Room(5 * HOUR, step=HOUR)
        room.add(1, NOON)
        room.wait(HOUR + 10 * MINUTE)
        self.assertEqual(room.counts, [(-240, 1)])

        room.add(1, NOON + 40 * MINUTE)
        room.add(1, room.now)
        room.wait(24 * HOUR)
        self.assertEqual(room.counts, [(-240, 1), (-180, 3), (-120, 3), (-60, 3), (0, 3), (60, 1)])

    def test_a_step_takes_no_reading_after_a_change_of_the_zone(self) -> None:
        room = Room(4 * HOUR, step=HOUR)
        room.add(1)
        room.add(1)
        room.harness._zone = KATHMANDU
        room.wait(20 * MINUTE)
        room.add(1)
        room.wait(24 * HOUR)

        in_new_zone = [(start, count) for start, count in room.counts if start % 60]
        self.assertEqual(in_new_zone, [(-165, 1), (-105, 1), (-45, 1), (15, 1)])

    def test_a_huge_number_is_refused_as_without_steps(self) -> None:
        room = Room(HOUR, step=5 * MINUTE)
        room.add(1e308, NOON)
        room.add(1, NOON)
        with self.assertRaisesRegex(Exception, "infinite"):
            room.add(1e308, NOON)

    def test_an_ending_reports_the_readings_of_the_step(self) -> None:
        home = Harness(load(METER))
        for _ in range(3):
            home.call("home/meter", "a", "add")
        self.assertEqual(home.call("home/meter", "a", "end").published, [("count", 3)])
        self.assertFalse(home._states.get(("home/meter", "a")))
