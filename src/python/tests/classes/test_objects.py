"""An object that forgets itself, and a field that is a control."""

from __future__ import annotations

import unittest
from typing import Any, Callable

from fogfun._application.wiring import wiring
from fogfun._calls.errors import explain
from fogfun.testing import Harness

from tests.classes.test_operator_texts import operate
from tests.support import load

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
        retired = home.publish("retire/m1", "").published
        self.assertEqual(retired, [("bill/m1", 5), ("water/m1/total", None)])
        self.assertEqual(home.answer("bank", "paid").published, [("bill/m1", 5)])
        self.assertEqual(home.advance(86_400, schedules=True).published, [])
        self.assertEqual(home.publish("up/m1", 2).published, [("water/m1/total", 2)])

    def test_a_timer_can_forget(self) -> None:
        home = Harness(meter("def expire(self): self.after(5).forget()"))
        home.publish("up/m1", 5)
        home.call("home/meter", "m1", "expire")
        self.assertEqual(home.advance(7200).published, [("water/m1/total", None), ("bill/m1", 5)])

    def test_an_own_method_of_that_name_keeps_its_meaning(self) -> None:
        home = Harness(meter("def forget(self): self.total = -1"))
        home.publish("up/m1", 5)
        self.assertEqual(home.publish("retire/m1", "").published, [("bill/m1", 5), ("water/m1/total", -1)])


class Imported(unittest.TestCase):
    def test_an_expiry_publishes_only_its_field_and_the_first_tick_the_defaults(self) -> None:
        for default in (None, 0):
            field = f'flow: int | None = Field({default}, expires=60, publish="flow/{{id}}"); site: int = 0'
            city = Harness(load(METER, ("MORE", field), ('"home"', '"city"'), ("Meter", "Card")))
            operate(city, "fogfun.import", values={"flow": "5", "site": "1"})

            self.assertEqual(city.advance(61).published, [("flow/a", default)])
            self.assertEqual(city.tick("send_bill").published, [("bill/a", 0), ("water/a/total", 0)])


class Ticks(unittest.TestCase):
    def test_a_class_gets_no_hint_for_the_sdk(self) -> None:
        home = Harness(meter("@on_schedule(every=60, id='a')\n    def check(self): 1 / 0"))
        with self.assertRaises(ZeroDivisionError) as raised:
            home.tick("check")

        summary, _ = explain(raised.exception)
        self.assertIn("the tick of the schedule `check`", summary)
        self.assertNotIn("fogfun.tick", summary)


class Qos(unittest.TestCase):
    def test_it_applies_to_both_topics_of_a_field_and_changes_nothing_else(self) -> None:
        field = 'limit: int = Field(0, publish="limit/{id}", settable=True%s)'
        before = wiring(meter(field % ""), "app.py")
        after = wiring(meter(field % ", qos=1"), "app.py")

        self.assertRegex(after, r"limit/{id}/set.* qos: 1,")
        self.assertRegex(after, r"id: home/limit.id\n.*\n  qos: 1\n")
        self.assertEqual(after.replace("  qos: 1\n", "").replace(" qos: 1,", ""), before)

    def test_it_needs_a_topic(self) -> None:
        with self.assertRaisesRegex(TypeError, "a `qos` needs a topic"):
            meter("limit: int = Field(0, qos=0)")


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
    def test_a_call_that_only_reads_creates_no_object(self) -> None:
        self.assertEqual(published_by_reads("pass"), [[], [], []])

    def test_a_call_that_only_reads_an_existing_object_publishes_no_default(self) -> None:
        self.assertEqual(published_by_reads("pass", imported_reader), [[], [], []])

    def test_a_call_that_forgets_its_object_publishes_no_default(self) -> None:
        for home in [reader(), imported_reader()]:
            published = home.call("home/meter", "m1", "forget").published
            self.assertEqual(published, [("total/m1", None), ("limit/m1", None)])

    def test_a_call_that_forgets_its_object_still_publishes_its_assignments(self) -> None:
        published = reader("self.total = 7; self.forget()").publish("text/m1", "last").published
        self.assertEqual(published, [("total/m1", 7), ("total/m1", None), ("limit/m1", None)])

    def test_a_call_that_writes_sends_or_schedules_creates_its_object(self) -> None:
        for effect in ["self.seen.append(1)", "self.echo(1)", "self.after(5).ping()"]:
            for published in published_by_reads(effect):
                self.assertIn(("total/m1", 0), published, effect)

    def test_any_other_call_publishes_the_defaults(self) -> None:
        self.assertEqual(reader().publish("text/m1", "hello").published, [("total/m1", 0)])
        self.assertEqual(reader().publish("ping/m1", "").published, [("total/m1", 0)])
        self.assertEqual(reader().call("home/meter", "m1", "read").published, [("total/m1", 0)])


class Settable(unittest.TestCase):
    def test_a_command_assigns_the_field_unless_it_is_retained(self) -> None:
        home = Harness(meter('mode: Mode = Field(Mode.ECO, publish="mode/{id}", settable=True)'))
        self.assertIn(("mode/m1", "boost"), home.publish("mode/m1/set", "boost").published)
        self.assertEqual(home.publish("mode/m1/set", "eco", retained=True).published, [])

    def test_the_type_chooses_the_control(self) -> None:
        for declared, words in [
            ("bool = Field(True", ["switch"]),
            ("int = Field(3", ["number", "1000000"]),
            ("Mode = Field(Mode.ECO", ["select", "boost"]),
        ]:
            field = f'it: {declared}, publish="it/{{id}}", home_assistant={{}}, settable=True)'
            text = str(wiring(meter(field), "app.py"))
            for word in [*words, "it/{caller.id}/set"]:
                self.assertIn(word, text, declared)

    def test_each_control_of_a_bool_sends_true_and_false(self) -> None:
        for component, words in [
            ("siren", ['payload_on: "true"', 'command_template: "{{ value }}"']),
            ("lock", ['payload_lock: "true"', 'state_unlocked: "false"']),
            ("valve", ['payload_open: "true"', 'state_closed: "false"']),
            ("cover", ['payload_close: "false"', 'state_open: "true"']),
        ]:
            entity = {"component": component}
            field = f'it: bool = Field(True, publish="it/{{id}}", home_assistant={entity}, settable=True)'
            for word in words:
                self.assertIn(word, wiring(meter(field), "app.py"))
