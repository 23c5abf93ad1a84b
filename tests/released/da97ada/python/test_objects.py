"""A deleted field, and the calls that create an object."""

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


class Deleting(unittest.TestCase):
    def test_a_published_field_stores_the_default_that_it_publishes(self) -> None:
        home = Harness(meter("def reset(self): del self.total"))
        home.publish("up/m1", 5)
        self.assertEqual(home.call("home/meter", "m1", "reset").published, [("water/m1/total", 0)])
        # A field without a state would publish its default again.
        self.assertEqual(home.call("home/meter", "m1", "send_bill").published, [("bill/m1", 0)])

    def test_an_object_ends_with_its_last_state(self) -> None:
        home = Harness(meter("def reset(self): del self.total"))
        home.set_state("home/meter", "m1", "total", 5.0)
        self.assertEqual(home.call("home/meter", "m1", "reset").published, [("water/m1/total", 0)])
        self.assertEqual(home.advance(3600, schedules=True).published, [])


READER = """from __future__ import annotations
from fogfun import *
app = App("home")
class Meter(Function, app=app):
    total: int = Field(0, publish="total/{id}")
    limit: int | None = Field(None, publish="limit/{id}", home_assistant={}, settable=True)
    seen: list[int] = []
    echo = Output("echo", int)
    @on_request
    def read(self) -> int:
        EFFECT
        return self.total + len(self.seen)
    @on("text/{id}")
    def text(self, text: str):
        EFFECT
    @on("ping/{id}")
    def ping(self): pass
class House(Function, app=app, id="main"):
    @on("sum")
    def add_up(self): self.ask(Meter.of("m1").read, timeout=5).then(self.done)
    def done(self, total: int | Failed): assert not isinstance(total, Failed)
"""


def reader(effect: str = "pass") -> Harness:
    return Harness(load(READER.replace("EFFECT", effect)))


def published_by_reads(effect: str) -> list[Any]:
    return [
        reader(effect).publish("sum", "").published,
        reader(effect).request("/home/meter/m1/read").published,
        reader(effect).publish("text/m1", "").published,
    ]


class Reading(unittest.TestCase):
    def test_a_call_that_only_reads_creates_no_object(self) -> None:
        self.assertEqual(published_by_reads("pass"), [[], [], []])

    def test_a_call_that_writes_sends_or_schedules_creates_its_object(self) -> None:
        for effect in ["self.seen.append(1)", "self.echo(1)", "self.after(5).ping()"]:
            for published in published_by_reads(effect):
                self.assertIn(("total/m1", 0), published, effect)

    def test_any_other_call_publishes_the_defaults(self) -> None:
        self.assertEqual(reader().publish("text/m1", "hello").published, [("total/m1", 0)])
        self.assertEqual(reader().publish("ping/m1", "").published, [("total/m1", 0)])
        self.assertEqual(reader().call("home/meter", "m1", "read").published, [("total/m1", 0)])
