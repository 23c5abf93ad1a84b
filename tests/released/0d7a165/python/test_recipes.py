"""The programs of the guide that differ from those of earlier versions."""

from __future__ import annotations

import re
import unittest
from datetime import datetime, timedelta, timezone
from pathlib import Path

from fogfun.testing import Harness

from loading import load

PAGES = (Path(__file__).parent / "recipes.txt").read_text(encoding="utf-8")
METER, LOGGER, FAN = re.findall(r"```python\n(.*?)```", PAGES, re.DOTALL)
NOON = datetime(2026, 6, 1, 12, tzinfo=timezone.utc)


class Recipes(unittest.TestCase):
    def test_a_silent_meter_raises_an_alarm(self) -> None:
        harness = Harness(load(METER))
        self.assertEqual(harness.publish("meters/a", 7).published, [("water/a/litres", 7)])
        self.assertEqual(harness.advance(86_400).published, [("water/a/silent", True)])

    def test_a_window_waits_for_the_next_upload(self) -> None:
        harness = Harness(load(LOGGER), start=NOON)
        harness.publish("log/a", [["2026-06-01T12:00:00Z", 1]])
        self.assertEqual(harness.advance(timedelta(hours=6)).published, [])
        rows = [["2026-06-01T12:30:00Z", 2], ["2026-06-01T13:00:00Z", 4]]
        self.assertEqual(harness.publish("log/a", rows).published, [("use/a", 3)])

    def test_a_switch_turns_the_automation_off(self) -> None:
        harness = Harness(load(FAN))
        effects = harness.publish("zigbee2mqtt/bath/sensor", {"humidity": 80})
        self.assertIn(("zigbee2mqtt/bath/fan/set", {"state": "ON"}), effects.published)
        harness.publish("home/bath/automatic/set", "OFF")
        self.assertEqual(harness.publish("zigbee2mqtt/bath/sensor", {"humidity": 80}).published, [])
