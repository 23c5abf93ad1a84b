"""A field's `qos`."""

import unittest

from fogfun.testing import Harness

from loading import load

METER = """from fogfun import *
app = App("home")
class Meter(Function, app=app):
    limit: int = Field(0, publish="limit/{id}", settable=True, qos=1)
"""


class Fields(unittest.TestCase):
    def test_a_field_takes_a_qos(self) -> None:
        published = Harness(load(METER)).publish("limit/a/set", "7").published
        self.assertEqual(published, [("limit/a", 7)])
