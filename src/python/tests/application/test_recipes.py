"""Runs the code of the guide's recipes in the harness."""

import os
import unittest
from contextlib import nullcontext
from datetime import datetime
from unittest.mock import patch

import fogfun
from fogfun._application.wiring import wiring
from fogfun.testing import Harness

from tests.support import ROOT, load

GUIDE = ROOT / "docs/guide"
NAMES = ["recipes.md", "http-egress.md", "python.md", "flink.md", "windows.md"]
PAGES = "".join((GUIDE / name).read_text(encoding="utf-8") for name in NAMES)
LEAK = "Sending results over HTTP"
FORECAST = "An answer from a web service"
REST_API = "Home Assistant's entities and services"
MIDNIGHT = object()
NO_VALUES = ["null", '"unavailable"', '"unknown"', [], {}]
PAUSE = "A switch that pauses an automation"
TOPICS = {
    "Energy per day": "zigbee2mqtt/x/plug",
    "A motion light": "zigbee2mqtt/x/motion",
    "An alarm for silent sensors": "sensors/x",
    "An entity of Home Assistant as input": "zigbee2mqtt/x/sensor",
    "A debounce": "contacts/x",
    "At most one notification an hour": "freezers/x",
    FORECAST: "zigbee2mqtt/x/soil",
    LEAK: "zigbee2mqtt/x/leak",
    PAUSE: "zigbee2mqtt/x/sensor",
}


def without_a_reading(field):
    """Returns what devices send in JSON when they have no value for a field."""
    return [*NO_VALUES, {"battery": 9}, {field: None}]


def block(title, language):
    return PAGES.split(f"# {title}\n")[1].split(f"```{language}\n")[1].split("```")[0]


def harness_of(title, start=None):
    return Harness(load(block(title, "python")), start=start)


def values(effects):
    return [value for _, value in effects.published]


def published(title, steps):
    """Returns the values that a recipe publishes at each step. An integer is time, and a pair has a topic."""
    harness = harness_of(title)

    def take(step):
        if step is MIDNIGHT:
            return harness.tick("midnight")
        if isinstance(step, int):
            return harness.advance(step)
        return harness.publish(*step) if isinstance(step, tuple) else harness.publish(TOPICS[title], step)

    return [values(take(step)) for step in steps]


