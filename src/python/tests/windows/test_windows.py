"""Tests of `fogfun.Windows` in the harness. The seeded ones compare it with a plain computation."""

import contextlib
import itertools
import json
import random
import unittest
from datetime import datetime, timedelta, timezone

import fogfun
from fogfun._values.zones import Zone, local_time
from fogfun._windows.calendar import windows_at
from fogfun.testing import Harness
from statefun import StatefulFunctions

from tests.support import ROOT, quick_or_thorough

MINUTE = 60
HOUR = 3600
DAY = 24 * HOUR
NOON = int(datetime(2027, 3, 1, 12, tzinfo=timezone.utc).timestamp())

UTC = Zone("Test/UTC", b"UTC0")
BERLIN = Zone("Test/Berlin", b"CET-1CEST,M3.5.0,M10.5.0/3")
KATHMANDU = Zone("Test/Kathmandu", b"<+0545>-5:45")
# Summer time adds half an hour.
LORD_HOWE = Zone("Test/Lord_Howe", b"<+1030>-10:30<+11>-11,M10.1.0,M4.1.0")
# One midnight is skipped, and another one repeats.
HAVANA = Zone("Test/Havana", b"CST5CDT,M3.2.0/0,M11.1.0/1")
# The hour before a midnight repeats.
SANTIAGO = Zone("Test/Santiago", b"<-04>4<-03>,M9.1.6/24,M4.1.6/24")
CHANGES = [
    (BERLIN, "2027-03-28T01:00"),
    (BERLIN, "2027-10-31T01:00"),
    (KATHMANDU, "2027-03-01T00:00"),
    (LORD_HOWE, "2027-04-03T15:00"),
    (LORD_HOWE, "2027-10-02T15:30"),
    (HAVANA, "2027-03-14T05:00"),
    (HAVANA, "2027-11-07T05:00"),
    (SANTIAGO, "2027-04-04T03:00"),
    (SANTIAGO, "2027-09-05T04:00"),
]


def unix(text):
    return int(datetime.fromisoformat(text).replace(tzinfo=timezone.utc).timestamp())


class Room:
    """One id with windows, in a harness."""

    def __init__(self, size=HOUR, *, start=NOON, zone=UTC, **options):
        self.closed = []
        self.harness = Harness(StatefulFunctions(), False, datetime.fromtimestamp(start, timezone.utc))
        self.harness._zone = zone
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

    def stay_down(self, seconds):
        """Lets time pass without firing a timer. The next `wait` fires those that are overdue."""
        clock = self.harness._clock
        clock.now_ms += seconds * 1000
        for timer in clock._timers:
            timer.due_ms = max(timer.due_ms, clock.now_ms)

    def set_clock(self, seconds):
        """Moves the node's wall clock, which timers do not follow."""
        self.harness._start_ms += seconds * 1000

    @property
    def now(self):
        return self.harness.now.timestamp()

    @property
    def state(self):
        return self.harness.state("a/room", "x", "hours")

    @property
    def closed_until(self):
        """The end of the windows that have closed. A step has a newer one than the state."""
        step = self.harness.state("a/room", "x", "_step_hours")
        clocks = step["head"] if step else self.state
        return clocks["closed_until"] / 1000 if clocks else 0

    @property
    def counts(self):
        """The start of each closed window in minutes after noon, and its count."""
        return [((window.start.timestamp() - NOON) / MINUTE, window.count) for window in self.closed]


