"""Messages and timers that one object sends to another."""

from __future__ import annotations

import contextlib
import io
import unittest

from fogfun.testing import Effects, Harness

from tests.support import load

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

    def test_only_a_message_to_an_async_method_can_be_awaited(self) -> None:
        effects = self.harness.call("home/lamp", "hall", "wait_for_dim")
        self.assertEqual(effects.messages, [("home/lamp", "attic", {"method": "dim"})])
        with self.assertRaisesRegex(TypeError, "await"):
            self.harness.call("home/lamp", "hall", "wait_for_off")

    def test_using_the_result_of_a_message_is_an_error_that_names_the_method(self) -> None:
        for method in ["off", "dim"]:
            with self.assertRaisesRegex(TypeError, f"a message to Lamp.{method} has no result"):
                self.run_in_hall(f"bool(Lamp.of('attic').{method}())")

    def test_assigning_a_field_of_another_object_is_an_error_with_advice(self) -> None:
        with self.assertRaisesRegex(AttributeError, "only its own object can use it: call a method"):
            self.run_in_hall("Lamp.of('attic').level = 3")

    def test_assigning_an_unknown_attribute_of_another_object_is_an_error(self) -> None:
        with self.assertRaisesRegex(AttributeError, "colour"):
            self.run_in_hall("Lamp.of('attic').colour = 'red'")


class Timers(Home):
    def test_a_timer_for_another_object_can_be_cancelled_without_a_key(self) -> None:
        self.run_in_hall("Lamp.of('attic').after(5).off()")
        self.run_in_hall("self.cancel(Lamp.of('attic').off)")
        self.assertEqual(self.harness.advance(60).published, [])

    def test_an_integer_is_a_key(self) -> None:
        self.run_in_hall("self.after(5).off(); self.after(5, key=0).off(); self.after(5, key=17).off()")
        self.run_in_hall("self.cancel(self.off, key=17)")
        self.assertEqual(self.harness.advance(60).published, [("lamp/hall", "off")] * 2)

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

    def test_changing_a_timer_after_the_call_has_ended_is_an_error(self) -> None:
        self.run_in_hall("ENDED.append(self)")
        for code in ["ENDED[0].after(5).off()", "ENDED[0].cancel(ENDED[0].off, key='a')"]:
            quiet = contextlib.redirect_stderr(io.StringIO())
            with quiet, self.assertRaisesRegex(RuntimeError, "a change of a timer"):
                self.run_in_hall(code)
