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
from datetime import datetime
from fogfun import *
app = App("city", zone="Europe/Berlin")
@dataclass
class Visit:
    at: datetime
class Card(Function, app=app):
    until: datetime | None = None
    naive: datetime = datetime(2000, 1, 1)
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

    def test_the_rules_hold_within_a_list_of_dataclasses(self) -> None:
        typed = '[{"at": "2099-03-04 17:05"}]'
        self.assertEqual(after("visits", typed)[0].at.isoformat(), "2099-03-04T17:05:00+01:00")
        self.assertIsNone(after("visits", '[{"at": "2000-01-01T00:00:00"}]', typed)[0].at.tzinfo)
