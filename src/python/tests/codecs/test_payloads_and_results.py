"""What a method gets for each type of parameter, and what its outputs and replies contain."""

from __future__ import annotations

import sys
import unittest
from datetime import timedelta
from types import SimpleNamespace
from typing import Any, Iterator
from unittest import mock

from fogfun import Reject
from fogfun.testing import Harness

from tests.support import load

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

    def test_a_value_of_another_type_is_a_dead_letter(self) -> None:
        for annotation, value, expected in [
            ("Decimal", "inf", "must be a `Decimal`"),
            ("bytes", 12, "must be a `bytes`"),
            ("str", [1], "must be a string"),
            ("bool", [1], "must be a bool"),
            ("datetime", [1], "must be a `datetime`"),
            ("datetime", str(2**64), "must be a `datetime`"),
            ("Union[float, list]", "warm", "must be a number or a list, but is 'warm'"),
        ]:
            with self.subTest(annotation), self.assertRaisesRegex(Reject, expected):
                read(annotation, value)

    def test_a_list_gets_the_advice_to_allow_none_only_if_an_item_has_no_value(self) -> None:
        for annotation, value, expected in [
            ("List[float]", [1, "NaN"], "but is 'NaN': add `| None`"),
            ("List[Tag]", [{"value": 1}, {"value": ""}], "but is '': add `| None`"),
        ]:
            with self.assertRaises(Reject) as raised:
                read(annotation, value)
            self.assertIn(expected, str(raised.exception))
        with self.assertRaisesRegex(Reject, "but is 'warm'$"):
            read("List[float]", [1, "warm"])

    def test_a_parameter_of_an_unsupported_type_is_refused_with_advice(self) -> None:
        with self.assertRaisesRegex(TypeError, "a `complex` cannot be stored or sent: use a dataclass"):
            meter("complex")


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

    def test_an_output_refuses_a_value_of_another_type_and_names_its_place(self) -> None:
        for annotation, value, expected in [
            ("int", "Tag(1)", "`box` must be a `Box`"),
            ("Union[float, list]", "Box('warm')", "`box.it` must be a number or a list"),
            ("dict", "Box({(1, 2): 3})", r"must be a string, but is \(1, 2\)"),
        ]:
            with self.subTest(annotation), self.assertRaisesRegex(TypeError, expected):
                published(annotation, f"self.box({value})")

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

    def test_a_value_that_json_cannot_hold_is_refused_with_advice(self) -> None:
        with self.assertRaisesRegex(TypeError, "complex is not JSON serializable: turn it into a string"):
            published("int", "self.anything([1j])")
