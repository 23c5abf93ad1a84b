"""Pydantic's models as payloads, replies, answers and results. `.ci/run pydantic` installs Pydantic."""

from __future__ import annotations

import json
import unittest
from importlib.util import find_spec
from typing import Any

from fogfun import Refuse, Reject
from fogfun._checks.review import review
from fogfun._checks.schema import declarations
from fogfun.testing import Effects, Harness

from tests.support import DOOR, load, run_in

APP = """from datetime import date
from typing import Annotated, List, Literal, Optional, Union
import pydantic
from fogfun import *
__name__ = "home"  # Pydantic reads no attributes from a class of the module `builtins`.
app = App("home")
class Air(pydantic.BaseModel, strict=True):
    dust: int = pydantic.Field(alias="PM2.5", ge=0)
    day: date
    @pydantic.field_validator("dust")
    def capped(cls, dust):
        return min(dust, 500)
class Battery(pydantic.BaseModel):
    percent: int
class Secret(Battery):
    key: str = "secret"
class Cat(pydantic.BaseModel):
    kind: Literal["cat"]
class Dog(pydantic.BaseModel):
    kind: Literal["dog"]
    age: int
BY_KIND = pydantic.Field(discriminator="kind")
class Room(Function, app=app):
    result = Output("result", Air)
    anything = Output("anything", dict)
    service = Output("http://a/", Air, answer=Air)
    @on("air/{id}")
    def measured(self, air: Air):
        self.result(air)
    @on_request
    def echo(self, air: Air):
        return air
    def latest(self) -> Air:
        return Air(**{"PM2.5": 500, "day": date(2027, 1, 2)})
    def ask_service(self):
        self.ask(self.service, self.latest(), timeout=5).then(self.answered, 1)
    def ask_object(self):
        self.ask(Room.of("b").latest, timeout=5).then(self.answered, 1)
    def answered(self, answer: Union[Air, Failed], attempt: int):
        self.anything({"got": answer.reason if isinstance(answer, Failed) else answer})
"""
LOOKUP = """from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Dict, List, Optional, Set, Union
from zoneinfo import ZoneInfo
import pydantic
from fogfun import *
app = App("home")
FIRST = datetime(2027, 10, 31, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
SECOND = FIRST.replace(fold=1)
NAN = float("nan")
# Pydantic 2.0 cannot read a `SecretStr` from JSON.
Masked = Annotated[str, pydantic.PlainSerializer(lambda _: "***"), pydantic.Field(repr=False)]
Password = Masked if pydantic.VERSION.startswith("2.0.") else pydantic.SecretStr
@dataclass
class Visit:
    at: datetime
class Level(pydantic.BaseModel):
    metres: Optional[float]
class Report(pydantic.BaseModel):
    at: datetime
    part: TYPE
class Room(Function, app=app):
    seen = Output("seen", str)
    def report(self) -> ANSWER:
        return Report(at=SECOND, part=VALUE)
    def look_up(self):
        self.ask(Room.of("b").report, timeout=5).then(self.answered)
    def answered(self, answer: Union[Report, Failed]):
        self.seen(answer.model_dump_json())
"""
SENT = {"PM2.5": 900, "day": "2027-01-02"}
VALIDATED = {"PM2.5": 500, "day": "2027-01-02"}
NEGATIVE = {"PM2.5": -1, "day": "2027-01-02"}


def harness(*edits: tuple[str, str]) -> Harness:
    return Harness(load(APP, *edits, postponed=False))


def taking(parameter: str) -> Harness:
    return harness(("air: Air", parameter), ("self.result(air)", "self.anything({'got': air})"))


def reply(annotation: str, value: str) -> Any:
    edit = ("air: Air):\n        return air", f") -> {annotation}:\n        return {value}")
    return harness(edit).request("/home/room/a/echo", {}).reply


def look_up(hint: str, value: str, answer: str = "Report") -> Any:
    """Returns the JSON of the `Report` that another object has answered with."""
    app = load(LOOKUP, ("TYPE", hint), ("VALUE", value), ("ANSWER", answer), postponed=False)
    return published(Harness(app).call("home/room", "a", "look_up"))


