"""Tests the application without a node or a broker: `python3 -m unittest`."""

import unittest

from app import app
from fogfun.testing import Harness


class RoomTest(unittest.TestCase):
    def test_each_room_counts_its_own_readings(self) -> None:
        harness = Harness(app)
        harness.publish("example/kitchen/temperature", 20.5)
        harness.publish("example/attic/temperature", 15.5)
        effects = harness.publish("example/kitchen/temperature", 21.5)
        self.assertEqual(effects.published, [("example/kitchen/report", "reading 2: 21.5 °C")])
