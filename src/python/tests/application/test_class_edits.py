"""What a class keeps through an edit, and what its mistakes are called."""

from __future__ import annotations

import os
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from fogfun import Reject
from fogfun._application.wiring import wiring
from fogfun.testing import Harness

from tests.support import DOOR, ROOT, SOURCES, load, python, quick_or_thorough

DOOR_OF_SDK = """import fogfun, statefun
app = statefun.StatefulFunctions()
@app.bind("home/door", specs=[statefun.ValueSpec("count", statefun.IntType)])
def door(context, message):
    context.storage.count = (context.storage.count or 0) + 1
    fogfun.send_after(context, 10, "home/door", context.address.id, "timeout", "my-timer")
"""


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

    def test_no_session_depends_on_a_name_in_the_code(self) -> None:
        text = wiring(load(DOOR, ("Door", "Gate"), ("alert =", "bell =")), "app.py")
        ids = [line for line in text.splitlines() if line.startswith("  id:")]
        self.assertEqual(ids, ["  id: home/mqtt", "  id: home/alert.id"])

    def test_a_field_can_take_a_wider_type(self) -> None:
        harness = self.opened_before(("int = 0", "float | None = 0"))
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1.0")])

    def test_what_no_longer_fits_is_reported(self) -> None:
        for edit, expected in [
            (("still_open", "late"), "Door has no method `still_open`"),
            (("still_open(self)", "still_open(self, times: int)"), "no longer fits Door.still_open"),
            (("int = 0", "str = ''"), "old type.*`count` must be a string"),
        ]:
            with self.assertRaisesRegex((Reject, TypeError), expected):
                self.opened_before(edit).advance(10)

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
    def test_a_mistake_is_found_before_the_first_call(self) -> None:
        for edit, expected in [
            (("int = 0", "int"), "needs a default"),
            (("int = 0", "int = None"), r"must be a whole number.*add `\| None`"),
            (("count: int = 0", "ROOT: complex = 1j"), "For a constant, write `ROOT: Final"),
            (("int = 0", "list = __import__('dataclasses').field(default_factory=list)"), "its own copy"),
            (("int = 0", "dict = __import__('collections').defaultdict(int)"), "as a plain `dict`"),
            (("int = 0", "list[float] = [float('inf')]"), "`None`"),
            (('on("door/{id}")', "on_request()"), ":6: .*without parentheses"),
            (('on("door/{id}")', "on_message()"), ":6: .*without parentheses"),
            (("int = 0", "complex = 0"), "cannot be stored"),
            ((": int = 0", " = Field(0)"), "needs a type"),
            ((": int = 0", " = []"), "all ids would share.*`count: list = …`"),
            ((": int = 0", " = __import__('collections').deque()"), "all ids would share"),
            (("def still", "@on_schedule(every=1, id='all')\n    def still"), ":13: .*to call all objects"),
            (("count", "now"), "`Function` itself uses this name"),
            (("def still_open", "def count"), "a field and a method"),
            (("def still_open", "def __init__"), "never run"),
            (("event: str", "event"), ":6: Door.moved: the payload needs a type"),
            (("event: str", "a: str, b: str"), r":6: .* write `\*` before `a`"),
            (("door/{id}", "door"), ":6: .*does not say which object"),
            (('on("door/{id}")', "on_schedule(every=1)"), ":6: .*cannot fill `event`"),
            (("count: int = 0", "other = Output('alert/{id}', int)"), ":5: .*differs"),
        ]:
            with self.subTest(edit), self.assertRaisesRegex(TypeError, expected):
                wiring(load(DOOR, edit), "app.py")

    def test_the_command_names_the_line_and_keeps_prints_out_of_the_wiring(self) -> None:
        hidden = "hides a type" if sys.version_info < (3, 14) else "'count' is not defined"
        for source, expected in [
            (DOOR.replace("int = 0", "int"), "app.py:4: Door.count"),
            (DOOR.replace(", app=app", ""), "app.py:3: Door would never run"),
            (DOOR.replace("int = 0", "__import__('typing').Optional[count] = None"), hidden),
            (DOOR.replace("count", "on"), "hides the decorator"),
            (DOOR.replace("still_open()", "still_open"), ":10: `self.after(10).still_open` does nothing"),
            (DOOR.replace("self.count += 1", "Door.of('y').moved"), ":9: `Door.of('y').moved` does nothing"),
            (DOOR.replace(".still_open()", ""), "app.py:10: `self.after(10)` sets no timer"),
            (DOOR.replace("self.count += 1", "timer = self.at(1, self.moved)"), "sets no timer"),
            (DOOR + "print('hello')", "hello"),
        ]:
            with tempfile.TemporaryDirectory() as folder:
                Path(folder, "app.py").write_text(source)
                result = python(folder, "-m", "fogfun", "--wiring", "app.py")
            self.assertIn(expected, result.stderr)
            self.assertNotIn(expected, result.stdout)
            self.assertEqual(result.returncode, 0 if expected == "hello" else 1)

    def test_a_mixin_may_annotate_a_member_of_function(self) -> None:
        app = load(DOOR, ("class Door(", "class Named:\n    id: str\nclass Door(Named, "))
        harness = Harness(app)
        harness.publish("door/x", "open")
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1")])

    def test_a_schedule_takes_a_time_of_day(self) -> None:
        def wiring_at(time: str) -> str:
            return wiring(load(DOOR, ("def still", f"@on_schedule(at={time})\n    def still")), "app.py")

        self.assertEqual(wiring_at("__import__('datetime').time(7)"), wiring_at("'07:00'"))

    def test_a_light_keeps_the_commands_that_its_method_expects(self) -> None:
        light = "{'component': 'light', 'discovery': {'command_topic': 'door/{id}'}}"
        field = ("count: int = 0", f"lit: bool = Field(False, publish='lit', home_assistant={light})")
        self.assertNotIn("payload_on", wiring(load(DOOR, field), "app.py"))
        self.assertIn("payload_on", wiring(load(DOOR, field, ("event: str", "event: bool")), "app.py"))

    def test_a_field_is_published_at_a_named_broker(self) -> None:
        field = ("count: int = 0", "count: int = Field(0, publish='count/{id}', broker='hub')")
        self.assertRegex(
            wiring(load(DOOR, field), "app.py"), r"id: home/hub.count.id\n(  .*\n)*  broker: hub"
        )
        with self.assertRaisesRegex(TypeError, "a `broker` needs a topic"):
            load(DOOR, field, ("publish='count/{id}', ", ""))

    def test_a_constant_may_be_a_list(self) -> None:
        for constant in ["ROOMS = []", "rooms: ClassVar[list] = []"]:
            load(DOOR, ("count: int = 0", constant))

    def test_the_harness_names_a_class_without_an_application(self) -> None:
        with self.assertRaisesRegex(TypeError, ":3: Door would never run: add `app=app`"):
            Harness(load(DOOR, (", app=app", "")))

    def test_an_assignment_to_an_output_shows_the_call(self) -> None:
        with self.assertRaisesRegex(AttributeError, r"self.alert\(value\)"):
            Harness(load(DOOR, ("count += 1", "alert = 'x'"))).publish("door/x", "open")

    def test_a_program_without_classes_does_not_import_them(self) -> None:
        result = python(SOURCES, "-c", "import fogfun, sys; print('fogfun._codecs' in sys.modules)")
        self.assertEqual(result.stdout, "False\n")


