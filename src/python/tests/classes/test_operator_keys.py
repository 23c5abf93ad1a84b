"""The keys that an operator gives for a dataclass."""

from __future__ import annotations

import json
import unittest
from typing import Any

from fogfun._calls.headers import encode_headers
from fogfun._values.typed import LazyMessage, Value
from fogfun.testing import Harness

from tests.support import load

PUMP = """from __future__ import annotations
from dataclasses import dataclass
from fogfun import *
app = App("plant")
@dataclass
class Limits:
    low: float = 1.0
    high: float = 9.0
class Pump(Function, app=app):
    limits: Limits = Limits()
    by_season: dict[str, Limits] = {}
    @on("limits/{id}")
    def limited(self, limits: Limits):
        self.limits = limits
"""
WITHOUT_LOW = ("    low: float = 1.0\n", "")


class Keys(unittest.TestCase):
    def setUp(self) -> None:
        self.plant = Harness(load(PUMP))
        self.assertEqual(self.errors("limits", '{"low": 2, "high": 5}'), [None] * 3)

    def operate(self, method: str, **kwargs: Any) -> Any:
        """Returns the error of the answer, if it has one."""
        call = Value("fogfun.types/call", True, json.dumps({"method": method, "kwargs": kwargs}).encode())
        headers = encode_headers([("operator", "1")])
        effects = self.plant._call(LazyMessage("plant/pump", "a", call), None, headers)
        return effects.messages[-1][2].get("error")

    def errors(self, state: str, text: str) -> list[Any]:
        return [
            self.operate("fogfun.check", rows=[{state: text}]),
            self.operate("fogfun.import", values={state: text}),
            self.operate("fogfun.correct", state=state, text=text),
        ]

    def limits(self) -> str:
        return repr(self.plant.state("plant/pump", "a", "limits"))

    def edit(self, *edits: tuple[str, str]) -> None:
        self.plant.reload(load(PUMP, *edits))

    def test_a_misspelt_key_is_refused_at_any_depth(self) -> None:
        for state, text in [("limits", '{"low": 3, "hihg": 6}'), ("by_season", '{"winter": {"hihg": 6}}')]:
            expected = f"`{state}` has the key `hihg`, which `Limits` does not declare"
            self.assertEqual(self.errors(state, text), [expected] * 3)
        self.assertEqual(self.limits(), "Limits(low=2.0, high=5.0)")

    def test_a_key_that_is_already_stored_is_taken_and_stays(self) -> None:
        self.edit(WITHOUT_LOW)
        self.assertEqual(self.errors("limits", '{"low": 2.0, "high": 6}'), [None] * 3)
        self.edit()
        self.assertEqual(self.limits(), "Limits(low=2.0, high=6.0)")

    def test_a_stored_key_that_is_left_out_is_removed(self) -> None:
        self.edit(WITHOUT_LOW)
        self.assertEqual(self.errors("limits", '{"high": 6}'), [None] * 3)
        self.edit()
        self.assertEqual(self.limits(), "Limits(low=1.0, high=6.0)")

    def test_a_stored_key_does_not_excuse_the_row_of_another_object(self) -> None:
        self.edit(WITHOUT_LOW)
        self.assertIn("`low`", self.operate("fogfun.check", rows=[{}, {"limits": '{"low": 2}'}]))

    def test_a_record_may_have_any_key(self) -> None:
        self.plant.publish("limits/a", {"high": 7, "battery": 80})
        self.assertEqual(self.limits(), "Limits(low=1.0, high=7.0)")
