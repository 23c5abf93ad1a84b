"""The recipe that replaces a device."""

from __future__ import annotations

import unittest

from fogfun.testing import Harness
from plugs import app


class Recipes(unittest.TestCase):
    def test_only_the_assigned_plug_adds_to_the_total(self) -> None:
        harness = Harness(app)

        def report(plug: str, *readings: float) -> list[float]:
            effects = (harness.publish(f"zigbee2mqtt/{plug}/plug", {"energy": kwh}) for kwh in readings)
            return [total for each in effects for _, total in each.published]

        self.assertEqual(report("old", 9, 10), [])
        harness.call("home/plug", "old", "assign", "fridge")
        self.assertEqual(report("old", 11, 0, 12), [1, 2])
        harness.call("home/plug", "new", "assign", "fridge")
        self.assertEqual(report("old", 20) + report("new", 0.25, 0.75), [2.5])
