"""A class with windows has the same results after a wait as on time.

src/worker/tests/windows/objects.rs has the same tests for an object in Rust.
"""

from __future__ import annotations

import base64
import json
import os
import random
import re
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import suppress
from datetime import datetime, timezone
from http.client import HTTPConnection
from pathlib import Path

from fogfun import Reject
from fogfun._serving.command import find_command
from fogfun.testing import Harness

from ..support import SOURCES, load, quick_or_thorough

START = datetime(2026, 1, 1, tzinfo=timezone.utc)
HOUR = 3600
HEADERS = {"content-type": "application/json", "prefer": "wait=30"}
CHARGER = """from __future__ import annotations
from fogfun import *
app = App("home", zone="UTC", port=8090)
START = 1767225600

class Charger(Function, app=app):
    kwh: float = 0
    at_hour: str = ""

    @on_request
    def run(self, *, steps: str):
        for step in steps.split(", "):
            verb, _, text = step.partition(" ")
            if verb == "at-hour":
                self.at_hour = text
                continue
            minutes = int(text or 0)
            if verb == "count": self.hours.add(1)
            if verb == "days": self.days.add(1, START + 60 * minutes)
            if verb == "again": Charger.of(self.id).run(steps=f"hours {minutes}")
            if verb == "remind": self.after(60 * minutes).run(steps="bill")
            if verb == "untimed": self.slides.add(1)
            if verb == "hours": self.hours.add(1 + minutes % 7, START + 60 * minutes)
            if verb == "slides": self.slides.add(1, START + 60 * minutes)
            if verb == "bill": Desk.of(self.id).note(f"bill {self.kwh:g}")
            if verb == "forget": self.forget()
            if verb == "expire": self.after(60 * minutes).forget()
            if verb == "expire-with-key": self.after(60 * minutes, key="k").forget()
            if verb == "expire-by-desk": Desk.of(self.id).expire(minutes)
            if verb == "stay": self.cancel(self.forget, key="k")
            if verb == "ask": self.ask(Article.of("tea").target, 15, timeout=60).then(self.priced)
            if verb == "tell": Charger.of(self.id).run(steps="bill")
            if verb == "forward": Charger.of("total").run(steps=f"hours {minutes}")
            if verb == "reject": raise Reject(f"rejected at {self.kwh}")

    def priced(self, price: int | Failed):
        Desk.of(self.id).note(f"cost {self.kwh * price:g}")

    @on_window(86400)
    def days(self, day: Window):
        Desk.of(self.id).note(f"day {day.count}")

    @on_window(3600)
    def hours(self, hour: Window):
        if hour.sum > 6:
            raise Reject("too much")
        self.kwh += hour.sum
        Desk.of(self.id).note(f"hour {self.kwh:g}")
        self.after(36000, key=str(self.kwh)).run(steps="bill")
        if step := self.at_hour:
            self.at_hour = ""
            self.run(steps=step)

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
    def weigh(self, *, packs: list[tuple[str, str, int]]):
        for scale, verb, grams in packs:
            Scale.of(f"{self.id}-{scale}").weighed(verb, grams)

    @on_request
    def read(self) -> list[str]:
        return self.results

class Article(Function, app=app):
    def target(self, grams: int) -> int:
        if grams % 7 == 0:
            raise Reject("unknown")
        return 2 * grams

class Scale(Function, app=app):
    def weighed(self, verb: str, grams: int):
        if verb == "ask": self.ask(Article.of("tea").target, grams, timeout=600).then(self.judge, grams)
        if verb == "forward": Scale.of(f"{self.id}2").weighed("ask", grams)

    def judge(self, target: int | Failed, grams: int):
        desk, _, scale = self.id.partition("-")
        Desk.of(desk).note(f"{scale} {grams} {target}")
"""
STILL_CLOCK = """
import fogfun._windows
fogfun._windows._now = lambda _: 1000 * START
"""


