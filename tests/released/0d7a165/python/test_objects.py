"""An object that forgets itself, and a field that is a control."""

from __future__ import annotations

import unittest
from typing import Any

from fogfun.testing import Harness

from loading import load

METER = """from __future__ import annotations
from enum import Enum
from fogfun import *
app = App("home")
class Mode(Enum):
    ECO = "eco"
    BOOST = "boost"
class Meter(Function, app=app):
    total: float = Field(0, publish="water/{id}/total")
    bill = Output("bill/{id}", float)
    last = Output("last", float, retain=True)
    bank = Output("http://bank/pay", float, answer=str)
    @on("up/{id}")
    def up(self, litres: float):
        self.total += litres
        self.hours.add(litres)
        self.after(60).send_bill()
        self.ask(self.bank, litres, timeout=600).then(self.paid)
    def paid(self, answer: str | Failed):
        self.total = 0
    @on_window(3600)
    def hours(self, hour: Window):
        self.bill(hour.sum)
    @on_schedule(every=600)
    def send_bill(self):
        self.bill(self.total)
    @on("retire/{id}")
    def retire(self):
        self.bill(self.total)
        self.forget()
    MORE
"""


def meter(more: str = "") -> Any:
    return load(METER, ("MORE", more))


class Forget(unittest.TestCase):
    def test_nothing_revives_a_forgotten_object_but_a_new_record(self) -> None:
        home = Harness(meter())
        home.publish("up/m1", 5)
        self.assertEqual(home.publish("retire/m1", "").published, [("bill/m1", 5), ("water/m1/total", None)])
        self.assertEqual(home.answer("bank", "paid").published, [])
        self.assertEqual(home.advance(86_400, schedules=True).published, [])
        self.assertEqual(home.publish("up/m1", 2).published, [("water/m1/total", 2)])

    def test_a_timer_can_forget(self) -> None:
        home = Harness(meter("def expire(self): self.after(5).forget()"))
        home.publish("up/m1", 5)
        home.call("home/meter", "m1", "expire")
        self.assertEqual(home.advance(7200).published, [("water/m1/total", None)])

    def test_an_own_method_of_that_name_keeps_its_meaning(self) -> None:
        home = Harness(meter("def forget(self): self.total = -1"))
        home.publish("up/m1", 5)
        self.assertEqual(home.publish("retire/m1", "").published, [("bill/m1", 5), ("water/m1/total", -1)])


class Settable(unittest.TestCase):
    def test_a_command_assigns_the_field_unless_it_is_retained(self) -> None:
        home = Harness(meter('mode: Mode = Field(Mode.ECO, publish="mode/{id}", settable=True)'))
        self.assertIn(("mode/m1", "boost"), home.publish("mode/m1/set", "boost").published)
        self.assertEqual(home.publish("mode/m1/set", "eco", retained=True).published, [])
