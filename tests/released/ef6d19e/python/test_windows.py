"""Tests of `fogfun.Windows` in the harness."""

import random
import unittest
from datetime import datetime, timezone

import fogfun
from fogfun.testing import Harness
from statefun import StatefulFunctions

MINUTE = 60
HOUR = 3600
DAY = 24 * HOUR
NOON = int(datetime(2027, 3, 1, 12, tzinfo=timezone.utc).timestamp())


class Room:
    """One id with windows, in a harness."""

    def __init__(self, size=HOUR, *, start=NOON, **options):
        self.closed = []
        self.harness = Harness(StatefulFunctions(), False, datetime.fromtimestamp(start, timezone.utc))
        self.load(size, **options)

    def load(self, size, **options):
        options.setdefault("on_close", lambda _, window: self.closed.append(window))
        windows = fogfun.Windows("hours", size, **options)
        functions = StatefulFunctions()
        functions.register("a/room", lambda context, _: windows.add(context, *self.reading), [windows])
        self.harness.reload(functions)

    def add(self, value, time=None):
        self.reading = (value, time)
        effects = self.harness.send("a/room", "x", None)
        self.harness.deliver()
        return effects

    def wait(self, seconds):
        self.harness.advance(seconds)

    @property
    def now(self):
        return self.harness.now.timestamp()

    @property
    def state(self):
        return self.harness.state("a/room", "x", "hours")

    @property
    def counts(self):
        """The start of each closed window in minutes after noon, and its count."""
        return [((window.start.timestamp() - NOON) / MINUTE, window.count) for window in self.closed]


class Weights(unittest.TestCase):
    def test_a_number_holds_through_silence_and_into_the_next_window(self) -> None:
        room = Room(weighted=True)
        for minutes, watts in [(30, 0), (27, 2000), (126, 0)]:
            room.wait(minutes * MINUTE)
            room.add(watts)
        room.wait(DAY)
        self.assertEqual([(hour.mean, hour.weighted_mean) for hour in room.closed], [(1000, 200), (0, 100)])

    def test_the_mean_is_that_of_each_minute_even_if_readings_are_out_of_order(self) -> None:
        for seed in range(5):
            draw = random.Random(seed)
            room = Room(step=20 * MINUTE, lateness=5 * HOUR, start=NOON + DAY, weighted=True)
            times = sorted(draw.sample(range(NOON, NOON + 10 * HOUR, MINUTE), 96))
            numbers = {time: draw.randint(-50, 50) for time in times}
            for index in range(0, 96, 16):
                for time in draw.sample(times[index : index + 16], 16):
                    room.add(numbers[time], time)
            room.wait(2 * DAY)
            self.assertGreater(len(room.closed), 20)
            for window in room.closed:
                start = int(window.start.timestamp())
                minutes = range(max(start, times[0]), start + HOUR, MINUTE)
                held = [numbers[max(time for time in times if time <= minute)] for minute in minutes]
                self.assertEqual(window.weighted_mean, sum(held) / len(held), seed)

    def test_a_reading_behind_sixteen_later_ones_has_no_weight(self) -> None:
        room = Room(weighted=True)
        for minute in range(20):
            room.add(1, NOON + minute * MINUTE)
        room.add(22, NOON + 1)
        room.wait(DAY)
        self.assertEqual([(hour.mean, hour.weighted_mean) for hour in room.closed], [(2, 1)])

    def test_a_window_from_before_the_weights_has_its_plain_mean(self) -> None:
        room = Room()
        room.add(3)
        room.load(HOUR, weighted=True)
        room.wait(DAY)
        self.assertEqual(room.closed[0].weighted_mean, 3)
