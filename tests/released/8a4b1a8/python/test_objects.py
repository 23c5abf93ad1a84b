"""The calls that publish no default."""

from __future__ import annotations

import unittest
from typing import Any, Callable

from fogfun.testing import Harness

from loading import load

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


def imported_reader(effect: str = "pass") -> Harness:
    """Returns a harness whose meter exists, but has no total yet."""
    home = reader(effect)
    home.set_state("home/meter", "m1", "seen", [1])
    return home


def published_by_reads(effect: str, harness_with: Callable[[str], Harness] = reader) -> list[Any]:
    return [
        harness_with(effect).publish("sum", "").published,
        harness_with(effect).request("/home/meter/m1/read").published,
        harness_with(effect).publish("text/m1", "").published,
    ]


class Reading(unittest.TestCase):
    def test_a_call_that_only_reads_an_existing_object_publishes_no_default(self) -> None:
        self.assertEqual(published_by_reads("pass", imported_reader), [[], [], []])

    def test_a_call_that_forgets_its_object_publishes_no_default(self) -> None:
        for home in [reader(), imported_reader()]:
            published = home.call("home/meter", "m1", "forget").published
            self.assertEqual(published, [("total/m1", None), ("limit/m1", None)])

    def test_a_call_that_forgets_its_object_still_publishes_its_assignments(self) -> None:
        published = reader("self.total = 7; self.forget()").publish("text/m1", "last").published
        self.assertEqual(published, [("total/m1", 7), ("total/m1", None), ("limit/m1", None)])