class Closing(unittest.TestCase):
    def test_a_window_has_its_numbers_with_first_and_last_by_time(self):
        room = Room(start=NOON + 50 * MINUTE)
        for value, minute in [(2, 20), (7, 10), (1, 40), (6, 30)]:
            room.add(value, NOON + minute * MINUTE)
        room.wait(HOUR)
        start = datetime.fromtimestamp(NOON, timezone.utc)
        self.assertEqual(
            room.closed, [fogfun.Window(start, start + timedelta(hours=1), 4, 16, 1, 7, 4, 7, 1)]
        )
        self.assertIs(type(room.closed[0].min), float)

    def test_a_silent_device_has_its_window_closed_once_after_the_lateness(self):
        room = Room(lateness=MINUTE)
        room.add(1)
        room.wait(HOUR + MINUTE - 0.001)
        self.assertEqual(room.counts, [])
        room.wait(0.001)
        self.assertEqual(room.counts, [(0, 1)])
        room.wait(7 * DAY)
        self.assertEqual(room.counts, [(0, 1)])
        self.assertEqual(room.harness._clock._timers, [])

    def test_a_late_reading_is_handed_back_and_changes_nothing(self):
        room = Room(lateness=MINUTE)
        room.add(1)
        room.wait(HOUR + 59)
        room.add(1, NOON)
        room.wait(31)
        room.add(1)
        with self.assertRaisesRegex(fogfun.Late, "12:00:05.* no retry .* ends at 2027-03-01T13:00:00"):
            room.add(1, NOON + 5)
        room.wait(DAY)
        self.assertEqual(room.counts, [(0, 2), (60, 1)])

    def test_the_windows_of_a_silent_device_with_a_clock_wait_two_minutes_only_once(self):
        room = Room(2 * HOUR, step=HOUR)
        room.add(1, NOON)
        room.wait(HOUR + 119)
        self.assertEqual(room.counts, [])
        room.wait(1)
        self.assertEqual(room.counts, [(-60, 1)])
        room.wait(HOUR)
        self.assertEqual(room.counts, [(-60, 1), (0, 1)])

    def test_most_readings_set_no_timer(self):
        room = Room()
        timers = 0
        for _ in range(100):
            timers += len(room.add(1).delayed)
            room.wait(1.003)
        self.assertEqual(timers, 1)

    def test_a_failure_of_on_close_holds_up_no_other_window(self):
        room = Room(on_close=lambda _, window: room.closed.append(1 / window.sum))
        room.add(0)
        with self.assertRaises(ZeroDivisionError):
            room.wait(HOUR)
        room.add(2)
        room.wait(HOUR)
        self.assertEqual(room.closed, [0.5])

    def test_on_close_may_be_async_and_send_its_window(self):
        async def report(context, window):
            fogfun.send_egress(context, "a/out", window)

        room = Room(on_close=report)
        room.add(3)
        [(_, sent)] = room.harness.advance(HOUR).egress
        self.assertEqual((sent["start"], sent["mean"]), ("2027-03-01T12:00:00+00:00", 3))

    def test_windows_share_neither_timers_nor_messages(self):
        closed = []
        hours = fogfun.Windows(
            "hours", HOUR, on_close=lambda context, _: closed.append(context.address.typename)
        )
        days = fogfun.Windows("days", DAY, on_close=lambda *_: closed.append("day"))

        def both(context, _):
            hours.add(context, 1)
            days.add(context, 1)

        functions = StatefulFunctions()
        functions.register("a/both", both, [hours, days])
        functions.register("a/one", lambda context, _: hours.add(context, 1), [hours])
        harness = Harness(functions, False)
        harness.send("a/both", "x", None)
        harness.send("a/one", "x", None)
        harness.advance(2 * DAY)
        self.assertEqual(sorted(closed), ["a/both", "a/one", "day"])


