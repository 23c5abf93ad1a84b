"""The times that an operator gives for a field."""

from __future__ import annotations

import json
import unittest
from typing import Any

from fogfun._calls.headers import encode_headers
from fogfun._values.typed import LazyMessage, Value
from fogfun.testing import Harness

from tests.support import load

CARD = """from __future__ import annotations
from dataclasses import dataclass
from datetime import datetime, timezone
from fogfun import *
app = App("city", zone="Europe/Berlin")
@dataclass
class Visit:
    at: datetime
class Card(Function, app=app):
    until: datetime | None = None
    naive: datetime = datetime(2000, 1, 1)
    zoned: datetime = datetime(2000, 1, 1, tzinfo=timezone.utc)
    visits: list[Visit] = []
    @on("shown/{id}")
    def shown(self): pass
"""


def operate(city: Harness, method: str, **kwargs: Any) -> None:
    call = Value("fogfun.types/call", True, json.dumps({"method": method, "kwargs": kwargs}).encode())
    city._call(LazyMessage("city/card", "a", call), None, encode_headers([("operator", "1")]))


def after(state: str, *texts: str) -> Any:
    """Returns the field after these texts, which must give one result as corrections and as imports."""
    corrected = Harness(load(CARD))
    imported = Harness(load(CARD))
    for text in texts:
        operate(corrected, "fogfun.correct", state=state, text=text)
        operate(imported, "fogfun.import", values={state: text})
    value = corrected.state("city/card", "a", state)
    assert repr(value) == repr(imported.state("city/card", "a", state))
    return value


class Times(unittest.TestCase):
    def test_a_time_without_an_offset_gets_the_applications_zone(self) -> None:
        for text, expected in [
            ("2099-03-04 17:05", "2099-03-04T17:05:00+01:00"),
            ("2099-03-04 17:05:00", "2099-03-04T17:05:00+01:00"),
            ("2027-07-04T17:05", "2027-07-04T17:05:00+02:00"),
            ("2099-03-04", "2099-03-04T00:00:00+01:00"),
        ]:
            self.assertEqual(after("until", text).isoformat(), expected)

    def test_an_exported_time_comes_back_as_it_was(self) -> None:
        for text in ["2099-03-04T17:05:00", "2099-03-04T17:05:00.000123", "2099-03-04T17:05:00-05:00"]:
            self.assertEqual(after("until", text).isoformat(), text)

    def test_a_field_with_a_naive_value_or_default_stays_naive(self) -> None:
        self.assertIsNone(after("naive", "2099-03-04 17:05").tzinfo)
        self.assertIsNone(after("until", "2000-01-01T00:00:00", "2099-03-04 17:05").tzinfo)

    def test_a_time_that_replaces_one_with_a_zone_gets_the_applications_zone(self) -> None:
        for state in ["until", "naive", "zoned"]:
            for text in ["2099-03-04T17:05:00", "2099-03-04 17:05"]:
                time = after(state, "2001-01-01T00:00:00Z", text)
                self.assertEqual(time.isoformat(), "2099-03-04T17:05:00+01:00")

    def test_a_field_with_a_zone_can_return_to_its_naive_default(self) -> None:
        self.assertIsNone(after("naive", "2001-01-01T00:00:00Z", "2000-01-01T00:00:00").tzinfo)

    def test_the_zone_of_a_default_counts_unless_an_import_creates_the_object(self) -> None:
        text = "2099-03-04T17:05:00"
        corrected, existing, new = homes = [Harness(load(CARD)) for _ in range(3)]
        existing.set_state("city/card", "a", "visits", [])

        operate(corrected, "fogfun.correct", state="zoned", text=text)
        operate(existing, "fogfun.import", values={"zoned": text})
        operate(new, "fogfun.import", values={"zoned": text})

        times = [home.state("city/card", "a", "zoned").isoformat() for home in homes]
        self.assertEqual(times, [f"{text}+01:00", f"{text}+01:00", text])

    def test_an_export_with_both_kinds_of_time_leaves_its_object_unchanged(self) -> None:
        times = ["2001-01-01T00:00:00", "2002-01-01T00:00:00-05:00"]
        exported = json.dumps([{"at": time} for time in times])
        self.assertEqual([visit.at.isoformat() for visit in after("visits", exported, exported)], times)

    def test_the_rules_hold_within_a_list_of_dataclasses(self) -> None:
        typed = '[{"at": "2099-03-04 17:05"}]'
        self.assertEqual(after("visits", typed)[0].at.isoformat(), "2099-03-04T17:05:00+01:00")
        self.assertIsNone(after("visits", '[{"at": "2000-01-01T00:00:00"}]', typed)[0].at.tzinfo)
        self.assertIsNotNone(after("visits", typed, '[{"at": "2000-01-01T00:00:00"}]')[0].at.tzinfo)
