"""What a class stores comes back as it was, also through edits of its dataclasses."""

from __future__ import annotations

import unittest
from datetime import date, datetime, timezone
from typing import Any

from fogfun import App, Function, Output
from fogfun.testing import Harness

from loading import load

METER = """from collections import defaultdict
from dataclasses import *
from datetime import *
from typing import *
from zoneinfo import ZoneInfo
from fogfun import *
app = App("home")
@dataclass
class Totals:
    kwh: float = 0
    readings: int = 0
@dataclass
class Solar(Totals):
    panels: int = 1
class Meter(Function, app=app):
    totals: Totals = Totals()
    days: list[Totals] = []
    rooms: dict[str, Totals] = {}
    other: int = 0
    out = Output("out", Totals)
    def run(self, code: str):
        exec(code)
"""


class Meters(unittest.TestCase):
    def start(self, *edits: tuple[str, str]) -> None:
        self.harness = Harness(load(METER, *edits, postponed=False), module=False)

    def edit(self, *edits: tuple[str, str]) -> None:
        self.harness.reload(load(METER, *edits))

    def do(self, code: str) -> list[Any]:
        return [value for _, value in self.harness.call("home/meter", "x", "run", code).egress]

    def field(self, name: str) -> str:
        return repr(self.harness.state("home/meter", "x", name))


class Types(Meters):
    def start_with(self, declaration: str, *edits: tuple[str, str]) -> None:
        imports = ("app =", "from decimal import Decimal\nT = TypeVar('T')\napp =")
        self.start(imports, ("other: int = 0", f"other: {declaration}"), *edits)

    def test_a_value_returns_as_it_was(self) -> None:
        box = ("class Meter", "@dataclass\nclass Box(Generic[T]):\n    it: Union[T, int]\nclass Meter")
        for annotation, value in [
            ("Decimal", "Decimal('0.10')"),
            ("Any", "{'a': [{'b': 1}]}"),
            ("Union[int, Totals, str]", "'text'"),
            ("Union[Totals, dict[str, float]]", "{'a': 1.0}"),
            ("Box[date]", "Box(date(2027, 1, 1))"),
            ("datetime", "datetime(1890, 1, 1, tzinfo=timezone(timedelta(seconds=3208)))"),
            ("timedelta", "timedelta(days=36_500, microseconds=1)"),
            ("timedelta", "timedelta(days=36_501)"),
        ]:
            with self.subTest(value):
                self.start_with(f"Optional[{annotation}] = None", box)
                self.do(f"self.other = {value}")
                self.do(f"assert repr(self.other) == repr({value}), self.other")

    def test_a_decimal_is_stored_as_its_text(self) -> None:
        self.start_with("Decimal = Decimal(0)")
        self.do("self.other = Decimal('0.10')")
        self.edit(("other: int = 0", "other: str = ''"))
        self.assertEqual(self.field("other"), "'0.10'")

    def test_a_stored_unix_time_can_become_a_datetime(self) -> None:
        self.start()
        self.do("self.other = 86_400")
        self.edit(("other: int = 0", "other: Optional[datetime] = None"))
        self.assertEqual(self.field("other"), repr(datetime(1970, 1, 2, tzinfo=timezone.utc)))


class Dataclasses(Meters):
    def test_an_attribute_that_the_constructor_does_not_take_is_stored(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        self.edit(("readings: int = 0", "readings: int = 0\n    peak: int = field(default=1, init=False)"))
        self.do("self.totals.peak += 1")
        self.assertEqual(self.field("totals"), "Totals(kwh=7.0, readings=0, peak=2)")

    def test_post_init_changes_no_stored_attribute_that_has_got_a_key(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        post_init = ("readings: int = 0", "readings: int = 0\n    def __post_init__(self): self.kwh = None")
        self.edit(("kwh: float", "kwh: Annotated[Optional[float], Key('Total')]"), post_init)
        for _ in range(2):
            self.do("assert self.totals.kwh == 7; self.totals.readings += 1")

    def test_post_init_cannot_give_a_stored_attribute_another_type(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        post_init = "\n    def __post_init__(self): self.kwh = self.kwh and 'much'"
        self.edit(("readings: int = 0", "readings: int = 0" + post_init))
        self.assertEqual(self.field("totals"), "Totals(kwh=7.0, readings=0)")

    def test_an_attribute_does_not_take_the_value_of_one_whose_key_is_its_name(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        keys = "energy: Annotated[float, Key('kwh')] = 0\n    kwh: Annotated[float, Key('solar')]"
        self.edit(("kwh: float", keys))
        self.assertEqual(self.field("totals"), "Totals(energy=7.0, kwh=0, readings=0)")

    def test_a_private_or_cached_attribute_need_not_be_declared(self) -> None:
        cached = "readings: int = 0\n    @cached_property\n    def wh(self): return self.kwh * 1000"
        self.start(("app =", "from functools import cached_property\napp ="), ("readings: int = 0", cached))
        self.do("self.totals.kwh = 7; self.totals._seen = self.totals.wh")
        self.assertEqual(self.field("totals"), "Totals(kwh=7.0, readings=0)")


shop = App("shop")


class Line(Function, app=shop):
    untyped = Output("untyped", dict)

    def keyed(self) -> None:
        self.untyped({date(2027, 3, 1): 1, 7: 2, "text": 3})


class Results(unittest.TestCase):
    def test_a_bare_dict_has_the_keys_that_an_annotated_one_may_have(self) -> None:
        expected = {"2027-03-01": 1, "7": 2, "text": 3}
        self.assertEqual(Harness(shop).call(Line, "x", "keyed").published, [("untyped", expected)])