class Downtime(unittest.TestCase):
    def after_a_day(self):
        room = Room()
        room.add(1, NOON)
        room.stay_down(DAY)
        return room

    def send_backlog(self, room):
        for minute in range(1, 24 * 60):
            room.add(1, NOON + minute * MINUTE)
            room.wait(0.05)
            self.assertEqual(len(room.state["open"]), 1)
        room.wait(HOUR)

    def test_a_backlog_fills_its_windows_if_it_comes_before_the_timer(self):
        room = self.after_a_day()
        self.send_backlog(room)
        self.assertEqual(room.counts, [(60 * hour, 60) for hour in range(24)])

    def test_an_overdue_timer_waits_two_minutes_for_the_backlog(self):
        room = self.after_a_day()
        room.wait(119)
        self.send_backlog(room)
        self.assertEqual(room.counts, [(60 * hour, 60) for hour in range(24)])

    def test_a_backlog_after_those_minutes_is_late_only_for_the_window_that_was_open(self):
        room = self.after_a_day()
        room.wait(120)
        self.assertEqual(room.counts, [(0, 1)])
        with self.assertRaises(fogfun.Late):
            room.add(1, NOON + 59 * MINUTE)
        for minute in range(60, 180):
            room.add(1, NOON + minute * MINUTE)
        room.wait(HOUR)
        self.assertEqual(room.counts, [(0, 1), (60, 60), (120, 60)])

    def test_a_short_outage_across_the_end_of_a_window_loses_no_reading(self):
        room = Room(MINUTE, start=NOON + 58)
        room.add(1, NOON + 58)
        room.wait(2 * MINUTE)
        for second in range(59, 179):
            room.add(1, NOON + second)
        room.wait(HOUR)
        self.assertEqual(room.counts, [(0, 2), (1, 60), (2, 59)])

    def test_a_timer_that_waited_behind_readings_closes_nothing(self):
        room = Room()
        room.add(1, NOON)
        [timer] = room.harness._clock._timers
        room.stay_down(HOUR)
        room.add(1, NOON + MINUTE)
        room.harness._pass_on(timer.message, timer.sender)
        room.add(1, NOON + 2 * MINUTE)
        room.wait(HOUR)
        self.assertEqual(room.counts, [(0, 3)])


class Clocks(unittest.TestCase):
    def test_a_device_whose_clock_is_off_by_hours_loses_no_reading(self):
        for error in [-5 * HOUR, 5 * HOUR]:
            room = Room()
            for _ in range(12):
                room.add(1, room.now + error)
                room.wait(10 * MINUTE)
            room.wait(DAY)
            self.assertEqual(room.counts, [(error / MINUTE, 6), (error / MINUTE + 60, 6)])

    def test_one_stray_time_costs_a_slow_clock_or_a_backlog_no_reading(self):
        for pause, stray in itertools.product([10 * MINUTE, 0], [None, NOON + 20 * HOUR]):
            room = Room()
            for index in range(18):
                room.add(1, NOON - 3 * HOUR + index * 10 * MINUTE)
                if index == 2:
                    room.add(1, stray)
                room.wait(pause)
            room.wait(2 * DAY)
            self.assertEqual(room.counts, [(-180, 6), (-120, 6), (-60, 6), (20 * 60 if stray else 0, 1)])

    def test_the_reading_after_a_leap_confirms_it(self):
        room = Room()
        room.add(1, NOON - 5 * HOUR)
        room.add(1, NOON)
        self.assertEqual(room.counts, [])
        room.add(1, NOON)
        self.assertEqual(room.counts, [(-300, 1)])

    def test_the_window_of_a_leap_of_years_closes_about_a_day_later(self):
        room = Room()
        room.add(1, NOON - 1000 * DAY)
        room.add(1, NOON)
        room.wait(DAY + 3 * HOUR)
        self.assertEqual(len(room.closed), 2)

    def test_strays_cannot_fill_the_state(self):
        room = Room(100, step=1)
        for index in range(20):
            with contextlib.suppress(fogfun.Late):
                room.add(1, NOON - DAY + index)
            room.add(1, NOON - HOUR + 100 * index)
            self.assertLessEqual(len(room.state["open"]), 600)

    def test_a_reading_from_the_future_closes_no_window(self):
        room = Room()
        room.add(1, NOON)
        room.add(1, NOON + 20 * HOUR)
        with self.assertRaisesRegex(fogfun.Reject, "more than a day ahead.*correct the wrong clock"):
            room.add(1, NOON + DAY + 1)
        room.add(1, NOON)
        room.wait(DAY)
        self.assertEqual(room.counts, [(0, 2), (20 * 60, 1)])

    def test_a_clock_that_stands_still_keeps_no_window_open(self):
        room = Room()
        for _ in range(6):
            room.add(1, NOON)
            room.wait(10 * MINUTE)
        room.wait(2 * MINUTE)
        self.assertEqual(room.counts, [(0, 6)])

    def test_a_step_of_the_nodes_clock_closes_no_window_early(self):
        room = Room()
        room.add(1, NOON)
        room.set_clock(30 * DAY)
        room.wait(30 * MINUTE)
        room.add(1, NOON + 30 * MINUTE)
        room.wait(HOUR)
        self.assertEqual(room.counts, [(0, 2)])

    def test_the_calls_time_is_not_late_after_a_small_step_back(self):
        room = Room()
        room.add(1)
        room.wait(HOUR)
        room.set_clock(-5)
        room.add(1)
        room.wait(HOUR)
        self.assertEqual(room.counts, [(0, 1), (60, 1)])

    def test_a_time_has_several_forms(self):
        room = Room(zone=BERLIN)
        for time in [
            NOON,
            NOON + 0.5,
            "2027-03-01T12:00:00Z",
            "2027-03-01T13:00:00",
            datetime(2027, 3, 1, 13),
        ]:
            room.add(1, time)
        room.wait(2 * HOUR)
        self.assertEqual(room.counts, [(0, 5)])


