"""A class reads messages as devices send them."""

from __future__ import annotations

import sys
import unittest
import warnings
from typing import Any

from fogfun import Refuse, Reject
from fogfun._calls.clients import CLIENT
from fogfun._calls.headers import encode_headers
from fogfun._values.typed import LazyMessage, Value
from fogfun.testing import Harness

from tests.support import load

DEVICE = """from dataclasses import dataclass
from datetime import *
from typing import *
from fogfun import *
app = App("home", zone="America/Los_Angeles")
@dataclass
class Dust:
    fine: Annotated[float, Key("PM2.5")]
    state: str = "idle"
@dataclass
class Params:
    switch_0: Optional[dict] = None
#DEFINITIONS
class Device(Function, app=app):
    out = Output("out", str)
    #MEMBERS
    @on("in/{id}/{from}")
    def take(self, PARAMETER):
        self.out(str(value))
"""
SKIPPED = "skipped"


def harness_with(parameter: str, *edits: tuple[str, str]) -> Harness:
    return Harness(load(DEVICE, ("PARAMETER", parameter), *edits, postponed=False))


class Reading(unittest.TestCase):
    def check(self, parameter: str, *rows: tuple[Any, str]) -> None:
        harness = harness_with(parameter)
        for payload, expected in rows:
            with self.subTest(parameter, payload=payload):
                effects = harness.publish("in/x/hall", payload)
                self.assertEqual(SKIPPED if effects.skipped else effects.published[0].value, expected)

    def test_a_key_names_a_field_or_a_capture_that_is_no_python_name(self) -> None:
        self.check("*, value: Annotated[bool, Key('switch:0')]", ({"switch:0": True}, "True"))
        self.check("value: Optional[Annotated[int, Key('a-b')]] = None", ({"a-b": 1}, "1"), ({}, "None"))
        self.check("value: Annotated[str, Key('from')]", ("", "hall"))
        self.check("value: Dust", ({"PM2.5": 8}, "Dust(fine=8.0, state='idle')"))

    def test_bytes_that_are_not_utf_8_refuse_only_a_text_that_the_method_takes(self) -> None:
        payload = b'{"value": 21, "unit": "\xb0C", "PM2.5": 8, "state": "\xe4", "all": ["a", "\xfc"]}'
        self.check("*, value: int", (payload, "21"))
        self.check("value: dict", (b'{"unit": "\xb0C"}', "{'unit': ['not UTF-8', [176, 67]]}"))
        self.check("*, value: str", ({"value": "its own \ufffd"}, "its own \ufffd"))
        self.check("value: str", ("its own \ufffd", "its own \ufffd"))
        for parameter in [
            "*, value: int, unit: str",
            "*, value: Annotated[Union[int, str], Key('unit')]",
            "*, value: Annotated[List[str], Key('all')]",
            "*, value: int, unit: Literal['°C', '°F']",
            "value: Dust",
        ]:
            with self.subTest(parameter), self.assertRaisesRegex(Reject, r"but is \['not UTF-8', \["):
                harness_with(parameter).publish("in/x/hall", payload)

    def test_a_key_that_is_not_utf_8_costs_no_record_unless_the_method_may_need_it(self) -> None:
        payload = b'{"value": 21, "H\xf6he": 310, "k\xc3\xbcche": 1, "dust": [{"PM2.5": 8, "\xb0": 1}]}'
        self.check("*, value: int", (payload, "21"))
        self.check("*, value: int, küche: int = 0, other: int = 0", (payload, "21"))
        self.check(
            "*, value: Annotated[List[Dust], Key('dust')]", (payload, "[Dust(fine=8.0, state='idle')]")
        )
        self.check("*, value: int, größe: int = 0", (b'{"value": 21, "inner": {"\xb0": 1}}', "21"))
        for parameter, key in [
            ("*, value: int, Höhe: int = 0", r"H\\xf6he"),
            ("*, value: int, Höhe: int", r"H\\xf6he"),
            ("value: dict", r"H\\xf6he"),
            ("*, value: int, dust: List[dict]", r"\\xb0"),
            ("*, value: int, dust: Optional[list] = None", r"\\xb0"),
        ]:
            with self.subTest(parameter), self.assertRaisesRegex(Reject, f"`{key}` is not UTF-8"):
                harness_with(parameter).publish("in/x/hall", payload)

    def test_a_key_that_is_not_utf_8_costs_no_id_and_no_request(self) -> None:
        members = (
            "@on('gateway', id='{/id}', message_id='n')\n    def relayed(self, *, n: int): self.out(str(n))\n"
            "    @on_request\n    def heat(self, *, n: int = 0): self.out(str(n))\n"
            "    @on_request\n    def lift(self, *, Höhe: int = 0): ..."
        )
        harness = harness_with("value: int", ("#MEMBERS", members))
        payload = b'{"id": 7, "n": 21, "H\xf6he": 310}'
        self.assertEqual([value for _, value in harness.publish("gateway", payload).published], ["21"])

        # The harness has no public way to send a request's bytes.
        def request(method: str) -> Any:
            message = LazyMessage("home/device", "x", Value("application/json", True, payload))
            effects = harness._call(message, (CLIENT, "client"), encode_headers([("method", method)]))
            return [value for _, value in harness._with_consequences(effects).published]

        self.assertEqual(request("heat"), ["21"])
        with self.assertRaisesRegex(Refuse, r"`H\\xf6he` is not UTF-8"):
            request("lift")

    def test_a_text_that_is_not_utf_8_is_refused_in_json_of_any_type(self) -> None:
        members = (
            "@on_request\n    def heat(self, *, unit: str): ...\n"
            "    @on_message\n    def hear(self, unit: str): ..."
        )
        harness = harness_with("value: int", ("#MEMBERS", members))

        # The harness has no public way to send JSON of another type.
        def send(typename: str, json: str, *headers: tuple[str, str]) -> None:
            message = LazyMessage("home/device", "x", Value(typename, True, json.encode()))
            harness._call(message, (CLIENT, "client") if headers else None, encode_headers(headers))

        for typename in ["fogfun.types/json", "application/json", "home/reading"]:
            with self.subTest(typename), self.assertRaisesRegex(Refuse, "not UTF-8"):
                send(typename, '{"unit": ["not UTF-8", [176, 67]]}', ("method", "heat"))
                harness.deliver()

            # After its first text, a method gets a whole payload by a shorter way.
            send(typename, '"K"')
            with self.subTest(typename), self.assertRaisesRegex(Reject, "not UTF-8"):
                send(typename, '["not UTF-8", [176, 67]]')

    def test_bytes_are_base64_where_a_key_says_so(self) -> None:
        rows = [({"data": "AAAA"}, r"b'\x00\x00\x00'"), ({"data": "-_8"}, r"b'\xfb\xff'")]
        self.check("*, value: Annotated[bytes, Key('data', base64=True)]", *rows)
        self.check("value: Annotated[bytes, Key(base64=True)]", ("aGk=\n", "b'hi'"))
        for annotation, remedy in [
            ("bytes", "hexadecimal.*base64=True"),
            ("Annotated[bytes, Key(base64=True)]", "base64"),
        ]:
            with self.assertRaisesRegex(Reject, remedy):
                harness_with(f"*, value: {annotation}").publish("in/x/y", {"value": "aG!k"})

    def test_the_rule_for_no_value_holds_inside_a_dataclass(self) -> None:
        self.check(
            "*, value: Dust",
            ({"value": {"PM2.5": 1, "state": None}}, "Dust(fine=1.0, state='idle')"),
            ({"value": {"PM2.5": None}}, SKIPPED),
            ({"value": {"PM2.5": ""}}, SKIPPED),
            ({"value": {"state": "busy"}}, SKIPPED),
        )
        self.check("value: Union[Dust, list]", ({}, SKIPPED), ("null", SKIPPED))

    def test_the_payload_null_is_none_unless_it_is_a_value(self) -> None:
        for annotation in ["Optional[float]", "Optional[int]", "Optional[bool]", "Optional[datetime]"]:
            self.check(f"value: {annotation}", ("null", "None"), ("", SKIPPED))
        self.check("value: Optional[str]", ("null", "null"))

    def test_an_empty_payload_is_skipped_unless_it_is_a_value(self) -> None:
        for annotation in ["bool", "Optional[bool]", "Optional[datetime]", "Literal['on', 'off']"]:
            self.check(f"value: {annotation}", ("", SKIPPED))
        self.check("value: str", ("", ""))

    def test_a_json_field_takes_what_a_whole_payload_takes(self) -> None:
        for annotation, given, expected in [
            ("float", "317.39", "317.39"),
            ("int", "12.0", "12"),
            ("int", "1782964800123456789", "1782964800123456789"),
            ("bool", "ON", "True"),
            ("bool", 0, "False"),
            ("str", 17, "17"),
            ("timedelta", "90", "0:01:30"),
            ("Literal[1, 2]", "2", "2"),
            ("list[float]", ["1", 2], "[1.0, 2.0]"),
            ("Union[bool, float]", "OFF", "False"),
        ]:
            self.check(f"*, value: {annotation}", ({"value": given}, expected))

    def test_a_union_keeps_what_fits_as_it_is(self) -> None:
        self.check("*, value: Union[float, str]", ({"value": "1"}, "1"), ({"value": 1}, "1.0"))
        self.check("*, value: Union[bool, int]", ({"value": 1}, "1"))

    def test_a_stored_value_stays_strict(self) -> None:
        harness = harness_with("value: str", ("#MEMBERS", "kept: str = ''"))
        harness.set_state("home/device", "x", "kept", "7")
        harness.reload(load(DEVICE, ("PARAMETER", "value: str"), ("#MEMBERS", "kept: int = 0")))
        with self.assertRaisesRegex(TypeError, "old type"):
            harness.state("home/device", "x", "kept")

    def test_a_time_has_the_offset_of_the_applications_zone(self) -> None:
        spellings = ["2026-07-01T21:00:00", 1782964800, 1782964800000, "2026-07-02T04:00:00.000Z"]
        self.check("*, value: datetime", *(({"value": it}, "2026-07-01 21:00:00-07:00") for it in spellings))
        self.check("value: datetime", ("0001-01-01T00:00:00Z", "0001-01-01 00:00:00+00:00"))

    def test_times_around_the_end_of_summer_time_subtract_as_time_has_passed(self) -> None:
        harness = harness_with("*, a: datetime, b: datetime", ("str(value)", "str(b - a)"))
        effects = harness.publish("in/x/y", {"a": "2026-11-01T00:00", "b": "2026-11-01T03:00"})
        self.assertEqual(effects.published, [("out", "4:00:00")])


