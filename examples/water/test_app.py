"""Gives 200 meters a week with lost and repeated uplinks: `python3 -m unittest`."""

from __future__ import annotations

import json
import os
import unittest
from collections import Counter
from datetime import datetime, timedelta, timezone

from app import Meter, app
from fogfun.testing import Harness
from town import House

START = datetime(2027, 1, 28, tzinfo=timezone.utc)
ROUNDS = 4 * 7
METERS = int(os.environ.get("METERS", "200"))


class WaterTest(unittest.TestCase):
    def test_the_litres_balance_over_the_end_of_a_month(self) -> None:
        harness = Harness(app, start=START)
        houses = [House(number, START) for number in range(METERS)]
        published = []
        for round in range(ROUNDS):
            published += harness.advance(timedelta(hours=6)).published
            for house in houses:
                for uplink in house.uplinks(round, is_last=round == ROUNDS - 1):
                    published += harness.publish(house.topic, uplink).published
        published += harness.advance(timedelta(days=1)).published

        reported: Counter[str] = Counter()
        for topic, value in published:
            if topic.endswith("/use"):
                reported[topic] += value["litres"]
        for house in houses:
            months = [harness.state(Meter, house.id, name) for name in ("last_month", "this_month")]
            self.assertEqual([reported[f"water/{house.id}/use"], sum(months)], [house.used] * 2)
            self.assertTrue(all(months))
            self.assertEqual(harness.state(Meter, house.id, "leak"), house.leaks)

    def test_a_wrong_reading_adds_no_litres(self) -> None:
        for dials, expected in [
            ([9000, 9010, 3, 9020, 9030], [10, 10, 10]),
            ([9000, 9010, 3, 3, 9020], [10, 10]),
            ([9000, 9010, 999_999, 9020, 9030], [10, 10, 10]),
            ([9000, 9010, 0, 5, 15], [10, 5, 10]),
            ([9000, 9110, 9020], [110, -90]),
        ]:
            harness = Harness(app, start=START + timedelta(hours=6))
            history = [{"time": START + timedelta(hours=n), "litres": dial} for n, dial in enumerate(dials)]
            uplink = {"object": {"serial": 1, "history": history}}
            published = harness.publish("application/town/device/a/event/up", uplink).published
            published += harness.advance(timedelta(days=1)).published

            hours = [value["litres"] for topic, value in published if topic.endswith("/use")]
            self.assertEqual(hours, expected, dials)

    def test_the_valve_gets_a_downlink(self) -> None:
        harness = Harness(app, start=START + timedelta(hours=6))
        house = House(0, START)
        harness.publish(house.topic, house.uplinks(0, is_last=True)[0])
        [(topic, downlink)] = harness.publish(f"water/{house.id}/valve/set", "OFF").published
        self.assertEqual(topic, f"application/town/device/{house.id}/command/down")
        expected = {"devEui": house.id, "data": "AA==", "fPort": 10, "confirmed": True}
        self.assertEqual(json.loads(downlink), expected)