class Times(unittest.TestCase):
    def test_windows_take_the_spellings_of_the_node(self) -> None:
        cases = ROOT.joinpath("tests/golden/times.jsonl").read_text(encoding="utf-8")
        for case in map(json.loads, cases.splitlines()):
            with self.subTest(case["text"]):
                room = Room(zone=BERLIN)
                with contextlib.suppress(fogfun.Reject):
                    room.add(1, case["text"])
                found = room.state and room.state["open"][0]["value"]["first_time"]
                self.assertEqual(found, case.get("unix_ms") or case.get("in_berlin_ms"))

    def test_local_times_count_at_their_moments_through_a_change_of_the_offset(self) -> None:
        devices = {"live": (5 * MINUTE, 0), "backlog": (5 * MINUTE, DAY), "rare": (HOUR, 0)}
        for (zone, change), (device, (pause, downtime)) in itertools.product(CHANGES, devices.items()):
            with self.subTest(device, change=change):
                times = range(unix(change) - 110 * MINUTE, unix(change) + 2 * HOUR, pause)
                room = Room(5 * MINUTE, start=times[0] + downtime, zone=zone)
                for time in times:
                    room.wait(max(time - room.now, 0))
                    room.add(1, f"{local_time(time, zone):%Y-%m-%dT%H:%M:%S}")
                room.wait(DAY)
                self.assertEqual([window.start.timestamp() for window in room.closed], list(times))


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

    def test_the_fullest_state_fits_and_no_sum_overflows(self) -> None:
        room = Room(300, step=1, weighted=True)
        for seconds in [0, 300 - 0.001, *[300] * 16]:
            room.add(-1.2345678901234567e306, NOON + seconds)
        self.assertEqual(len(room.state["open"]), 600)
        self.assertLess(len(json.dumps(room.state)), 230_000)

    def test_a_window_from_before_the_weights_has_its_plain_mean(self) -> None:
        room = Room()
        room.add(3)
        room.load(HOUR, weighted=True)
        room.wait(DAY)
        self.assertEqual(room.closed[0].weighted_mean, 3)

    def test_other_windows_store_only_the_keys_that_0b7a19d_knows(self) -> None:
        room = Room(weighted=True)
        room.add(1)
        room.load(HOUR)
        room.add(1)
        self.assertEqual(list(room.state), ["is_reduced", "clock", "closed_until", "lag", "open", "timer"])