class Recipes(unittest.TestCase):
    def test_the_automations_are_short(self):
        for title in ["Energy per day", "A motion light", "An alarm for silent sensors"]:
            self.assertLessEqual(len(block(title, "python").splitlines()), 25, title)

    def test_the_light_goes_on_unless_home_assistant_says_that_it_is_day(self) -> None:
        with patch.dict(os.environ, HA_TOKEN="token"):
            harness = harness_of(REST_API)
        for sun, expected in [
            ({"state": "above_horizon", "attributes": {}}, []),
            ({"state": "below_horizon"}, [{"entity_id": "light.hall"}]),
            (fogfun.Failed("no answer"), [{"entity_id": "light.hall"}]),
        ]:
            harness.publish("contacts/hall", "open")
            self.assertEqual(values(harness.answer("read", sun)), expected)
        with harness.downtime(60):
            self.assertEqual(harness.publish("contacts/hall", "open").asked, [])

    def test_the_rest_api_repeats_no_failed_script(self) -> None:
        self.assertRegex(wiring(load(block(REST_API, "python")), "app.py"), r"refused: \[401, ?500\]")

    def test_energy_adds_up_until_midnight(self):
        steps = [{"energy": 1}, {"energy": 2.2}, {"energy": 2.2}, {"schedule": "midnight"}, None, MIDNIGHT]
        steps += [{"energy": 2.5}, {"energy": 0.1}, {"energy": 0.3}]
        expected = [[0], [1.2], [], [], [], [0], [0.3], [], [0.5]]
        self.assertEqual(published("Energy per day", steps), expected)

    def test_energy_counts_neither_a_dip_nor_a_reset_as_consumption(self):
        for readings, expected in [
            ([1200, 1200.5, 0, 1200.5], 0.5),
            ([0, 1200, 1200.5], 0.5),
            ([1200, 1200.5, 3, 3, 1200.5, 1201], 1),
            ([1200, 1200.5, 1200.25, 1200.5], 0.5),
            ([1200, 1200.5, 0, 0.25, 0.5, 1], 1.25),
        ]:
            steps = [{"energy": kwh} for kwh in readings]
            *_, last = filter(None, published("Energy per day", steps))
            self.assertEqual(last, [expected], readings)

    def test_only_the_assigned_plug_adds_to_the_total(self) -> None:
        harness = harness_of("A new device with the old history")

        def report(plug: str, *readings: float) -> list[float]:
            effects = (harness.publish(f"zigbee2mqtt/{plug}/plug", {"energy": kwh}) for kwh in readings)
            return [total for each in effects for total in values(each)]

        self.assertEqual(report("old", 9, 10), [])
        harness.call("home/plug", "old", "assign", "fridge")
        self.assertEqual(report("old", 11, 0, 12), [1, 2])
        harness.call("home/plug", "new", "assign", "fridge")
        self.assertEqual(report("old", 20) + report("new", 0.25, 0.75), [2.5])

    def test_a_dip_or_a_reset_of_the_assigned_plug_is_not_consumption(self) -> None:
        for readings, expected in [([500, 501, 0.01, 502], 2), ([500, 501, 0, 0.25, 1], 1.75)]:
            harness = harness_of("A new device with the old history")
            harness.call("home/plug", "x", "assign", "fridge")
            for kwh in readings:
                harness.publish("zigbee2mqtt/x/plug", {"energy": kwh})
            self.assertEqual(harness.state("home/appliance", "fridge", "total"), expected, readings)

    def test_an_implausible_step_is_not_consumption(self) -> None:
        for readings, expected in [
            ([500, 501, 0.01, 0.02, 502, 503], 2.01),
            ([0.01, 500, 501], 1),
            ([500, 9999, 501, 502], 2),
            ([9999, 500, 501], 1),
            ([500, 519, 539, 540], 20),
            ([0, 1, 2], 1),
            ([1600, 1600.25, 1470, 1600.5], 0.5),
            ([500, 501, 0, 0.25, 1], 1.75),
        ]:
            daily = harness_of("Energy per day")
            lasting = harness_of("A new device with the old history")
            lasting.call("home/plug", "x", "assign", "fridge")
            # With this power, the limit for two hours is just below `STEP_MAX`.
            hourly = Harness(load(block("Power and meters", "python"), ("KW_MAX = 25", "KW_MAX = 9.9")))
            hours = []
            for kwh in readings:
                daily.publish("zigbee2mqtt/x/plug", {"energy": kwh})
                lasting.publish("zigbee2mqtt/x/plug", {"energy": kwh})
                hourly.publish("sensor/x", {"kwh": kwh})
                hours += [hour["kwh"] for hour in values(hourly.advance(3600))]

            self.assertEqual(daily.state("home/plug", "x", "today"), expected, readings)
            self.assertEqual(lasting.state("home/appliance", "fridge", "total"), expected, readings)
            self.assertGreaterEqual(min(hours), 0, readings)
            self.assertAlmostEqual(sum(hours), expected, msg=readings)

    def test_a_record_without_a_reading_adds_no_energy(self):
        steps = [{"energy": 10}, *without_a_reading("energy"), {"energy": 10.5}]
        self.assertEqual(published("Energy per day", steps), [[0]] + [[]] * (len(steps) - 2) + [[0.5]])

    def test_a_record_without_a_reading_is_no_motion_no_leak_and_no_drought(self):
        for title, field in [
            ("A motion light", "occupancy"),
            (LEAK, "water_leak"),
            (FORECAST, "soil_moisture"),
        ]:
            with self.subTest(title):
                self.assertFalse(any(published(title, without_a_reading(field))))
                for value in ["unavailable", "unknown", [], {}]:
                    self.assertRaisesRegex(fogfun.Reject, field, published, title, [{field: value}])

    def test_a_record_without_a_reading_leaves_the_heater_as_it_is(self):
        steps = [{"temperature": 21}, *without_a_reading("temperature")]
        found = published("An entity of Home Assistant as input", steps)
        self.assertEqual(found, [[{"state": "OFF"}, 20]] + [[]] * (len(steps) - 1))

    def test_a_text_without_a_reading_is_neither_a_sign_of_life_nor_a_value(self):
        steps = ["0", 3000, "unavailable", "", 600, "nan", "0"]
        expected = [[False], [], [], [], [True], [], [False]]
        self.assertEqual(published("An alarm for silent sensors", steps), expected)
        steps = ["open", 5, "unavailable", 9, "", 9, "open", 9]
        self.assertEqual(published("A debounce", steps), [[], ["open"], [], [], [], [], [], []])

    def test_triggers_and_commands_ignore_retained_records(self):
        for title in [
            "A motion light",
            "An alarm for silent sensors",
            "An entity of Home Assistant as input",
        ]:
            self.assertIn('retained="ignored"', block(title, "python"), title)

    def test_the_light_goes_off_after_the_last_motion(self):
        motion, on, off = {"occupancy": True}, [{"state": "ON"}, True], [{"state": "OFF"}, False]
        steps = [motion, 100, motion, {"occupancy": False}, None, 119, 1, 1000]
        expected = [on, [], on, [], [], [], off, []]
        self.assertEqual(published("A motion light", steps), expected)

    def test_queued_records_switch_nothing_on_and_the_heater_once(self) -> None:
        off = {"state": "OFF"}
        readings = [{"temperature": celsius} for celsius in (18, 22, 19, 21)]
        for title, records, expected in [
            ("A motion light", [{"occupancy": True}], []),
            (FORECAST, [{"soil_moisture": 20}], [off]),
            ("An entity of Home Assistant as input", readings, [20, off]),
        ]:
            harness = harness_of(title)
            with harness.downtime(600):
                effects = [harness.publish(TOPICS[title], record) for record in records]
            effects.append(harness.advance(1))
            self.assertEqual([value for each in effects for _, value in each.egress], expected, title)

    def test_a_device_gets_at_most_the_last_of_its_queued_commands(self) -> None:
        clicks = ["OFF", "ON", "OFF", "OFF", "ON"]
        for title, topic, records, expected in [
            ("A command that the device confirms", "home/x/set", clicks, [{"state": "ON"}]),
            ("A debounce", "contacts/x", clicks, ["ON"]),
            ("A wake-up time that the user sets", "home/x/wake/set", ["06:05", "06:08"], []),
            (PAUSE, TOPICS[PAUSE], [{"humidity": 80}, {"humidity": 40}], []),
        ]:
            harness = harness_of(title, datetime(2027, 1, 11, 6))
            with harness.downtime(600) as overdue:
                effects = [harness.publish(topic, record) for record in records]
            effects += [overdue, harness.advance(5)]

            results = [result for each in effects for result in each.published]
            commands = [value for to, value in results if not to.startswith("home/")]
            self.assertEqual(commands, expected, title)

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

    def test_a_record_that_has_waited_in_the_node_switches_nothing_on(self) -> None:
        harness = harness_of("A motion light")
        received = harness.now
        harness.advance(11)
        self.assertEqual(
            harness.publish(TOPICS["A motion light"], {"occupancy": True}, time=received).egress, []
        )

    def test_a_motion_switches_the_light_on_until_it_is_ten_seconds_old(self) -> None:
        for age, expected in [(10, [{"state": "ON"}, True]), (10.01, [])]:
            harness = harness_of("A motion light")
            received = harness.now
            harness.advance(age)
            effects = harness.publish(TOPICS["A motion light"], {"occupancy": True}, time=received)
            self.assertEqual([value for _, value in effects.egress], expected, age)

    def test_the_alarm_lasts_as_long_as_the_silence(self):
        steps = ["1", 3599, "2", 3599, 1, 9000, "3"]
        expected = [[False], [], [], [], [True], [], [False]]
        self.assertEqual(published("An alarm for silent sensors", steps), expected)

    def test_only_a_steady_change_goes_out(self):
        steps = ["open", 4, "open", 1, "shut", 2, "open", 9, "shut", 5]
        expected = [[], [], [], ["open"], [], [], [], [], [], ["shut"]]
        self.assertEqual(published("A debounce", steps), expected)

    def test_each_leak_is_notified_once(self):
        wet, dry = {"water_leak": True}, {"water_leak": False}
        found = published(LEAK, [wet, wet, {"battery": 9}, None, wet, dry, wet])
        self.assertEqual(found, [["Water in the x"], [], [], [], [], [], ["Water in the x"]])

    def test_a_dry_bed_is_watered_unless_rain_is_forecast(self):
        def valve(answer, *, age=0, later=()):
            harness = harness_of(FORECAST)
            received = harness.now
            harness.advance(age)
            harness.publish(TOPICS[FORECAST], {"soil_moisture": 20}, time=received)
            for moisture in later:
                harness.publish(TOPICS[FORECAST], {"soil_moisture": moisture})
            [command] = values(harness.answer("forecast", answer) if answer else harness.advance(60))
            return command["state"]

        self.assertEqual([valve({"rain_mm": 0}), valve({"rain_mm": 4}), valve(None)], ["ON", "OFF", "ON"])
        self.assertEqual([valve({"rain_mm": 0}, age=600), valve({"rain_mm": 0}, later=[50])], ["OFF", "OFF"])

    def test_a_command_is_repeated_until_the_device_confirms_it(self):
        on, command = {"state": "ON"}, ("home/x/set", "ON")
        steps = [command, ("zigbee2mqtt/x", {"state": "OFF"}), 5, ("zigbee2mqtt/x", on), 60, command, 60]
        expected = [[on], [], [on], [], [], [on], [on, on, "x has not confirmed ON"]]
        self.assertEqual(published("A command that the device confirms", steps), expected)

    def test_the_heater_follows_the_target_that_the_user_sets(self):
        on, off = {"state": "ON"}, {"state": "OFF"}
        steps = [
            {"battery": 9},
            {"temperature": 21},
            ("home/x/target/set", 22.5),
            {"temperature": None},
            {"temperature": 22.5},
        ]
        expected = [[], [off, 20], [on, 22.5], [], [off]]
        self.assertEqual(published("An entity of Home Assistant as input", steps), expected)

    def test_an_old_state_is_converted_once_by_a_record_or_by_the_tick(self):
        harness = harness_of("A new shape for a state")
        for room in ["hall", "attic"]:
            harness.set_state("home/room", room, "visits", 7)
        harness.publish("home/hall/entered", "front")
        for room in ["hall", "attic"]:
            harness.tick("convert", to=("home/room", room))
            self.assertEqual(harness.state("home/room", room, "visits"), 8 if room == "hall" else 7)
        self.assertEqual(harness.state("home/room", "hall", "doors"), {"unknown": 7, "front": 1})
        self.assertEqual(harness.state("home/room", "attic", "doors"), {"unknown": 7})

    def test_what_the_old_code_has_counted_after_a_return_is_converted_too(self) -> None:
        harness = harness_of("A new shape for a state")
        harness.set_state("home/room", "hall", "visits", 7)
        harness.publish("home/hall/entered", "front")
        harness.set_state("home/room", "hall", "visits", harness.state("home/room", "hall", "visits") + 2)
        harness.publish("home/hall/entered", "front")
        self.assertEqual(harness.state("home/room", "hall", "doors"), {"unknown": 9, "front": 2})
        self.assertEqual(harness.state("home/room", "hall", "visits"), 11)

    def test_the_light_goes_on_each_day_at_the_time_that_the_user_has_set(self):
        harness = harness_of("A wake-up time that the user sets", datetime(2027, 1, 11, 6))

        def lights_until(*time):
            return values(harness.advance(datetime(2027, 1, *time))).count({"state": "ON"})

        self.assertEqual(harness.tick("start").published, [("home/bedroom/wake", "07:00")])
        self.assertEqual([lights_until(11, 6, 59), lights_until(11, 7)], [0, 1])
        self.assertEqual(values(harness.publish("home/bedroom/wake/set", "8:15")), ["08:15"])
        self.assertEqual(harness.tick("start").delayed, [])
        with self.assertRaises(fogfun.Reject):
            harness.publish("home/bedroom/wake/set", "25:00")
        steps = [lights_until(11, 8, 15), lights_until(12, 8, 14), lights_until(18, 8, 15)]
        self.assertEqual(steps, [1, 0, 7])
        with harness.downtime(datetime(2027, 1, 19, 11)) as late:
            pass
        self.assertEqual((late.published, len(late.delayed)), ([], 1))

    def test_a_paused_fan_ignores_the_humidity(self) -> None:
        humid = {"humidity": 80}
        steps = [humid, ("home/x/automatic/set", False), humid, ("home/x/automatic/set", True), humid]
        on = {"state": "ON"}
        self.assertEqual(published(PAUSE, steps), [[on, True], [False], [], [True], [on]])

    def test_a_second_notification_waits_for_an_hour(self) -> None:
        found = published("At most one notification an hour", ["-18", "-5", 3599, "-5", 1, "-5"])
        self.assertEqual(list(map(len, found)), [0, 1, 0, 0, 0, 1])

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
