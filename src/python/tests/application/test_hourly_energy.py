"""Runs the guide's recipe "Power and meters" with wrong readings, and on the windows of its earlier code."""

from __future__ import annotations

import unittest
from datetime import datetime

from fogfun.testing import Harness

from tests.application.test_recipes import block, values
from tests.support import load

RECIPE = block("Power and meters", "python")
START = datetime(2027, 1, 11, 10)
# The meter's part of the recipe in version 0.1.5.
EARLIER_RECIPE = """
from datetime import timedelta
from fogfun import *

app = App("home", zone="Europe/Berlin")

class Room(Function, app=app):
    meter: float | None = None
    report = Output("hourly/{id}", dict)

    @on("sensor/{id}")
    def reading(self, *, kwh: float = 0, time: str | None = None):
        self.energy.add(kwh, time)

    @on_window(timedelta(hours=1))
    def energy(self, hour: Window):
        before = hour.first if self.meter is None else self.meter
        self.meter = hour.last
        self.report({"kwh": round(max(hour.last - before, 0), 3)})
"""


def reports(harness: Harness, hours: list[list[float]]) -> list[float]:
    """Publishes the readings of one hour after the other, and returns the energy of each closed window."""
    found: list[float] = []
    for readings in hours:
        for kwh in readings:
            harness.publish("sensor/x", {"kwh": kwh})
        found += [hour["kwh"] for hour in values(harness.advance(3600))]
    return found


class HourlyEnergy(unittest.TestCase):
    def assert_reports(self, hours: list[list[float]], expected: list[float]) -> None:
        self.assertEqual(reports(Harness(load(RECIPE), start=START), hours), expected, hours)

    def test_wrong_readings_within_an_hour_do_no_harm(self) -> None:
        self.assert_reports([[130, 140, 130.2, 130.5]], [0.5])
        self.assert_reports([[12, 0.01, 0.02, 12.5]], [0.5])
        self.assert_reports([[130], [9999, 120, 130.5]], [0, 0.5])

    def test_the_limit_grows_with_the_time_between_readings(self) -> None:
        self.assert_reports([[100], [122], [144], [166]], [0, 22, 22, 22])
        self.assert_reports([[100], [], [], [], [188]], [0, 88])
        self.assert_reports([[100], [150], [200.5], [201]], [0, 50, 0, 0.5])

    def test_the_next_hour_makes_up_for_a_skipped_one(self) -> None:
        for wrong in [0.01, 120, 9999]:
            self.assert_reports([[130], [130.2, wrong], [130.5]], [0, 0, 0.5])
        self.assert_reports([[130], [120], [120], [130]], [0, 0, 0, 0])

    def test_counting_goes_on_from_the_level_of_a_new_meter(self) -> None:
        self.assert_reports([[500, 501], [502, 0, 0.25], [1], [3]], [1, 0, 0.75, 2])
        self.assert_reports([[500, 501], [7000], [7001]], [1, 0, 1])
        self.assert_reports([[9999, 500], [501]], [0, 1])

    def test_a_wrong_reading_that_looks_like_use_counts_as_the_page_says(self) -> None:
        self.assert_reports([[130, 140], [130.2], [130.5]], [10, 0, 0.3])
        self.assert_reports([[12], [0.01], [0.02], [12.5]], [0, 0, 0.01, 12.48])

    def test_the_open_hour_of_the_earlier_recipe_goes_on(self) -> None:
        harness = Harness(load(EARLIER_RECIPE), start=START)
        self.assertEqual(reports(harness, [[50, 51]]), [1])
        for kwh in [51.5, 52]:
            harness.publish("sensor/x", {"kwh": kwh})

        harness.reload(load(RECIPE))
        self.assertEqual(reports(harness, [[52.5], [53]]), [1.5, 0.5])