class Mistakes(unittest.TestCase):
    def test_an_unusable_reading_is_rejected_with_its_reason(self):
        values = [float("nan"), float("inf"), 10**400, "21.5", None, True, {"celsius": 1}]
        cases = [(value, None, "not a finite number") for value in values]
        cases += [
            (1, time, "is unusable") for time in ["noon", "", f"{NOON} s", float("nan"), 1e308, True, []]
        ]
        cases += [(1, time, f"time {time} is before 2001") for time in [0, -5, 86_400, "2000-01-01T00:05:00"]]
        cases += [(1, NOON * 1000, "milliseconds"), (1, NOON * 10**9, "a day ahead")]
        cases += [(1, datetime(2027, 3, 2, 13), "time 2027-03-02 13:00:00 is more than a day ahead")]
        for value, time, reason in cases:
            with self.subTest(value=value, time=time), self.assertRaisesRegex(fogfun.Reject, reason):
                Room().add(value, time)

    def test_a_caught_refusal_leaves_no_trace_in_any_window(self):
        closed = []
        windows = fogfun.Windows(
            "w", 2 * HOUR, step=HOUR, on_close=lambda _, window: closed.append(window.count)
        )

        def add_twice(context, _):
            windows.add(context, 1e308)
            with self.assertRaisesRegex(fogfun.Reject, "infinite"):
                windows.add(context, 1e308)

        functions = StatefulFunctions()
        functions.register("a/f", add_twice, [windows])
        harness = Harness(functions, False)
        harness.send("a/f", "x", None)
        harness.advance(DAY)
        self.assertEqual(closed, [1, 1])

    def test_impossible_windows_are_refused_where_they_are_declared(self):
        for size, options, reason in [
            (0, {}, "whole seconds"),
            (0.5, {}, "whole seconds"),
            (7 * MINUTE, {}, "divide an hour"),
            (5 * HOUR, {}, "divide a day"),
            (HOUR, {"step": 2 * HOUR}, "multiple of `step`"),
            (HOUR, {"lateness": -1}, "between 0"),
            (DAY, {"step": MINUTE}, "at most 300 steps"),
            (HOUR, {"initial": 0}, "needs `reduce`"),
            (HOUR, {"reduce": max, "weighted": True}, "does not work with `reduce`"),
            ("1h", {}, "`size` is '1h'.*timedelta"),
            (HOUR, {"lateness": None}, "`lateness` is None"),
            (HOUR, {"on_close": None}, "`on_close` must be a function"),
            (HOUR, {"on_close": lambda window: window}, "takes `.context, window.`"),
            (HOUR, {"reduce": len}, "takes `.result, value.`"),
            (HOUR, {"reduce": max, "initial": set()}, "`initial` must be JSON"),
            (HOUR, {"reduce": max, "initial": {1: 2}}, "`initial` must be JSON"),
        ]:
            with self.subTest(reason), self.assertRaisesRegex(ValueError, reason):
                Room(size, **options)

    def test_windows_that_are_not_in_the_specs_say_so(self):
        room = Room()
        room.add(1)
        windows = fogfun.Windows("hours", HOUR, on_close=print)
        functions = StatefulFunctions()
        functions.register("a/room", lambda context, _: windows.add(context, 1), [])
        room.harness.reload(functions)
        with self.assertRaisesRegex(TypeError, "add the windows `hours` to the `specs`"):
            room.add(1)
        with self.assertRaisesRegex(fogfun.Reject, "no longer in the `specs`"):
            room.wait(HOUR)

    def test_the_fullest_state_fits(self):
        room = Room(300, step=1)
        for seconds in [0, 300]:
            room.add(-1.2345678901234567e-300, NOON + seconds)
        self.assertEqual(len(room.state["open"]), 600)
        self.assertLess(len(json.dumps(room.state)), 190_000)
        with self.assertRaisesRegex(fogfun.Reject, "more than 300 steps ahead"):
            room.add(1, NOON + 301)
        room.stay_down(HOUR)
        room.add(1)
        self.assertEqual(len(room.closed), 600)


class Changes(unittest.TestCase):
    def test_an_open_window_keeps_its_size_and_gets_its_remaining_readings(self):
        room = Room()
        room.add(1)
        room.wait(40 * MINUTE)
        room.load(15 * MINUTE)
        room.add(1)
        room.wait(DAY)
        self.assertEqual(room.counts, [(30, 1), (0, 2)])

    def test_a_longer_lateness_opens_no_closed_window(self):
        room = Room()
        room.add(1)
        room.wait(HOUR)
        room.load(HOUR, lateness=DAY)
        room.add(1)
        with self.assertRaises(fogfun.Late):
            room.add(1, NOON)

    def test_a_new_reduce_does_not_get_the_numbers_of_an_open_window(self):
        room = Room()
        room.add(1)
        room.load(HOUR, reduce=max, initial=0)
        with self.assertRaisesRegex(TypeError, "opened without `reduce`"):
            room.add(1)


