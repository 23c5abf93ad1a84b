"""Messages and timers that one object sends to another."""

from __future__ import annotations

import unittest

from fogfun.testing import Effects, Harness

from loading import load

HOME = """from fogfun import *
app = App("home")
ENDED = []
class Lamp(Function, app=app):
    level: int = 0
    said = Output("lamp/{id}", str)
    def off(self):
        self.said("off")
    async def dim(self):
        self.said("dim")
    def run(self, code: str):
        exec(code)
    async def wait_for_dim(self):
        await Lamp.of("attic").dim()
    async def wait_for_off(self):
        await Lamp.of("attic").off()
class Fan(Function, app=app):
    def switch_lamp_off(self):
        Lamp.of(self.id).after(6).off()
"""


class Home(unittest.TestCase):
    def setUp(self) -> None:
        self.harness = Harness(load(HOME))

    def run_in_hall(self, code: str) -> Effects:
        return self.harness.call("home/lamp", "hall", "run", code)


class Messages(Home):
    def test_a_call_without_a_delay_is_a_message(self) -> None:
        effects = self.run_in_hall("Lamp.of('attic').off()")
        self.assertEqual(effects.messages, [("home/lamp", "attic", {"method": "off"})])
        self.assertEqual(effects.delayed, [])


class Timers(Home):
    def test_a_timer_for_another_object_can_be_cancelled_without_a_key(self) -> None:
        self.run_in_hall("Lamp.of('attic').after(5).off()")
        self.run_in_hall("self.cancel(Lamp.of('attic').off)")
        self.assertEqual(self.harness.advance(60).published, [])

    def test_each_method_of_another_object_has_its_own_timer(self) -> None:
        self.run_in_hall("Lamp.of('attic').after(5).dim(); Lamp.of('attic').after(6).off()")
        self.assertEqual(self.harness.advance(60).published, [("lamp/attic", "dim"), ("lamp/attic", "off")])

    def test_a_timer_for_another_id_does_not_replace_the_objects_own(self) -> None:
        self.run_in_hall("self.after(5).off(); Lamp.of('attic').after(6).off()")
        self.assertEqual(self.harness.advance(60).published, [("lamp/hall", "off"), ("lamp/attic", "off")])

    def test_a_timer_for_another_class_does_not_replace_that_objects_own(self) -> None:
        self.run_in_hall("self.after(5).off()")
        self.harness.call("home/fan", "hall", "switch_lamp_off")
        self.assertEqual(self.harness.advance(60).published, [("lamp/hall", "off"), ("lamp/hall", "off")])
