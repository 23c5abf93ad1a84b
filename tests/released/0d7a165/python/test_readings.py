"""Records of meters and gateways: rare spellings. Also durations."""

from __future__ import annotations

import unittest
import warnings
from datetime import datetime, timedelta, timezone
from typing import Any

from fogfun.testing import Harness

from loading import load

GATEWAY = """from dataclasses import dataclass
from datetime import *
from typing import *
from fogfun import *
app = App("home")
@dataclass
class Tag:
    value: float
class Gateway(Function, app=app):
    out = Output("out/{id}", str)
    @on("in/{id}")
    def take(self, *, it: TYPE):
        self.out(repr(it))
"""
DURATIONS = """from datetime import timedelta
from fogfun import *
HOUR = timedelta(hours=1)
app = App("home", latitude=52, longitude=13, retry={"backoff": timedelta(seconds=1), "backoffMax": HOUR})
class Meter(Function, app=app):
    seen: bool = Field(False, expires=HOUR)
    bank = Output("http://bank/", str, answer=str, give_up_after=HOUR, timeout=timedelta(seconds=9))
    @on_schedule(at="sunset", offset=HOUR)
    def dusk(self): ...
    @on_schedule(every=HOUR)
    def tick(self): ...
    @on_window(2 * HOUR, step=HOUR, offset=HOUR, lateness=HOUR, silence=HOUR)
    def hours(self, hour: Window): ...
    @on("in/{id}")
    def take(self):
        self.seen = True
        self.hours.add(1, self.now)
        self.after(HOUR).tick()
        self.ask(self.bank, "one", timeout=HOUR).then(self.answered)
        self.ask_all([self.bank], "all", timeout=HOUR).then(self.all_answered)
    def answered(self, answer: str | Failed): ...
    def all_answered(self, answers: list[str | Failed]): ...
"""
NOON = datetime(2026, 6, 1, 12, tzinfo=timezone.utc)


def read(annotation: str, value: Any) -> str | None:
    """Returns what the method gets, or `None` if it skips the record."""
    published = (
        Harness(load(GATEWAY, ("TYPE", annotation)), start=NOON).publish("in/x", {"it": value}).published
    )
    return str(published[0].value) if published else None


class Spellings(unittest.TestCase):
    def test_rare_spellings_are_read_as_meant(self) -> None:
        for annotation, value, expected in [
            ("bool", 1.0, "True"),
            ("bool", "0.0", "False"),
            ("Optional[float]", "NaN", "None"),
            ("float = 7", "-Infinity", "7"),
            ("float", "NaN", None),
            ("List[Optional[float]]", [1, "NaN"], "[1.0, None]"),
            ("Union[bool, date]", 1.0, "True"),
        ]:
            self.assertEqual(read(annotation, value), expected, annotation)
        for finer in (1780000000123456, 1780000000123456789, "1780000000123456789"):
            self.assertEqual(read("datetime", finer), read("datetime", "2026-05-28T20:26:40.123456Z"))

    def test_what_was_accepted_keeps_its_meaning(self) -> None:
        for annotation, value, expected in [
            ("Union[bool, str]", 1.0, "'1.0'"),
            ("Union[List[bool], List[str]]", [1.0], "['1.0']"),
            ("Union[datetime, str]", 1780000000123456789, "'1780000000123456789'"),
            ("Union[float, str, None]", "NaN", "'NaN'"),
        ]:
            self.assertEqual(read(annotation, value), expected, annotation)


class Durations(unittest.TestCase):
    def test_every_duration_takes_a_timedelta(self) -> None:
        app = load(DURATIONS)
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            harness = Harness(app)
        self.assertEqual(len(harness.publish("in/x", "").asked), 2)
        with harness.downtime(timedelta(hours=1)):
            pass
        harness.advance(timedelta(days=1))