class Reducing(unittest.TestCase):
    def test_each_window_begins_with_its_own_copy_of_the_initial_value(self):
        def tally(counts, door):
            counts[door] = counts.get(door, 0) + 1
            return counts

        room = Room(2 * HOUR, step=HOUR, reduce=tally, initial={})
        room.add("front")
        room.wait(HOUR)
        room.add("back")
        room.wait(DAY)
        expected = [{"front": 1}, {"front": 1, "back": 1}, {"back": 1}]
        self.assertEqual([window.value for window in room.closed], expected)

    def test_a_value_that_json_would_change_is_an_error(self):
        for value, reason in [({1: 2}, "only strings as keys"), ({1}, "sorted")]:
            with self.assertRaisesRegex(TypeError, reason):
                Room(reduce=lambda _, reading: reading).add(value)


class Calendar(unittest.TestCase):
    def test_hours_and_days_follow_the_local_clock(self):
        for zone, time, size, start, hours in [
            (BERLIN, "2027-03-28T12:00", DAY, "2027-03-28T00:00+01:00", 23),
            (BERLIN, "2027-10-31T12:00", DAY, "2027-10-31T00:00+02:00", 25),
            (BERLIN, "2027-10-31T00:30", HOUR, "2027-10-31T02:00+02:00", 1),
            (BERLIN, "2027-10-31T01:30", HOUR, "2027-10-31T02:00+01:00", 1),
            (BERLIN, "2027-03-28T12:00", 7 * DAY, "2027-03-22T00:00+01:00", 167),
            (KATHMANDU, "2027-03-01T12:00", HOUR, "2027-03-01T17:00+05:45", 1),
            (LORD_HOWE, "2027-10-02T15:45", HOUR, "2027-10-03T01:00+10:30", 1.5),
            (HAVANA, "2027-03-14T12:00", DAY, "2027-03-14T01:00-04:00", 23),
            (HAVANA, "2027-11-07T05:30", DAY, "2027-11-07T00:00-04:00", 25),
        ]:
            with self.subTest(zone=zone.name, time=time):
                [(begin, end)] = windows_at(unix(time) * 1000, size * 1000, size * 1000, zone)
                self.assertEqual(local_time(begin / 1000, zone).isoformat(timespec="minutes"), start)
                self.assertEqual(end - begin, hours * HOUR * 1000)

    def test_an_offset_moves_the_boundaries_on_the_local_clock(self):
        for time, size, offset, start, hours in [
            ("2027-03-01T04:59", 8 * HOUR, 6 * HOUR, "2027-02-28T22:00+01:00", 8),
            ("2027-03-01T05:00", 8 * HOUR, 22 * HOUR, "2027-03-01T06:00+01:00", 8),
            ("2027-03-28T02:00", 8 * HOUR, 6 * HOUR, "2027-03-27T22:00+01:00", 7),
            ("2027-10-31T04:00", DAY, 6 * HOUR, "2027-10-30T06:00+02:00", 25),
            ("2027-10-31T01:00", HOUR, HOUR / 2, "2027-10-31T02:30+02:00", 1),
            ("2027-03-03T12:00", 7 * DAY, 6 * DAY, "2027-02-28T00:00+01:00", 168),
        ]:
            with self.subTest(time=time):
                room = Room(size, start=unix(time), zone=BERLIN, offset=offset)
                room.add(1)
                room.wait(size + HOUR)
                [window] = room.closed
                self.assertEqual(window.start.isoformat(timespec="minutes"), start)
                self.assertEqual((window.end - window.start).total_seconds(), hours * HOUR)

    def test_an_offset_is_whole_seconds_after_midnight(self):
        for offset in (-HOUR, 0.5, "06:00"):
            with self.subTest(offset=offset), self.assertRaisesRegex(ValueError, "`offset`"):
                Room(DAY, offset=offset)

    def test_end_minus_start_is_the_time_that_has_passed(self):
        for size, time, hours in [(HOUR, "2027-10-31T00:30", 1), (DAY, "2027-10-31T12:00", 25)]:
            room = Room(size, start=unix(time), zone=BERLIN)
            room.add(1)
            room.wait(DAY)
            [window] = room.closed
            self.assertEqual(window.end - window.start, timedelta(hours=hours))
            self.assertEqual(window.start.tzname(), "CEST")