def draw_records(seed):
    draw = random.Random(seed)
    minute = -10_000
    records = []
    for _ in range(30):
        steps = []
        for verb in draw.choices(["forget", "reject", "bill", "slides", "hours"], [1, 1, 3, 4, 7], k=3):
            minute += draw.randrange(-10, 45)
            steps.append(f"{verb} {minute}")
        records.append(", ".join(steps[: draw.randint(1, 3)]))
    return records


def run(harness, steps):
    return harness.request("/home/charger/x/run", {"steps": steps})


def results(harness):
    return harness.state("home/desk", "x", "results")


def timeless(letter):
    """Returns the value of a dead letter without the name of an ended object, which begins with a time."""
    content = base64.b64decode(letter["value"]["bytes"])
    return letter["value"]["typename"], re.sub(rb'"name": ?"[0-9a-f]+-[0-9a-f]+"', b"", content)


class ChargerNode(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        (self.folder / "app.py").write_text(CHARGER.replace("8090", str(self.port)) + STILL_CLOCK)
        (self.folder / "module.yaml").write_text("kind: fogfun.python.v1/app\nspec: {file: app.py}\n")
        self.start()

    def start(self):
        path = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
        environment = {**os.environ, "PATH": path, "PYTHONPATH": str(SOURCES)}
        words = [find_command(), "run", "--page", "off", "--data", "data"]
        with (self.folder / "log").open("w") as log:
            node = subprocess.Popen(words, cwd=self.folder, env=environment, stdout=log, stderr=log)
        self.node = node
        self.addCleanup(node.wait)
        self.addCleanup(node.terminate)

        deadline = time.monotonic() + 120
        while node.poll() is None and time.monotonic() < deadline:
            with suppress(OSError, AssertionError):
                self.post("desk/x/read")
                return
            time.sleep(0.1)
        self.fail((self.folder / "log").read_text())

    def post(self, path, **body):
        connection = HTTPConnection("127.0.0.1", self.port, timeout=120)
        try:
            connection.request("POST", f"/home/{path}", json.dumps(body), HEADERS)
            response = connection.getresponse()
            self.assertIn(response.status, (200, 204))
            return json.loads(response.read() or "null")
        finally:
            connection.close()

    def command(self, *words):
        words = [find_command(), *words, "--json", "--data", "data"]
        return json.loads(subprocess.check_output(words, cwd=self.folder))

    def states(self, id):
        entries = self.command("state", "list", "--max", "1000")["entries"]
        return {state["name"]: state["value"] for state in entries if state["id"] == id}

    def await_endings(self, id):
        """An ended object takes a call for each of its steps, and no request waits for those."""
        deadline = time.monotonic() + 120
        while "_ended" in self.states(id):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def outcome(self, id, backlogs):
        for records in backlogs:
            self.post(f"desk/{id}/feed", records=records)
            # The first request waits for the records, and the second for their windows in any order.
            self.post(f"charger/{id}/run", steps="")
            self.post(f"charger/{id}/run", steps="")
            self.await_endings(id)

        states = self.states(id)
        timers = self.command("timers", "--id", id, "--max", "100")["timers"]
        letters = self.command("dlq", "list", "--id", id)["letters"]
        return {
            "results": self.post(f"desk/{id}/read"),
            "states": states,
            "timers": {timer["token"]: timer["value"] for timer in timers},
            "dead letters": [(letter["reason"].replace(id, ""), timeless(letter)) for letter in letters],
        }


class BacklogTest(ChargerNode):
    def test_a_backlog_has_the_outcome_of_single_records_on_a_node_and_in_the_harness(self):
        for seed in range(quick_or_thorough(4, 40)):
            records = draw_records(seed)
            live = self.outcome(f"live{seed}", [[record] for record in records])
            self.assertEqual(self.outcome(f"late{seed}", [records]), live, f"seed {seed}")

            harness = Harness(load(CHARGER), start=START)
            with suppress(Reject), harness.downtime(0):
                for record in records:
                    with suppress(Reject):
                        run(harness, record)
            for _ in records:
                with suppress(Reject):
                    harness.deliver()
            self.assertEqual(results(harness), live["results"], f"seed {seed}")

    def judged(self, id, backlogs):
        """Returns the results scale by scale, because different senders have no mutual order."""
        count = 0
        for packs in backlogs:
            self.post(f"desk/{id}/weigh", packs=packs)
            count += len(packs)
            deadline = time.monotonic() + 120
            while len(found := self.post(f"desk/{id}/read")) < count:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)
        return sorted(found, key=lambda result: result.split()[0])

    def test_objects_that_forward_and_ask_have_the_same_results_in_a_backlog_as_live(self):
        for seed in range(quick_or_thorough(1, 10)):
            draw = random.Random(seed)
            packs = [(draw.choice("aaab"), draw.choice(["ask", "ask", "forward"]), it) for it in range(250)]
            live = self.judged(f"live{seed}", [[pack] for pack in packs])
            self.assertEqual(self.judged(f"late{seed}", [packs]), live, f"seed {seed}")