class MisspeltKeys(unittest.TestCase):
    def test_a_skipped_record_names_the_nearest_key(self) -> None:
        effects = harness_with("*, power: bool").publish("in/x/y", {"Time": 1, "POWER": "ON"})
        self.assertRegex(effects.skipped[0], r'needs `power`, but the record has Time, POWER.*Key\("POWER"\)')

    def test_a_key_that_is_nested_is_named(self) -> None:
        for parameter in ["*, Power: float", "*, watts: Annotated[float, Key('ENERGY.Power')]"]:
            effects = harness_with(parameter).publish("in/x/y", {"ENERGY": {"Power": 1}})
            self.assertIn('`Power` is within "ENERGY"', effects.skipped[0])
        with self.assertWarnsRegex(UserWarning, '`value` is within "ENERGY"'):
            harness_with("*, value: float = 0").publish("in/x/y", {"ENERGY": {"value": 1}})

    def test_a_text_that_takes_the_object_with_its_key_is_named(self) -> None:
        with self.assertWarnsRegex(UserWarning, r"write `\*` before it"):
            harness_with("value: str").publish("in/x/y", {"value": "ON"})

    def test_a_default_does_not_hide_a_key_that_nearly_matches(self) -> None:
        harness = harness_with("value: Params")
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            for payload in [{"switch:1": {}, "battery": 9}, {"switch:0": {}}, {"switch:0": {}}]:
                harness.publish("in/x/y", payload)
        self.assertEqual(len(caught), 1)
        self.assertRegex(str(caught[0].message), r'Params: `switch_0` has its default.*Key\("switch:0"\)')
        self.assertIn(
            "with `from typing import Annotated` and `from fogfun import Key`", str(caught[0].message)
        )


