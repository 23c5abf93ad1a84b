"""What a method for requests learns of the body and of the age of its record."""

from __future__ import annotations

import unittest
from datetime import timedelta

from fogfun import Refuse
from fogfun._application.wiring import wiring
from fogfun.testing import Harness

from tests.support import load

APP = """from fogfun import *
app = App("shop")
class Door(Function, app=app):
    body: bytes = b""
    is_old: bool | None = None
    @on_request
    def hook(self, body: bytes):
        self.body = body
    @on_request
    def fields(self, *, body: bytes):
        self.body = body
    @on_request
    def busy(self):
        raise Refuse("later", status=503)
    @on("door/{id}")
    def tapped(self):
        self.is_old = self.record.is_older_than(5)
"""


class Bodies(unittest.TestCase):
    def test_only_a_parameter_for_the_whole_payload_gets_the_bytes(self) -> None:
        app = load(APP)
        self.assertIn("rawMethods: [shop/door/hook]\n", wiring(app, "app.py"))

        harness = Harness(app)
        for method, body, stored in [
            ("hook", "1234", b"1234"),
            ("hook", 7, b"7"),
            ("fields", {"body": "31"}, b"1"),
        ]:
            harness.request(f"/shop/door/a/{method}", body)
            self.assertEqual(harness.state("shop/door", "a", "body"), stored)

    def test_a_refusal_may_have_the_status_503_but_no_other_of_a_server(self) -> None:
        with self.assertRaises(Refuse) as refused:
            Harness(load(APP)).request("/shop/door/a/busy")
        self.assertEqual(refused.exception.status, 503)
        with self.assertRaises(ValueError):
            Refuse("later", status=500)

    def test_a_record_is_old_by_its_time_in_either_direction_or_because_it_is_queued(self) -> None:
        harness = Harness(load(APP))
        harness.advance(1_000)
        for seconds, is_old in [(0, False), (4, False), (6, True), (-6, True)]:
            harness.publish("door/a", time=harness.now - timedelta(seconds=seconds))
            self.assertEqual(harness.state("shop/door", "a", "is_old"), is_old, seconds)

        with harness.downtime(1):
            harness.publish("door/b")
        self.assertTrue(harness.state("shop/door", "b", "is_old"))
