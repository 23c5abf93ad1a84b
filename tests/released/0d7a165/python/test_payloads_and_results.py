"""What a method gets for each type of parameter, and what its outputs and replies contain."""

from __future__ import annotations

import sys
import unittest
from datetime import timedelta
from types import SimpleNamespace
from typing import Any, Iterator
from unittest import mock

from fogfun.testing import Harness

from loading import load

METER = """from dataclasses import dataclass
from datetime import *
from decimal import Decimal
from enum import Enum
from typing import *
from fogfun import *
app = App("home", zone="Pacific/Honolulu")
Base64 = Annotated[bytes, Key(base64=True)]
BytesOrText = Annotated[Union[bytes, str], Key(base64=True)]
class Phase(Enum):
    FIRST = 1
class Tariff(Enum):
    NIGHT = Decimal("0.30")
@dataclass
class Tag:
    value: float
@dataclass
class Box:
    it: TYPE
class Meter(Function, app=app):
    text = Output("text", str)
    box = Output("box", Box)
    anything = Output("anything", Any)
    @on("in/{id}")
    def take(self, *, it: TYPE):
        self.text(str(it))
    @on_request
    def run(self, *, code: str):
        return eval(code)
"""


def meter(annotation: str) -> Harness:
    return Harness(load(METER, ("TYPE", annotation), postponed=False))


def read(annotation: str, value: Any) -> Any:
    """Returns the text of what a parameter of this type gets for a JSON field."""
    return meter(annotation).publish("in/x", {"it": value}).published[0].value


def published(annotation: str, code: str) -> Any:
    return meter(annotation).request("/home/meter/x/run", {"code": code}).published[0].value


def reply(annotation: str, code: str) -> Any:
    return meter(annotation).request("/home/meter/x/run", {"code": code}).reply


class Payloads(unittest.TestCase):
    def test_any_takes_each_json_value_including_null(self) -> None:
        self.assertEqual(read("Any", {"a": [1]}), "{'a': [1]}")
        self.assertEqual(read("Any", None), "None")

    def test_a_decimal_has_the_digits_that_the_device_has_sent(self) -> None:
        self.assertEqual(read("Decimal", "16.30"), "16.30")
        self.assertEqual(read("Decimal", 0.1), "0.1")

    def test_a_whole_payload_for_a_decimal_is_read_as_a_text(self) -> None:
        harness = Harness(load(METER, ("*, it: TYPE", "it: TYPE"), ("TYPE", "Decimal")))
        self.assertEqual(harness.publish("in/x", "16.30").published, [("text", "16.30")])

    def test_the_size_of_a_unix_time_chooses_its_unit(self) -> None:
        for number, expected in [
            (253_402_300_799, "9999-12-31 13:59:59-10:00"),
            (253_402_300_800, "1978-01-11 11:31:40.800000-10:00"),
            ("1780000000123", "2026-05-28 10:26:40.123000-10:00"),
            (253_402_300_800_000, "1978-01-11 11:31:40.800000-10:00"),
            (253_402_300_799_000_000, "9999-12-31 13:59:59-10:00"),
            (253_402_300_800_000_000, "1978-01-11 11:31:40.800000-10:00"),
        ]:
            self.assertEqual(read("datetime", number), expected, number)

    def test_a_key_for_base64_applies_within_a_union(self) -> None:
        self.assertEqual(read("BytesOrText", "aGk="), "b'hi'")


class Results(unittest.TestCase):
    def test_an_output_writes_each_attribute_by_its_annotation(self) -> None:
        for annotation, value, expected in [
            ("datetime", "datetime(2027, 1, 2, 3)", "2027-01-02T03:00:00"),
            ("Decimal", "Decimal('16.30')", "16.30"),
            ("Any", "timedelta(minutes=1)", 60),
            ("dict", "{date(2027, 1, 2): 1}", {"2027-01-02": 1}),
            ("BytesOrText", "b'hi'", "aGk="),
        ]:
            self.assertEqual(published(annotation, f"self.box(Box({value}))"), {"it": expected}, annotation)

    def test_a_decimal_in_a_point_of_an_untyped_output_stays_a_number(self) -> None:
        point = "{'measurement': 'm', 'fields': {'price': Decimal('16.30')}}"
        self.assertEqual(published("int", f"self.anything({point})")["fields"], {"price": 16.3})

    def test_a_reply_writes_each_value_by_its_own_type(self) -> None:
        self.assertEqual(reply("int", "[timedelta(minutes=1), Tariff.NIGHT]"), [60, "0.30"])

    def test_only_a_key_in_the_annotation_changes_an_attribute_in_a_reply(self) -> None:
        for annotation, value, expected in [
            ("Annotated[float, Key('PM2.5')]", "8.5", {"PM2.5": 8.5}),
            ("Base64", "b'hi'", {"it": "aGk="}),
            ("Optional[Base64]", "b'hi'", {"it": "aGk="}),
            ("float", "'unknown'", {"it": "unknown"}),
            ("Literal[1, 2]", "2", {"it": 2}),
            ("Phase", "Phase.FIRST", {"it": 1}),
            ("Tag", "Tag(1.5)", {"it": {"value": 1.5}}),
        ]:
            self.assertEqual(reply(annotation, f"Box({value})"), expected, annotation)

    def test_an_array_of_numpy_is_written_as_a_list_of_its_items(self) -> None:
        class Array:
            """Stands in for numpy's array, so that this test also runs without numpy."""

            ndim = 1

            def __iter__(self) -> Iterator[Any]:
                return iter([1.5, timedelta(minutes=1)])

        harness = meter("int")
        with mock.patch.dict(sys.modules, numpy=SimpleNamespace(ndarray=Array)):
            effects = harness.request("/home/meter/x/run", {"code": "__import__('numpy').ndarray()"})
        self.assertEqual(effects.reply, [1.5, 60])