def plain_boundaries(first, last, step, zone):
    """Watches the local clock in steps of five minutes."""
    boundaries = []
    reached = None
    for time in range(first - first % 300, last, 300):
        shown = local_time(time, zone).replace(tzinfo=None) - datetime(2024, 1, 1)
        number, rest = divmod(shown, timedelta(seconds=step))
        is_new = reached is not None and number > reached
        if (not rest) if step <= HOUR else is_new:
            boundaries.append(time)
        reached = number if reached is None else max(reached, number)
    return boundaries


def plain_windows(readings, size, step, zone):
    """Computes the windows of readings, each a time, a value and the end of what had closed before it."""
    readings = sorted(readings, key=lambda reading: reading[0])
    boundaries = plain_boundaries(readings[0][0] - 3 * size, readings[-1][0] + 3 * size, step, zone)
    windows = []
    for start, end in zip(boundaries, boundaries[size // step :]):
        if values := [value for time, value, closed in readings if start <= time < end and closed < end]:
            numbers = (len(values), sum(values), min(values), max(values), sum(values) / len(values))
            windows.append((start, end, *numbers, values[0], values[-1]))
    return windows


class Properties(unittest.TestCase):
    def draw(self, seed):
        self.random = random.Random(seed)
        self.zone, change = self.random.choice(CHANGES)
        self.step = self.random.choice([5 * MINUTE, 20 * MINUTE, HOUR, HOUR, 2 * HOUR, 6 * HOUR, DAY])
        self.size = self.step * self.random.choice([1, 1, 2, 5])
        self.lateness = self.random.choice([0, MINUTE, self.step, 3 * self.step])
        start = unix(change) - self.random.randrange(6 * self.step)
        return Room(self.size, step=self.step, lateness=self.lateness, start=start, zone=self.zone)

    def check(self, room, readings):
        room.wait(30 * DAY)
        found = [
            (it.start.timestamp(), it.end.timestamp(), *list(vars(it).values())[2:]) for it in room.closed
        ]
        self.assertEqual(found, plain_windows(readings, self.size, self.step, self.zone))
        self.assertEqual(room.state["open"], [])

    def pause(self):
        return self.random.choice([0, 1, self.random.randrange(self.step // 2), self.step // 5])

    def test_readings_within_the_lateness_all_count_through_downtimes_and_with_a_wrong_clock(self):
        for seed in range(quick_or_thorough(15, 100)):
            with self.subTest(seed=seed):
                room = self.draw(seed)
                error = self.random.choice([0, 0, -3 * HOUR, 2 * HOUR])
                readings = []
                backlog = []
                for _ in range(50):
                    is_down = self.random.random() < (0.9 if backlog else 0.05)
                    if is_down or backlog:
                        room.stay_down(self.pause())
                    else:
                        room.wait(self.pause())
                    time = int(room.now) + error - self.random.randint(0, self.lateness)
                    backlog.append((time, self.random.randint(-50, 50), 0))
                    while backlog and not is_down:
                        readings.append(backlog.pop(0))
                        room.add(readings[-1][1], readings[-1][0])
                self.check(room, readings)

    def test_each_reading_counts_once_or_is_handed_back_whatever_its_time(self):
        refusals = set()
        for seed in range(quick_or_thorough(15, 100)):
            with self.subTest(seed=seed):
                room = self.draw(seed)
                readings = []
                for _ in range(50):
                    self.random.choice([room.wait, room.wait, room.stay_down])(3 * self.pause())
                    error = self.random.choice([0, self.step, 5 * self.step, 2 * DAY])
                    time = int(room.now) + self.random.randint(-error, error)
                    value = self.random.randint(-50, 50)
                    closed = room.closed_until
                    try:
                        room.add(value, time)
                        readings.append((time, value, closed))
                    except fogfun.Reject as refusal:
                        refusals.add(type(refusal))
                        self.assertFalse(room.now - self.lateness <= time <= room.now + DAY)
                self.check(room, readings)
        self.assertEqual(refusals, {fogfun.Late, fogfun.Reject})


if __name__ == "__main__":
    unittest.main()
