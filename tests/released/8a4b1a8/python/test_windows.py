"""Windows and timed removals after a downtime."""

import unittest
from datetime import datetime, timezone

from fogfun import Reject
from fogfun.testing import Harness

from loading import load

START = datetime(2026, 1, 1, tzinfo=timezone.utc)
HOUR = 3600
CHARGER = """from __future__ import annotations
from fogfun import *
app = App("home", zone="UTC", port=8090)
START = 1767225600

class Charger(Function, app=app):
    kwh: float = 0

    @on_request
    def run(self, *, steps: str):
        for step in steps.split(", "):
            verb, _, text = step.partition(" ")
            minutes = int(text or 0)
            if verb == "untimed": self.slides.add(1)
            if verb == "hours": self.hours.add(1 + minutes % 7, START + 60 * minutes)
            if verb == "slides": self.slides.add(1, START + 60 * minutes)
            if verb == "bill": Desk.of(self.id).note(f"bill {self.kwh:g}")
            if verb == "forget": self.forget()
            if verb == "expire": self.after(60 * minutes).forget()
            if verb == "expire-with-key": self.after(60 * minutes, key="k").forget()
            if verb == "expire-by-desk": Desk.of(self.id).expire(minutes)
            if verb == "stay": self.cancel(self.forget, key="k")
            if verb == "reject": raise Reject(f"rejected at {self.kwh}")

    @on_window(3600)
    def hours(self, hour: Window):
        if hour.sum > 6:
            raise Reject("too much")
        self.kwh += hour.sum
        Desk.of(self.id).note(f"hour {self.kwh:g}")
        self.after(36000, key=str(self.kwh)).run(steps="bill")

    @on_window(7200, step=3600)
    def slides(self, slide: Window):
        Desk.of(self.id).note(f"slide {slide.count}")

class Desk(Function, app=app):
    results: list[str] = []

    def note(self, result: str):
        self.results.append(result)

    def expire(self, minutes: int):
        Charger.of(self.id).after(60 * minutes).forget()

    @on_request
    def feed(self, *, records: list[str]):
        for record in records:
            Charger.of(self.id).run(steps=record)

    @on_request
    def read(self) -> list[str]:
        return self.results
"""


def run(harness, steps):
    return harness.request("/home/charger/x/run", {"steps": steps})


def results(harness):
    return harness.state("home/desk", "x", "results")


class DowntimeTest(unittest.TestCase):
    def after_downtime(self, steps):
        harness = Harness(load(CHARGER), start=START)
        run(harness, steps)
        with harness.downtime(5 * HOUR):
            pass
        return harness

    def assert_removed(self, harness):
        self.assertEqual([harness.state("home/charger", "x", it) for it in ("hours", "slides")], [None, None])

    def test_the_error_of_a_window_is_raised_when_the_block_ends(self):
        harness = Harness(load(CHARGER), start=START)
        with self.assertRaisesRegex(Reject, "too much"), harness.downtime(5 * HOUR):
            run(harness, "hours 6, hours 60")
            run(harness, "bill")
        harness.deliver()
        self.assertEqual(results(harness), ["bill 0"])

    def test_overdue_windows_without_times_close_at_once(self):
        harness = self.after_downtime("untimed, expire 180")
        self.assertEqual(results(harness), ["slide 1", "slide 1"])
        self.assert_removed(harness)

    def test_a_removal_that_waits_can_be_cancelled(self):
        harness = self.after_downtime("hours 0, expire-with-key 180")
        run(harness, "stay")
        harness.advance(180)
        run(harness, "bill")
        self.assertEqual(results(harness), ["hour 1", "bill 1"])

    def test_neither_an_earlier_nor_a_direct_removal_waits(self):
        self.assert_removed(self.after_downtime("hours 0, expire 30"))

        harness = self.after_downtime("hours 0")
        run(harness, "forget")
        self.assert_removed(harness)
