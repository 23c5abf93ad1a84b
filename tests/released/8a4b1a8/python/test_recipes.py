"""The programs of the guide that differ from those of earlier versions."""

import unittest
from contextlib import nullcontext
from datetime import datetime
from pathlib import Path

from fogfun.testing import Harness

from loading import load

PAGES = (Path(__file__).parent / "recipes.txt").read_text(encoding="utf-8")


def block(title, language):
    return PAGES.split(f"# {title}\n")[1].split(f"```{language}\n")[1].split("```")[0]


def harness_of(title, start=None):
    return Harness(load(block(title, "python")), start=start)


def values(effects):
    return [value for _, value in effects.published]


class Recipes(unittest.TestCase):
    def test_an_implausible_step_is_not_consumption(self) -> None:
        for readings, expected in [
            ([500, 501, 0.01, 0.02, 502, 503], 2.01),
            ([0.01, 500, 501], 1),
            ([500, 9999, 501, 502], 2),
            ([9999, 500, 501], 1),
            ([500, 519, 539, 540], 20),
            ([0, 1, 2], 1),
        ]:
            daily = harness_of("Energy per day")
            lasting = harness_of("A new device with the old history")
            lasting.call("home/plug", "x", "assign", "fridge")
            for kwh in readings:
                daily.publish("zigbee2mqtt/x/plug", {"energy": kwh})
                lasting.publish("zigbee2mqtt/x/plug", {"energy": kwh})

            self.assertEqual(daily.state("home/plug", "x", "today"), expected, readings)
            self.assertEqual(lasting.state("home/appliance", "fridge", "total"), expected, readings)

    def test_a_device_gets_only_the_last_command_that_has_waited_in_the_node(self) -> None:
        harness = harness_of("A command that the device confirms")
        received = harness.now
        harness.advance(2)
        for state in ["ON", "OFF", "ON"]:
            self.assertEqual(values(harness.publish("home/x/set", state, time=received)), [])
        self.assertEqual(values(harness.advance(1)), [{"state": "ON"}])

    def test_two_switches_that_follow_each_other_come_to_rest_only_with_the_timer(self) -> None:
        source = block("Set a timer", "python")
        for call, flickers in [("self.after(delay).follow()", False), ("self.follow()", True)]:
            for is_queued in [True, False]:
                harness = Harness(load(source, ("self.after(delay).follow()", call)))
                with harness.downtime(600) if is_queued else nullcontext():
                    effects = [harness.publish("stairs/x/upper", state) for state in ["ON", "OFF"]]
                effects.append(harness.advance(1))
                self.assertEqual(values(effects[-1]), [] if flickers else ["OFF", "OFF"])

                # Each switch reports the state that it was sent.
                for _ in range(10):
                    commands = [command for each in effects for command in each.published]
                    effects = [harness.publish(topic[: -len("/set")], state) for topic, state in commands]
                    effects.append(harness.advance(1))
                self.assertEqual(bool(commands), flickers)

    def test_one_last_tick_replaces_a_schedule_by_timers(self) -> None:
        code = block("Replace a schedule for all ids", "python")
        harness = Harness(load(code), start=datetime(2027, 3, 26, 23, 59, 30))
        harness.set_state("home/door", "old", "today", 4)
        harness.tick("start_timer")
        harness.reload(load(code.replace('@on_schedule(at="start")', "")))
        harness.publish("door/new", "open")

        # Summer time begins on 28 March.
        reports = harness.advance(datetime(2027, 3, 29, 12)).published
        for door, count in (("old", 4), ("new", 1)):
            found = [f"{it.time:%d %H:%M} {it.value}" for it in reports if it.topic == f"report/{door}"]
            later = ["28 00:00 openings: 0", "29 00:00 openings: 0"]
            self.assertEqual(found, [f"27 00:00 openings: {count}", *later])
