"""What an object reports about an operator's correction, and when it refuses one as a conflict."""

from __future__ import annotations

import base64
import json
import unittest
from typing import Any

from fogfun._calls.headers import encode_headers
from fogfun._values.typed import LazyMessage, Value
from fogfun.testing import Harness

from tests.support import load

VAN = """from __future__ import annotations
from fogfun import *
app = App("fleet")
class Van(Function, app=app):
    stops: list[str] = ["depot"]
    load: int | None = None
    badge: bytes | None = None
"""


def stops(content: str) -> dict[str, str]:
    return {"typename": "fogfun.types/json", "bytes": base64.b64encode(content.encode()).decode()}


class Corrections(unittest.TestCase):
    def setUp(self) -> None:
        self.fleet = Harness(load(VAN))

    def correct(self, state: str, text: str | None, **expected: str | None) -> Any:
        request = {"method": "fogfun.correct", "kwargs": {"state": state, "text": text, **expected}}
        call = Value("fogfun.types/call", True, json.dumps(request).encode())
        headers = encode_headers([("operator", "1")])
        return self.fleet._call(LazyMessage("fleet/van", "a", call), None, headers).messages[-1][2]

    def test_the_answer_has_the_default_and_the_value_as_it_is_stored(self) -> None:
        answer = self.correct("stops", '[ "mill" ]')
        self.assertEqual(answer["corrected"], {"before": stops('["depot"]'), "after": stops('["mill"]')})

    def test_none_is_set_and_reported(self) -> None:
        first = self.correct("load", "7")["corrected"]
        self.assertIsNone(first["before"])
        self.assertEqual(self.correct("load", None)["corrected"], {"before": first["after"], "after": None})

    def test_none_and_empty_bytes_conflict_with_each_other(self) -> None:
        self.assertTrue(self.correct("badge", "", expected="")["is_conflict"])
        empty = self.correct("badge", "", expected=None)["corrected"]["after"]
        self.assertEqual(empty["bytes"], "")

        refused = self.correct("badge", None, expected=None)
        self.assertTrue(refused["is_conflict"])
        self.assertEqual(refused["corrected"], {"before": empty, "after": empty})
        self.assertNotIn("error", self.correct("badge", None, expected=""))

    def test_a_value_above_64_kib_is_set_but_not_reported(self) -> None:
        for text in [json.dumps(["x" * 65536]), "[]"]:
            self.assertEqual(self.correct("stops", text).keys() & {"corrected", "error"}, set())
        self.assertEqual(self.correct("stops", "[]")["corrected"]["before"], stops("[]"))
