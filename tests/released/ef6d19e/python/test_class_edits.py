"""What a class keeps through an edit."""

from __future__ import annotations

import unittest
from typing import Any

from fogfun.testing import Harness

DOOR = """from fogfun import *
app = App("home")
class Door(Function, app=app):
    count: int = 0
    alert = Output("alert/{id}", str)
    @on("door/{id}")
    def moved(self, event: str):
        if event == "open":
            self.count += 1
            self.after(10).still_open()
        else:
            self.cancel(self.still_open)
    def still_open(self):
        self.alert(f"opening {self.count}")
"""
DOOR_OF_SDK = """import fogfun, statefun
app = statefun.StatefulFunctions()
@app.bind("home/door", specs=[statefun.ValueSpec("count", statefun.IntType)])
def door(context, message):
    context.storage.count = (context.storage.count or 0) + 1
    fogfun.send_after(context, 10, "home/door", context.address.id, "timeout", "my-timer")
"""


def load(source: str, *edits: tuple[str, str]) -> Any:
    for old, new in edits:
        assert old in source, old
        source = source.replace(old, new)
    names: dict[str, Any] = {}
    exec(compile(source, __file__, "exec"), names)
    return names["app"]


class Edits(unittest.TestCase):
    def opened_before(self, *edits: tuple[str, str]) -> Harness:
        harness = Harness(load(DOOR))
        harness.publish("door/x", "open")
        harness.reload(load(DOOR, *edits))
        return harness

    def test_a_class_a_field_and_a_method_keep_their_stored_names(self) -> None:
        edits = [
            ("Door(Function,", "Gate(Function, name='door',"),
            ("count", "openings"),
            ("int = 0", "int = Field(0, name='count')"),
            ("still_open", "late"),
            ("def late", "@stored(name='still_open')\n    def late"),
        ]
        self.assertEqual(self.opened_before(*edits).advance(10).published, [("alert/x", "opening 1")])
        harness = self.opened_before(*edits)
        harness.publish("door/x", "closed")
        self.assertEqual(harness.advance(10).published, [])

    def test_a_field_can_take_a_wider_type(self) -> None:
        harness = self.opened_before(("int = 0", "float | None = 0"))
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1.0")])

    def test_a_converted_function_keeps_its_state_its_timers_and_its_records(self) -> None:
        harness = Harness(load(DOOR_OF_SDK))
        for id in "xyz":
            harness.send("home/door", id, "open")
        harness.reload(load(DOOR, ("def still", "@stored(token='my-timer')\n    def still")))
        # A record that the old module has stored names no method.
        harness.send("home/door", "y", "open", topic="door/y")
        harness.publish("door/z", "closed")
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1"), ("alert/y", "opening 2")])


class Declarations(unittest.TestCase):
    def test_a_mixin_may_annotate_a_member_of_function(self) -> None:
        app = load(DOOR, ("class Door(", "class Named:\n    id: str\nclass Door(Named, "))
        harness = Harness(app)
        harness.publish("door/x", "open")
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1")])

    def test_a_constant_may_be_a_list(self) -> None:
        for constant in ["ROOMS = []", "rooms: ClassVar[list] = []"]:
            load(DOOR, ("count: int = 0", constant))
