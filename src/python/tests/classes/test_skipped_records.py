"""Which of the records that lack a key the node is asked to keep as quiet dead letters."""

from __future__ import annotations

import unittest
from typing import Any
from unittest.mock import patch

from fogfun._calls.context import SERVED
from fogfun._calls.errors import Skipped
from fogfun._calls.headers import encode_headers
from fogfun.testing import Harness

from tests.support import load

SHOP = """from fogfun import *
app = App("shop")
class Till(Function, app=app):
    sales: int = 0
    @on("till/{id}")
    def sold(self, *, cents: int):
        self.sales += 1
    @on("numbered/{id}", message_id="n")
    def numbered(self, *, cents: int):
        self.sales += 1
    @on("logged/{id}")
    def logged(self, *, cents: int):
        self.sales += 1
class Logger(Function, app=app):
    @on("logged/{id}")
    def log(self, *, amount: int):
        pass
class Button(Function, app=app):
    @on("button/{id}")
    def pressed(self, *, action: str):
        pass
"""
RENAMED = {"n": 1, "amount": 250}


class SkippedRecords(unittest.TestCase):
    def setUp(self) -> None:
        # A program serves one application, but other tests have loaded theirs.
        served = patch.dict(SERVED, clear=True)
        served.start()
        self.addCleanup(served.stop)
        self.shop = Harness(load(SHOP))
        self.shop.publish("till/known", {"cents": 250})

    def is_kept(self, topic: str, payload: Any = RENAMED, **changed: str) -> bool:
        """Publishes a record that one method skips. `changed` replaces its headers."""
        headers = {"topic": topic, "retained": "false", "qos": "1", "time": "0", **changed}
        replaced = patch.object(self.shop, "_headers", return_value=encode_headers(list(headers.items())))
        watched = patch.object(Skipped, "__init__", autospec=True, side_effect=Skipped.__init__)
        with replaced, watched as made:
            self.assertEqual(len(self.shop.publish(topic, payload).skipped), 1)
        return any(call.args[0].is_kept for call in made.call_args_list)

    def test_a_record_for_an_object_that_exists_is_kept(self) -> None:
        self.assertTrue(self.is_kept("till/known"))
        self.assertTrue(self.is_kept("till/known", qos="2"))

    def test_a_record_for_a_class_without_fields_is_kept(self) -> None:
        self.assertTrue(self.is_kept("button/hall", {"battery": 90}))

    def test_a_record_for_a_new_object_is_kept_only_with_a_message_id(self) -> None:
        self.assertTrue(self.is_kept("numbered/new"))
        self.assertFalse(self.is_kept("till/lamp"))

    def test_a_record_with_qos_0_and_a_retained_one_are_not_kept(self) -> None:
        self.assertFalse(self.is_kept("till/known", qos="0"))
        self.assertFalse(self.is_kept("till/known", retained="true"))

    def test_a_record_that_another_method_takes_is_not_kept(self) -> None:
        self.assertFalse(self.is_kept("logged/known"))

    def test_a_record_of_a_site_is_kept_for_any_object_and_qos(self) -> None:
        self.assertTrue(self.is_kept("till/new", qos="0", site="true"))
