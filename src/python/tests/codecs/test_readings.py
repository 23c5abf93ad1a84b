"""Records of meters and gateways: batches and rare spellings. Also durations and logging."""

from __future__ import annotations

import inspect
import unittest
import warnings
from datetime import datetime, timedelta, timezone
from typing import Any

import fogfun
from fogfun import Late, Reject
from fogfun._application.wiring import wiring
from fogfun._checks.review import lacking_units
from fogfun.testing import Harness

from tests.support import load, run_in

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
        with self.assertRaises(Reject):
            read("bool", 2.0)


class Batches(unittest.TestCase):
    def test_a_list_that_fits_in_part_is_a_dead_letter(self) -> None:
        for annotation, value, place in [
            ("List[Tag]", [{"value": None}, {"value": 1}], r"it\[0\].value"),
            ("List[Tag]", [{"value": 1}, {}], r"it\[1\].value"),
            ("List[float]", [1, None], r"it\[1\]"),
        ]:
            with self.assertRaisesRegex(Reject, f"`{place}` must be a number.*add `\\| None`"):
                read(annotation, value)
        self.assertIsNone(read("List[Tag]", [{"name": "a"}, {"name": "b"}]))

    def test_a_late_reading_names_the_silence_only_after_the_timer(self) -> None:
        for silence, remedy in [(None, "Set `silence`"), (7 * 3600, None)]:
            window = f"@on_window(3600, silence={silence})\n    def hours(self, hour: Window): ...\n    @on("
            edits = ("TYPE", "datetime"), ("self.out(repr(it))", "self.hours.add(1, it)"), ("@on(", window)
            harness = Harness(load(GATEWAY, *edits), start=NOON)
            harness.publish("in/x", {"it": NOON})
            harness.advance(6 * 3600)
            if remedy:
                self.assertRaisesRegex(Late, remedy, harness.publish, "in/x", {"it": NOON})
                continue
            for time in (NOON, NOON + timedelta(hours=1)):
                harness.publish("in/x", {"it": time})
            self.assertRaisesRegex(Late, "If uploads overlap", harness.publish, "in/x", {"it": NOON})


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
        for written in ('giveUpAfter: "3600 s"', 'backoffMax: "3600 s"'):
            self.assertIn(written, wiring(app, "app.py"))
        for function in (fogfun.Field, fogfun.Output, fogfun.on_schedule, fogfun.on_window):
            for name, parameter in inspect.signature(function).parameters.items():
                if "timedelta" in str(parameter.annotation) and name != "size":
                    self.assertRegex(DURATIONS, f"{name}=(HOUR|timedelta)")

    def test_a_bare_number_keeps_its_meaning_and_is_warned_of(self) -> None:
        for old, new in [("give_up_after=HOUR", "give_up_after=3600"), ('Max": HOUR', 'Max": 3600')]:
            with self.assertWarnsRegex(
                UserWarning, "is 3600 without a unit, which means milliseconds, so 3.6 s"
            ):
                Harness(load(DURATIONS, (old, new)))

    def test_the_warning_suggests_no_age_under_the_minimum(self) -> None:
        for number, texts in [(5, '"5 s"'), (1000, '"1000 s" or "1000 ms"')]:
            [warning] = lacking_units(load(DURATIONS, ("give_up_after=HOUR", f"give_up_after={number}")))
            self.assertRegex(warning, f"a string such as {texts}$")


class Logging(unittest.TestCase):
    def test_info_is_shown_unless_the_application_sets_up_logging(self) -> None:
        for own, expected in [
            ("", "INFO:root:served\n"),
            ("logging.info('loaded')", "INFO:root:loaded\nINFO:root:served\n"),
            ("logging.basicConfig(level=logging.WARNING)", ""),
            ("logging.basicConfig(format='%(message)s')", ""),
        ]:
            app = f"import logging\n{own}\ndef call(): logging.info('served'), logging.debug('hidden')"
            code = (
                "import logging, sys; from fogfun._serving import logs; logs.before_loading(); import app;"
                "logs.before_serving(); app.call(); logging.getLogger('library').info('hidden')"
            )
            self.assertEqual(run_in({"app.py": app}, code), expected, own)

    def test_a_method_can_set_up_logging_to_a_file(self) -> None:
        for level, expected in [("", "warned\n"), ("level=logging.INFO", "served\nlibrary\nwarned\n")]:
            app = (
                "import logging\nfrom logging import basicConfig\ndef call():\n"
                f"    basicConfig(filename='own.log', format='%(message)s', {level})\n"
                "    logging.basicConfig(filename='later.log')\n"
                "    logging.info('served'), logging.getLogger('any').info('library')\n"
                "    logging.warning('warned')"
            )
            code = (
                "import sys; from fogfun._serving import logs; logs.before_loading(); import app;"
                "logs.before_serving(); app.call(); sys.stderr.write('file: ' + open('own.log').read())"
            )
            self.assertEqual(run_in({"app.py": app}, code), f"file: {expected}", level)
