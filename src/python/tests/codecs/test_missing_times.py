"""The `NaT` of pandas is refused, because `datetime` would write it as the year 1."""

import unittest

from fogfun.testing import Harness

from tests.support import load

METER = """from datetime import date, datetime
from fogfun import *
app = App("home")
class NotATime(datetime):
    __ne__ = lambda self, other: True
NaT = NotATime(1, 1, 1)
class Meter(Function, app=app):
    last: datetime | None = None
    times: list[datetime] = []
    seen = Output("seen", datetime)
    day = Output("day", date)
    @on("meter/{id}")
    def read(self):
        STATEMENT
"""


class MissingTimes(unittest.TestCase):
    def test_a_field_and_a_result_refuse_it(self) -> None:
        for statement in ["self.last = NaT", "self.times.append(NaT)", "self.seen(NaT)", "self.day(NaT)"]:
            harness = Harness(load(METER, ("STATEMENT", statement)))
            with self.subTest(statement), self.assertRaisesRegex(TypeError, "use `None` for a missing"):
                harness.publish("meter/a", "")
