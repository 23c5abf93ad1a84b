"""The payload `null`, and the typed value of a result."""

from __future__ import annotations

import unittest
from typing import Any

from fogfun.testing import Harness

from loading import load

DEVICE = """from dataclasses import dataclass
from datetime import *
from typing import *
from fogfun import *
app = App("home", zone="America/Los_Angeles")
@dataclass
class Dust:
    fine: Annotated[float, Key("PM2.5")]
    state: str = "idle"
@dataclass
class Params:
    switch_0: Optional[dict] = None
#DEFINITIONS
class Device(Function, app=app):
    out = Output("out", str)
    #MEMBERS
    @on("in/{id}/{from}")
    def take(self, PARAMETER):
        self.out(str(value))
"""
SKIPPED = "skipped"


def harness_with(parameter: str, *edits: tuple[str, str]) -> Harness:
    return Harness(load(DEVICE, ("PARAMETER", parameter), *edits, postponed=False))


class Reading(unittest.TestCase):
    def check(self, parameter: str, *rows: tuple[Any, str]) -> None:
        harness = harness_with(parameter)
        for payload, expected in rows:
            with self.subTest(parameter, payload=payload):
                effects = harness.publish("in/x/hall", payload)
                self.assertEqual(SKIPPED if effects.skipped else effects.published[0].value, expected)

    def test_the_payload_null_is_none_unless_it_is_a_value(self) -> None:
        for annotation in ["Optional[float]", "Optional[int]", "Optional[bool]", "Optional[datetime]"]:
            self.check(f"value: {annotation}", ("null", "None"), ("", SKIPPED))
        self.check("value: Optional[str]", ("null", "null"))


class Results(unittest.TestCase):
    def test_the_typed_value_does_not_depend_on_the_placeholders_of_the_topic(self) -> None:
        rows: list[tuple[str, Any, Any]] = [
            ("bool", False, "false"),
            ("int", 5, "5"),
            ("str", "5", "5"),
            ("bytes", b"5", "5"),
            ("bytes", b"\xff", b"\xff"),
            ("dict", {"state": "OFF"}, '{"state": "OFF"}'),
            ("Union[float, str]", "off", "off"),
            ("int", None, None),
        ]
        for annotation, value, text in rows:
            members = f"own = Output('own/{{zone}}', {annotation}); plain = Output('{{id}}', {annotation})"
            calls = f"self.own({value!r}, zone='a'); self.plain({value!r})"
            harness = harness_with("value: str", ("#MEMBERS", members), ("self.out(str(value))", calls))
            with self.subTest(annotation, value=value):
                own, plain = harness.publish("in/x/hall", "").published
                self.assertEqual(own, ("own/a", text))
                self.assertEqual([own.typed_value, plain.typed_value], [value, value])