class Annotations(unittest.TestCase):
    def result(self, parameter: str, payload: Any, definitions: str = "", members: str = "") -> str:
        harness = harness_with(parameter, ("#DEFINITIONS", definitions), ("#MEMBERS", members))
        return str(harness.publish("in/x/y", payload).published[0].value)

    def test_a_member_hides_no_type_that_is_written_before_it(self) -> None:
        members = "seen: set[str] = set()\n    def set(self): pass"
        self.assertEqual(self.result("value: int", 1, members=members), "1")

    @unittest.skipIf(sys.version_info < (3, 12), "`type` and `class Box[T]` need Python 3.12")
    def test_aliases_and_generic_dataclasses(self) -> None:
        for parameter, payload, definitions, expected in [
            ("value: Percent", "50", "type Percent = int", "50"),
            ("value: Pair[float]", [1, 2], "type Pair[T] = tuple[T, T]", "(1.0, 2.0)"),
            ("value: Tree", [1, [2]], "type Tree = float | list[Tree]", "[1.0, [2.0]]"),
            ("*, value: Fine", {"PM2.5": 1}, "type Fine = Annotated[float, Key('PM2.5')]", "1.0"),
            ("value: Box[float]", {"it": 1}, "@dataclass\nclass Box[T]:\n    it: T", "Box(it=1.0)"),
        ]:
            with self.subTest(definitions):
                self.assertEqual(self.result(parameter, payload, definitions), expected)

    @unittest.skipIf(sys.version_info < (3, 12), "`type` needs Python 3.12")
    def test_an_alias_that_contains_itself_converts_each_level(self) -> None:
        for container, payload, expected in [
            ("dict[str, Tree]", {"a": {"b": 2}}, "{'a': {'b': 2.0}}"),
            ("frozenset[Tree]", [[2]], "frozenset({frozenset({2.0})})"),
        ]:
            with self.subTest(container):
                definition = f"type Tree = float | {container}"
                self.assertEqual(self.result("value: Tree", payload, definition), expected)

    @unittest.skipIf(sys.version_info < (3, 12), "`type` needs Python 3.12")
    def test_an_alias_that_contains_itself_checks_each_level_of_a_field(self) -> None:
        members = "tree: Tree = 0.0\n    def grow(self): self.tree = [['leaf']]"
        definition = "type Tree = float | list[Tree]"
        harness = harness_with("value: int", ("#DEFINITIONS", definition), ("#MEMBERS", members))
        with self.assertRaisesRegex(TypeError, "tree.* must be a number or a list"):
            harness.call("home/device", "x", "grow")

    @unittest.skipIf(sys.version_info < (3, 14), "annotations are deferred since Python 3.14")
    def test_deferred_annotations(self) -> None:
        members = """led: ClassVar[LED | None] = None
    date: date | None = None
    def off(self, when: date) -> LED | None: self.date = when"""
        harness = harness_with("value: int", ("#MEMBERS", members))
        harness.publish("in/x/y", 1)
        harness.call("home/device", "x", "off", harness.now.date())
        self.assertEqual(harness.state("home/device", "x", "date"), harness.now.date())


class Results(unittest.TestCase):
    def test_the_typed_value_does_not_depend_on_the_placeholders_of_the_topic(self) -> None:
        rows: list[tuple[str, Any, Any]] = [
            ("bool", False, "false"),
            ("int", 5, "5"),
            ("str", "5", "5"),
            ("bytes", b"5", "5"),
            ("bytes", b"\xff", b"\xff"),
            ("dict", {"state": "OFF"}, '{"state": "OFF"}'),
            ("Union[float, str]", "off", "off"),
            ("int", None, None),
        ]
        for annotation, value, text in rows:
            members = f"own = Output('own/{{zone}}', {annotation}); plain = Output('{{id}}', {annotation})"
            calls = f"self.own({value!r}, zone='a'); self.plain({value!r})"
            harness = harness_with("value: str", ("#MEMBERS", members), ("self.out(str(value))", calls))
            with self.subTest(annotation, value=value):
                own, plain = harness.publish("in/x/hall", "").published
                self.assertEqual(own, ("own/a", text))
                self.assertEqual([own.typed_value, plain.typed_value], [value, value])