class Applications(unittest.TestCase):
    def test_the_billing_example_passes_its_tests(self) -> None:
        result = python(ROOT / "examples/billing", "-m", "unittest")
        self.assertRegex(result.stderr, r"Ran 4 tests.*\s+OK")

    def test_the_plant_example_passes_its_tests(self) -> None:
        result = python(ROOT / "examples/plant", "-m", "unittest")
        self.assertRegex(result.stderr, r"Ran 3 tests.*\s+OK")

    def test_the_water_example_passes_its_tests(self) -> None:
        with mock.patch.dict(os.environ, METERS=str(quick_or_thorough(15, 200))):
            result = python(ROOT / "examples/water", "-m", "unittest")
        self.assertRegex(result.stderr, r"Ran 3 tests.*\s+OK")

    def test_the_shops_example_passes_its_tests(self) -> None:
        with mock.patch.dict(os.environ, SHOP="north"):
            result = python(ROOT / "examples/shops/shop", "-m", "unittest")
        self.assertRegex(result.stderr, r"Ran 2 tests.*\s+OK")

    def test_publish_routes_to_functions_of_the_sdk(self) -> None:
        templates = ROOT / "src/cli/templates"
        functions = load((templates / "functions.py").read_text(encoding="utf-8") + "app = functions")
        harness = Harness(functions, templates / "module.yaml")
        effects = harness.publish("example/attic/temperature", "12")
        self.assertEqual(effects.published, [("example/attic/report", "reading 1: 12.0 °C")])
        with self.assertRaisesRegex(ValueError, "is not number"):
            harness.publish("example/attic/temperature", "warm")
