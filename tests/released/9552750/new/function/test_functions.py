"""Tests the functions without a node or a broker: `python3 -m unittest`."""

import unittest

from fogfun.testing import Harness
from functions import functions


class RoomTest(unittest.TestCase):
    def test_each_room_counts_its_own_readings(self) -> None:
        harness = Harness(functions)
        harness.send("example/room", "kitchen", 20.5)
        harness.send("example/room", "attic", 15.5)
        effects = harness.send("example/room", "kitchen", 21.5)
        self.assertEqual(effects.egress, [("example/reports", "reading 2: 21.5 °C")])