def findings(parameter: str) -> Any:
    app = load(APP, ("echo(self, air: Air", f"echo(self, {parameter}"), postponed=False)
    return json.loads(review(app).removeprefix("# review: "))


def published(effects: Effects) -> Any:
    [(_, payload)] = effects.published
    return json.loads(payload) if isinstance(payload, str) else payload


@unittest.skipUnless(find_spec("pydantic"), "Pydantic is not installed")
class Models(unittest.TestCase):
    def test_aliases_and_validators_apply_from_a_payload_to_a_result(self) -> None:
        self.assertEqual(published(harness().publish("air/a", SENT)), VALIDATED)

    def test_a_text_that_is_not_utf_8_is_refused_only_if_the_model_takes_it(self) -> None:
        model = "class House(pydantic.BaseModel):\n    name: str = ''\n"
        edits = [("BY_KIND =", f"{model}BY_KIND ="), ("air: Air", "air: House")]
        house = harness(*edits, ("self.result(air)", "pass"))
        with self.assertRaisesRegex(Reject, r"`name`.*but is \['not UTF-8', \[75, 252"):
            house.publish("air/a", b'{"name": "K\xfcche"}')
        house.publish("air/a", b'{"room": "K\xfcche"}')

    def test_a_model_can_be_part_of_another_type(self) -> None:
        for parameter, payload, expected in [
            ("air: List[Air]", [SENT], [VALIDATED]),
            ("air: Optional[Air]", SENT, VALIDATED),
            ("air: Union[Battery, Air]", SENT, VALIDATED),
            ("air: pydantic.RootModel[List[Air]]", [SENT], [VALIDATED]),
            ("*, air: Air", {"air": SENT}, VALIDATED),
        ]:
            with self.subTest(parameter):
                self.assertEqual(published(taking(parameter).publish("air/a", payload)), {"got": expected})

    def test_a_model_can_refer_to_a_later_class(self) -> None:
        source = APP.replace('__name__ = "home"', "").replace("day: date", "day: 'Day'") + "Day = date"
        code = f"import app, fogfun.testing as it; it.Harness(app.app).publish('air/a', {SENT})"
        self.assertEqual(run_in({"app.py": source}, code), "")

    def test_a_refusal_names_the_field(self) -> None:
        for parameter, payload, expected in [
            ("air: Air", NEGATIVE, "`air` is not a valid `Air`: `PM2.5`: Input should be greater"),
            ("air: Air", {"PM2.5": 1}, "`day`: Field required"),
            ("air: List[Air]", [SENT, NEGATIVE], r"`air\[1\]` .* `PM2.5`"),
            ("air: Union[Battery, Air]", NEGATIVE, "`Battery.percent`: .*; `Air.PM2.5`"),
            ("air: Annotated[Union[Cat, Dog], BY_KIND]", {"kind": "dog"}, "`Dog`: `dog.age`: [^;]*$"),
            ("air: Annotated[Union[Cat, Dog, None], BY_KIND]", {"kind": "dog"}, "`Dog`: `dog.age`"),
        ]:
            with self.subTest(expected), self.assertRaisesRegex(Reject, expected):
                taking(parameter).publish("air/a", payload)

    def test_a_model_is_a_reply(self) -> None:
        self.assertEqual(harness().request("/home/room/a/echo", SENT).reply, VALIDATED)

    def test_pydantic_chooses_among_the_models_of_a_union(self) -> None:
        payload = {"percent": 1, "key": "a"}
        choice = f"pydantic.TypeAdapter(Union[Battery, Secret]).validate_python({payload})"
        expected = {"got": reply("object", choice)}
        for parameter in ["air: Union[Battery, Secret]", "air: Union[Battery, int, 'Secret', None]"]:
            with self.subTest(parameter):
                self.assertEqual(published(taking(parameter).publish("air/a", payload)), expected)

    def test_a_reply_has_only_the_declared_fields(self) -> None:
        for annotation, value, expected in [
            ("Battery", "Secret(percent=1)", {"percent": 1}),
            ("Secret", "Battery(percent=1)", {"percent": 1, "key": "secret"}),
            ("List[Battery]", "[Secret(percent=1)]", [{"percent": 1}]),
            ("Union[Air, Battery, Failed, None]", "Secret(percent=1)", {"percent": 1}),
            ("Union[dict, Battery]", "Secret(percent=1)", {"percent": 1}),
            ("Union[Battery, Secret]", "Secret(percent=1)", {"percent": 1, "key": "secret"}),
            ("Union[Battery, dict]", "{'percent': 1, 'key': 'a'}", {"percent": 1, "key": "a"}),
        ]:
            with self.subTest(annotation=annotation, value=value):
                self.assertEqual(reply(annotation, value), expected)

    def test_an_invalid_reply_fails_the_call(self) -> None:
        with self.assertRaisesRegex(TypeError, "`return` is not a valid `Battery`: `percent`"):
            reply("Battery", "Cat(kind='cat')")

    def test_other_replies_ignore_their_annotation(self) -> None:
        self.assertEqual(reply("int", "[1]"), [1])
        self.assertEqual(reply("'Unknown'", "[1]"), [1])
        self.assertEqual(reply("Battery", "'text'"), "text")
        self.assertEqual(reply("Battery", "{'percent': 'full'}"), {"percent": "full"})

    def test_a_result_has_only_the_declared_fields(self) -> None:
        for value in ["Secret(percent=1)", "{'percent': 1, 'key': 'a'}"]:
            with self.subTest(value):
                room = harness(('"result", Air', '"result", Battery'), ("result(air)", f"result({value})"))
                self.assertEqual(published(room.publish("air/a", SENT)), {"percent": 1})

    def test_check_warns_of_constraints_outside_a_model(self) -> None:
        for parameter in [
            "*, air: Annotated[int, pydantic.Field(ge=0)]",
            "*, air: int = pydantic.Field(1, ge=0)",
            "air: 'Optional[List[pydantic.PositiveInt]]'",
        ]:
            with self.subTest(parameter):
                found = findings(parameter)
                [warning] = found["unused_values"]
                self.assertRegex(warning, "Room.echo ignores .* `air`.* `BaseModel`")
                self.assertNotIn(warning, found["unserved"])

    def test_check_accepts_other_metadata(self) -> None:
        for parameter in [
            "air: Annotated[Air, pydantic.AfterValidator(lambda air: air)]",
            "air: Annotated[Literal['on'], Key('a'), pydantic.Field(description='b')]",
        ]:
            with self.subTest(parameter):
                self.assertEqual(findings(parameter)["unused_values"], [])

    def test_only_a_nested_object_gets_the_advice_about_fields(self) -> None:
        with self.assertRaisesRegex(Reject, r"write `\*`"):
            harness().publish("air/a", {"air": SENT})
        with self.assertRaisesRegex(Reject, "Field required$"):
            harness().publish("air/a", {"air": "air"})

    def test_a_client_learns_which_field_is_invalid(self) -> None:
        with self.assertRaisesRegex(Refuse, "`PM2.5`"):
            harness().request("/home/room/a/echo", NEGATIVE)

    def test_a_service_gets_a_model_and_answers_with_one(self) -> None:
        room = harness()
        [asked] = room.call("home/room", "a", "ask_service").asked
        self.assertEqual(asked.value, VALIDATED)
        self.assertEqual(published(room.answer("service", SENT)), {"got": VALIDATED})

    def test_an_invalid_answer_is_a_failure_that_names_the_field(self) -> None:
        room = harness()
        room.call("home/room", "a", "ask_service")
        self.assertIn("`PM2.5`", published(room.answer("service", NEGATIVE))["got"])

    def test_an_object_answers_with_a_model(self) -> None:
        self.assertEqual(published(harness().call("home/room", "a", "ask_object")), {"got": VALIDATED})

    def test_an_answer_of_an_object_cannot_lose_a_value(self) -> None:
        with self.assertRaisesRegex(TypeError, "reads its own JSON back"):
            harness(("(alias=", "(0, validation_alias=")).call("home/room", "a", "ask_object")

    def test_an_answer_that_cannot_be_read_back_says_so(self) -> None:
        edits = [("(alias=", "(serialization_alias="), ('{"PM2.5": 500,', '{"dust": 500,')]
        with self.assertRaisesRegex(TypeError, "reads its own JSON back.*use an `alias`"):
            harness(*edits).call("home/room", "a", "ask_object")

    def test_an_answer_can_hold_a_time_of_the_hour_that_repeats(self) -> None:
        first = "2027-10-31T02:30:00+02:00"
        second = "2027-10-31T02:30:00+01:00"
        for hint, value, expected in [
            ("datetime", "FIRST", first),
            ("List[datetime]", "[FIRST, SECOND]", [first, second]),
            ("Set[datetime]", "{SECOND}", [second]),
            ("Dict[datetime, datetime]", "{FIRST: SECOND}", {first: second}),
            ("Visit", "Visit(FIRST)", {"at": first}),
        ]:
            for answer in ["Report", "Union[int, Report]"]:
                with self.subTest(hint=hint, answer=answer):
                    self.assertEqual(look_up(hint, value, answer), {"at": second, "part": expected})

    def test_an_answer_that_would_change_names_the_field_and_no_alias(self) -> None:
        for hint, value, expected in [
            ("float", "NAN", "`part`"),
            ("Optional[float]", "NAN", "`part` would arrive with another value"),
            ("Password", "'topsecret'", "`part` would arrive"),
            ("List[Level]", "[Level(metres=1), Level(metres=NAN)]", r"`part\[1\].metres` would arrive"),
            ("Set[Optional[float]]", "{NAN}", "`part` would arrive"),
            ("dict", "{'at': FIRST}", r"`part\['at'\]` would arrive"),
        ]:
            for answer in ["Report", "Union[int, Report]"]:
                with self.subTest(hint=hint, answer=answer):
                    with self.assertRaisesRegex(TypeError, f"reads its own JSON back.*{expected}") as raised:
                        look_up(hint, value, answer)
                    self.assertNotRegex(str(raised.exception), "alias|topsecret")

    def test_a_dumped_model_leaves_out_none(self) -> None:
        edit = ("    percent: int\n", "    percent: int\n    volts: Optional[float] = None\n")
        dumped = 'Battery(percent=1).model_dump(mode="json", by_alias=True, exclude_none=True)'
        room = harness(edit, ("result(air)", f"anything({dumped})"), ("return air", f"return {dumped}"))

        self.assertEqual(published(room.publish("air/a", SENT)), {"percent": 1})
        self.assertEqual(room.request("/home/room/a/echo", SENT).reply, {"percent": 1})

    def test_the_field_of_the_other_package_is_named(self) -> None:
        with self.assertRaisesRegex(Exception, "this is Pydantic's `Field`"):
            harness(("    result =", "    n: int = pydantic.Field(0)\n    result ="))

        app = load(APP, ("    day: date\n", "    day: date\n    n: int = Field(0)\n"), postponed=False)
        self.assertIn("the default of `Air.n` is FogFun's `Field`", review(app))

    def test_the_stored_arguments_of_a_continuation_are_declared(self) -> None:
        methods = declarations(load(APP, postponed=False))["classes"]["home/room"]["methods"]
        self.assertEqual([it["type"] for it in methods["answered"]["parameters"]], [["Any"], ["int"]])

    def test_a_field_is_refused_with_advice(self) -> None:
        for field in ["last: Optional[Air] = None", "all: List[Air] = []"]:
            with self.subTest(field), self.assertRaisesRegex(Exception, "`Air` cannot be .* use a dataclass"):
                harness(("    result =", f"    {field}\n    result ="))


class OtherApplications(unittest.TestCase):
    def test_pydantic_is_not_imported(self) -> None:
        files = {"app.py": DOOR, "pydantic.py": "print('imported')"}
        code = "import app, fogfun.testing as it; it.Harness(app.app).publish('door/a', 'open')"
        self.assertEqual(run_in(files, code), "")