class DowntimeTest(unittest.TestCase):
    def after_downtime(self, steps, *edits):
        harness = Harness(load(CHARGER, *edits), start=START)
        run(harness, steps)
        with harness.downtime(5 * HOUR):
            pass
        return harness

    def assert_removed(self, harness):
        self.assertEqual([harness.state("home/charger", "x", it) for it in ("hours", "slides")], [None, None])

    def test_overdue_has_the_effects_of_the_windows(self):
        harness = Harness(load(CHARGER), start=START)
        with harness.downtime(5 * HOUR) as overdue:
            run(harness, "hours 0, hours 60")
            billing = run(harness, "bill")
        self.assertEqual(billing.messages[0][2]["args"], ["bill 1"])
        self.assertEqual([call["args"] for _, _, call in overdue.messages], [["hour 1"]])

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

    def test_a_timed_removal_waits_for_overdue_windows_with_times(self):
        for verb in ("expire", "expire-with-key"):
            harness = self.after_downtime(f"slides 0, {verb} 180")
            harness.advance(60)
            run(harness, "slides 0")
            harness.advance(63 * 60)
            self.assertEqual(results(harness), ["slide 2", "slide 2"])
            self.assert_removed(harness)

    def test_a_removal_that_waits_can_be_cancelled(self):
        harness = self.after_downtime("hours 0, expire-with-key 180")
        run(harness, "stay")
        harness.advance(180)
        run(harness, "bill")
        self.assertEqual(results(harness), ["hour 1", "bill 1"])

    def test_a_removal_by_another_object_closes_the_overdue_windows(self):
        harness = self.after_downtime("hours 0, slides 0, expire-by-desk 180")
        self.assertEqual(results(harness), ["hour 1", "slide 1"])
        self.assert_removed(harness)

    def test_a_removal_by_another_object_leaves_the_next_session_alone(self):
        harness = self.after_downtime("hours 0, expire-by-desk 180")
        run(harness, "hours 1, hours 60")
        harness.advance(180)
        run(harness, "bill")
        self.assertEqual(results(harness), ["hour 1", "hour 2", "bill 2"])

    def test_what_an_overdue_window_starts_has_its_live_outcome(self):
        for removal, step, expected in [
            ("expire", "ask", "hour 1, cost 30, bill 0"),
            ("expire", "tell", "hour 1, bill 1, bill 0"),
            ("expire", "expire 1440", "hour 1, bill 1"),
            ("expire-with-key", "stay", "hour 1, bill 1"),
            ("expire-by-desk", "ask", "hour 1, cost 30, bill 0"),
            ("expire-by-desk", "expire 1440", "hour 1, bill 0"),
        ]:
            edit = ("self.kwh += hour.sum", f"self.kwh += hour.sum; self.run(steps={step!r})")
            for downtime in (0, 5 * HOUR):
                harness = Harness(load(CHARGER, edit), start=START)
                run(harness, f"hours 0, {removal} 180")
                with harness.downtime(downtime):
                    pass
                harness.advance(4 * HOUR)
                run(harness, "bill")
                self.assertEqual(", ".join(results(harness)), expected, (removal, step, downtime))

    def test_a_timed_removal_follows_a_window_that_fails(self):
        harness = self.after_downtime("hours 6")
        run(harness, "expire 1")
        with self.assertRaisesRegex(Reject, "too much"):
            harness.advance(180)
        harness.advance(1)
        self.assert_removed(harness)

    def test_a_removal_by_another_object_follows_a_window_that_fails(self):
        harness = self.after_downtime("hours 6")
        run(harness, "expire-by-desk 1")
        with self.assertRaisesRegex(Reject, "too much"):
            harness.advance(60)
        harness.deliver()
        self.assert_removed(harness)

    def test_a_timed_removal_lets_one_window_add_to_another(self):
        edit = ("self.kwh += hour.sum", "self.slides.add(1, hour.start)")
        for verb, slides in [("expire", 2), ("expire-by-desk", 1)]:
            harness = self.after_downtime(f"hours 0, slides 0, {verb} 180", edit)
            harness.advance(2 * HOUR)
            self.assertEqual(results(harness), ["hour 0", *["slide 2"] * slides])

    def test_a_timed_removal_follows_a_window_that_the_method_of_another_closes(self):
        closes = ("self.kwh += hour.sum", "self.kwh = 5; self.slides.add(1, START + 5 * 3600)")
        reads = ("slide {slide.count}", "slide {self.kwh:g}")
        for verb in ("expire", "expire-by-desk"):
            harness = self.after_downtime(f"hours 0, slides 0, {verb} 180", closes, reads)
            harness.advance(180)
            self.assertEqual(results(harness), ["hour 5", *["slide 5"] * 3])

    def test_a_short_call_lists_each_change_of_a_timer(self):
        effects = run(Harness(load(CHARGER), start=START), "expire 1, stay, expire 2, stay")
        self.assertEqual((len(effects.delayed), len(effects.cancelled)), (2, 2))

    def test_the_error_about_a_large_reply_names_a_remedy(self):
        with self.assertRaisesRegex(ValueError, "the reply is .* Split the work"):
            run(Harness(load(CHARGER), start=START), ", ".join(["bill"] * 9000))

    def test_the_error_about_an_upload_says_how_many_windows_it_may_close(self):
        steps = ", ".join(f"slides {-60 * age}" for age in range(2201, 0, -1))
        reason = r"closed 2200 windows, and only about 18\d\d fit.* Split the upload"
        with self.assertRaisesRegex(ValueError, reason):
            run(Harness(load(CHARGER), start=START), steps)

    def test_a_loop_sets_and_cancels_each_timer_once(self):
        for last_step, is_removed in [("", True), ("stay", False)]:
            harness = Harness(load(CHARGER), start=START)
            steps = [f"slides {minute}, stay, expire-with-key 1" for minute in range(-4320, 0)]
            effects = run(harness, ", ".join([*steps, last_step]))
            self.assertEqual((len(effects.delayed), len(effects.cancelled)), (2, 1))
            harness.advance(60)
            self.assertEqual(harness.state("home/charger", "x", "slides") is None, is_removed)

    def test_by_sender_shows_that_forwarded_readings_are_late_and_the_error_names_the_recipe(self):
        def forward(**order):
            harness = Harness(load(CHARGER), start=START)
            with harness.downtime(5 * HOUR, **order):
                for id, minute in [("a", 0), ("b", 0), ("a", 60), ("b", 60)]:
                    harness.call("home/charger", id, "run", steps=f"forward {minute}")

        forward()
        with self.assertRaisesRegex(Reject, "has forwarded it.*A total over several devices"):
            forward(by_sender=True)

    def test_neither_an_earlier_nor_a_direct_removal_waits(self):
        self.assert_removed(self.after_downtime("hours 0, expire 30"))

        harness = self.after_downtime("hours 0")
        run(harness, "forget")
        self.assert_removed(harness)
