"""What a class stores comes back as it was, also through edits of its dataclasses."""

from __future__ import annotations

import contextlib
import enum
import io
import os
import random
import unittest
import uuid
from dataclasses import dataclass, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Callable, Literal, NamedTuple, Optional, Union

from fogfun import App, Function, Key, Output, on_request
from fogfun.testing import Harness

from tests.support import load, quick_or_thorough

ROUNDS = quick_or_thorough(40, 2000)


class Colour(enum.Enum):
    RED = (255, 0, 0)
    GREY = (9, 9, 9)


class Mode(enum.Enum):
    ECO = "eco"
    HOT = "hot"


class Kind(NamedTuple):
    hint: Any
    draw: Callable[[], Any]
    is_hashable: bool = True


class Kinds:
    """Draws types of the reference's table, and values of them."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        pick = self.random.choice
        self.keys = [
            Kind(bool, lambda: pick([True, False])),
            Kind(int, lambda: pick([0, -1, 2**63 - 1, self.random.getrandbits(60)])),
            Kind(float, lambda: pick([0.0, 1e300, 5e-324, self.random.uniform(-9, 9)])),
            Kind(str, lambda: pick(["", "7", "true", 'ä\n"😀', "x" * 200])),
            Kind(Decimal, lambda: Decimal(pick(["0.10", "-1E+400", "Infinity", "16.30"]))),
            Kind(datetime, self.datetime),
            Kind(date, lambda: self.datetime().date()),
            Kind(time, lambda: self.datetime().timetz()),
            Kind(timedelta, lambda: timedelta(microseconds=self.random.randrange(-(10**15), 10**15))),
            Kind(Mode, lambda: pick(list(Mode))),
            Kind(Literal[1, 2], lambda: pick([1, 2])),
            Kind(Annotated[bytes, Key(base64=True)], self.bytes),
        ]
        self.scalars = [
            *self.keys,
            Kind(bytes, self.bytes),
            Kind(Colour, lambda: pick(list(Colour))),
            Kind(Union[float, str], lambda: pick([1.5, "1.5", "unavailable"])),
            Kind(set, lambda: {("a", (1, 2)), self.random.random()}, is_hashable=False),
            Kind(Any, lambda: pick([None, 1, {"a": [1.5, None, "b"]}]), is_hashable=False),
        ]

    def bytes(self) -> Any:
        return self.random.randbytes(self.random.randrange(5))

    def datetime(self) -> Any:
        seconds = self.random.choice([None, 0, -8 * 3600, 3208])
        zone = None if seconds is None else timezone(timedelta(seconds=seconds))
        return datetime(2, 1, 1, tzinfo=zone) + timedelta(microseconds=self.random.randrange(3 * 10**17))

    def kind(self, depth: int) -> Kind:
        if depth == 0:
            return self.random.choice(self.scalars)
        one = self.kind(depth - 1)
        other = self.kind(self.random.randrange(depth))
        key = self.random.choice(self.keys)
        attributes = [("one", one.hint), ("other", Annotated[other.hint, Key("PM2.5")])]
        cls = make_dataclass("Pair", attributes, frozen=True)
        both_hash = one.is_hashable and other.is_hashable

        def some() -> list[Any]:
            return [one.draw() for _ in range(self.random.randrange(4))]

        kinds = [
            Kind(list[one.hint], some, is_hashable=False),
            Kind(tuple[one.hint, ...], lambda: tuple(some()), one.is_hashable),
            Kind(tuple[one.hint, other.hint], lambda: (one.draw(), other.draw()), both_hash),
            Kind(dict[key.hint, one.hint], lambda: {key.draw(): it for it in some()}, is_hashable=False),
            Kind(Optional[one.hint], lambda: self.random.choice([None, one.draw()]), one.is_hashable),
            Kind(cls, lambda: cls(one.draw(), other.draw()), both_hash),
        ]
        if one.is_hashable:
            kinds.append(Kind(set[one.hint], lambda: set(some()), is_hashable=False))
            kinds.append(Kind(frozenset[one.hint], lambda: frozenset(some())))
        return self.random.choice(kinds)


class RoundTrip(unittest.TestCase):
    def test_each_type_returns_from_a_field_and_from_a_timer(self) -> None:
        first = int(os.environ.get("SEED", "0"))
        for seed in range(first, first + ROUNDS):
            kinds = Kinds(seed)
            kind = kinds.kind(seed % 4)
            default = kind.draw()
            value = kind.draw()
            with self.subTest(seed=seed, hint=kind.hint):
                self.assertEqual(self.returned(kind.hint, default, value), [default, value, value])

    def returned(self, hint: Any, default: Any, value: Any) -> list[Any]:
        seen = []

        def keep(self: Any) -> None:
            seen.append(self.kept)
            self.kept = value
            self.after(1).later(value)

        def later(self: Any, argument: Any) -> None:
            seen.extend([self.kept, argument])

        later.__annotations__ = {"argument": hint}
        app = App("round")
        body = {"__annotations__": {"kept": hint}, "kept": default, "keep": keep, "later": later}
        type("Trip", (Function,), body, app=app)
        harness = Harness(app, module=False)
        harness.call("round/trip", "x", "keep")
        harness.advance(1)
        return seen


METER = """from collections import defaultdict
from dataclasses import *
from datetime import *
from typing import *
from fogfun import *
app = App("home")
class Berlin(tzinfo):
    def utcoffset(self, date):
        return None if date is None else timedelta(hours=1)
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
RENAMED = ("kwh: float", "energy: float")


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

    def test_a_value_that_would_not_return_is_refused_with_its_place(self) -> None:
        for annotation, value, expected in [
            ("Any", "{'a': [{1: 2}]}", "only strings as keys"),
            ("timedelta", "timedelta(days=36_501, microseconds=1)", "whole seconds"),
            ("Union[str, date]", "date(2027, 1, 1)", "distinct in JSON"),
            ("Totals", "Totals('much')", "`other.kwh` must be a number"),
            ("Totals", "5", "`other` must be a `Totals`, but is 5$"),
        ]:
            self.start_with(f"Optional[{annotation}] = None")
            with self.subTest(value), self.assertRaisesRegex(TypeError, expected):
                self.do(f"self.other = {value}")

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

    def test_the_first_advice_for_a_new_attribute_is_a_default(self) -> None:
        self.start()
        self.do("self.days.append(Totals())")
        self.edit(("kwh: float = 0", "size: str\n    kwh: float = 0"), ("= Totals()", "= Totals('M')"))
        with self.assertRaisesRegex(TypeError, "To keep it, give `size` a default. You lose it if"):
            self.do("self.days")

    def test_an_attribute_of_an_old_type_is_named(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        self.edit(("kwh: float = 0", "kwh: str = ''"))
        with self.assertRaisesRegex(TypeError, "old type.*`totals.kwh` must be a string"):
            self.do("self.totals")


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

    def test_post_init_runs_at_each_load_but_changes_no_stored_attribute(self) -> None:
        post_init = """
    parts: list[int] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=dict)
    def __post_init__(self):
        self.kwh /= 10
        self.parts.append(1)
        self.counts = defaultdict(int, self.counts)
        self.has_run = True"""
        self.start(("readings: int = 0", "readings: int = 0" + post_init))
        self.do("self.totals = Totals(215)")
        for _ in range(2):
            self.do("assert self.totals.has_run; self.totals.counts['a'] += 1")
        self.assertRegex(self.field("totals"), r"kwh=21.5, readings=0, parts=\[1\], counts=.*{'a': 2}")

    def test_an_assignment_that_would_lose_data_is_refused(self) -> None:
        for annotation, value, remedy in [
            ("list[Totals] = []", "[Solar()]", r"`other\[0\]` must be.*write `Totals \| Solar`"),
            ("Optional[date] = None", "datetime(2027, 1, 1, 12)", r"write `.date\(\)`"),
            ("Optional[time] = None", "time(7, tzinfo=Berlin())", "lose its zone"),
            ("Optional[timedelta] = None", "timedelta.max", "whole seconds"),
            ("Totals = Totals()", "Totals(); self.other.kwhh = 5", "its `kwhh` would not be stored"),
        ]:
            self.start(("other: int = 0", f"other: {annotation}"))
            with self.subTest(annotation), self.assertRaisesRegex(TypeError, remedy):
                self.do(f"self.other = {value}")

    def test_a_dataclass_that_could_not_be_made_again_is_refused(self) -> None:
        self.start(
            ("class Meter", "@dataclass\nclass Raw:\n    scale: InitVar[int]\nclass Meter"),
            ("other: int = 0", "other: Optional[Raw] = None"),
        )
        with self.assertRaisesRegex(TypeError, "give an `InitVar` a default"):
            self.do("self.other = Raw(10)")

    def test_a_field_for_a_window_takes_a_weighted_one(self) -> None:
        self.start(("other: int = 0", "other: Optional[Window] = None"))
        self.do("self.other = WeightedWindow(self.now, self.now, 1, 2, 2, 2, 2, 2, 7, 2)")
        self.assertRegex(self.field("other"), r"^Window\(.*last=7.0\)$")

    def test_a_union_takes_a_time_of_the_hour_that_repeats(self) -> None:
        self.start(("other: int = 0", "other: Union[int, datetime, list[datetime]] = 0"))
        for fold, offset in enumerate(["+02:00", "+01:00"]):
            moment = f"datetime(2027, 10, 31, 2, 30, fold={fold}, tzinfo=ZoneInfo('Europe/Berlin'))"
            for value, read in [(moment, "self.other"), (f"[{moment}]", "self.other[0]")]:
                self.do(f"from zoneinfo import ZoneInfo; self.other = {value}")
                self.do(f"assert {read}.isoformat() == '2027-10-31T02:30:00{offset}'")

    def test_a_union_returns_a_subclass_as_itself(self) -> None:
        for annotation in ["Union[Totals, Solar]", "Union[Solar, Totals]"]:
            self.start(("list[Totals]", f"list[{annotation}]"))
            self.do("self.days = [Solar(panels=3), Totals()]")
            expected = "[Solar(kwh=0.0, readings=0, panels=3), Totals(kwh=0.0, readings=0)]"
            self.assertEqual(self.field("days"), expected)

    def test_a_key_keeps_the_stored_name_of_an_attribute_and_of_a_field(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7; self.other = 3")
        self.edit(
            ("kwh: float", "energy: Annotated[float, Key('kwh')]"),
            ("other: int", "new: Annotated[int, Key('other')]"),
        )
        self.assertEqual((self.field("totals"), self.field("new")), ("Totals(energy=7.0, readings=0)", "3"))

    def test_an_attribute_that_gets_a_key_keeps_its_value(self) -> None:
        self.start()
        self.do("self.totals.kwh = 7")
        self.edit(("kwh: float", "kwh: Annotated[float, Key('Total')]"))
        self.assertEqual(self.do("self.out(self.totals)"), [{"Total": 7.0, "readings": 0}])


class UnusedAttributes(Meters):
    def setUp(self) -> None:
        self.start()
        self.do("self.totals = Totals(9); self.days = [Totals(1), Totals(2)]; self.rooms['a'] = Totals(3)")
        self.edit(RENAMED)
        quiet = contextlib.redirect_stderr(io.StringIO())
        self.log = quiet.__enter__()
        self.addCleanup(quiet.__exit__, None, None, None)

    def after_going_back(self, code: str, name: str) -> str:
        self.do(code)
        self.edit()
        return self.field(name).replace("Totals", "").replace("kwh=", "").replace("readings=", "")

    def test_a_change_in_place_keeps_them_and_no_output_has_them(self) -> None:
        self.assertEqual(self.do("self.out(self.totals)"), [{"energy": 0.0, "readings": 0}])
        self.assertEqual(self.after_going_back("self.totals.readings += 1", "totals"), "(9.0, 1)")

    def test_no_message_has_them(self) -> None:
        self.edit(RENAMED, ("    def run", "    def later(self, totals: Totals): pass\n    def run"))
        for code in ["pass", "self.totals = self.totals"]:
            effects = self.harness.call("home/meter", "x", "run", f"{code}; self.after(1).later(self.totals)")
            self.assertEqual(effects.delayed[0][3]["args"], [{"energy": 0.0, "readings": 0}])

    def test_they_are_reported(self) -> None:
        # A process logs each name once, and may repeat this test.
        name = f"joules_{uuid.uuid4().hex}"
        self.harness = Harness(load(METER, ("kwh", name)), module=False)
        self.do("self.totals = Totals(9)")
        self.edit()
        self.do("self.totals, self.days")
        self.assertNotIn("`days`", self.log.getvalue())
        self.assertRegex(
            self.log.getvalue(), rf'`totals` of home/meter has the attribute `{name}`.*Key\("{name}"\)'
        )

    def test_a_copy_in_the_same_place_inherits_them(self) -> None:
        self.do("self.totals = replace(self.totals, readings=1)")
        self.do("self.days = [replace(day, readings=1) for day in self.days]")
        self.assertEqual(self.after_going_back("self.rooms['a'] = Totals(0, 1)", "rooms"), "{'a': (3.0, 1)}")
        self.assertRegex(self.field("totals") + self.field("days"), "kwh=9.0.*kwh=1.0.*kwh=2.0")

    def test_they_move_with_their_object(self) -> None:
        code = "self.days = [self.days[1], self.totals, Totals(0, 5)]"
        self.assertEqual(self.after_going_back(code, "days"), "[(2.0, 0), (9.0, 0), (0, 5)]")

    def test_a_copy_in_another_place_inherits_them(self) -> None:
        self.do("self.days[1].readings = 1")
        code = "self.days = [replace(day) for day in reversed(self.days)]"
        self.assertEqual(self.after_going_back(code, "days"), "[(2.0, 1), (1.0, 0)]")

    def test_an_object_that_moves_to_another_field_leaves_none_behind(self) -> None:
        code = "self.days.append(self.totals); self.totals = Totals()"
        self.assertEqual(self.after_going_back(code, "totals"), "(0, 0)")

    def test_a_new_item_of_a_sliding_list_inherits_none(self) -> None:
        code = "self.days = [*self.days[1:], Totals(0, 5)]"
        self.assertEqual(self.after_going_back(code, "days"), "[(2.0, 0), (0, 5)]")

    def test_they_also_survive_the_way_back(self) -> None:
        self.after_going_back("self.totals.energy = 4", "totals")
        self.do("self.totals.readings += 1")
        self.edit(RENAMED)
        self.assertEqual(self.field("totals"), "Totals(energy=4.0, readings=1)")

    def test_del_drops_them(self) -> None:
        code = "copy = replace(self.totals); del self.totals; self.totals = copy"
        self.assertEqual(self.after_going_back(code, "totals"), "(0, 0)")


@dataclass
class Report:
    pause: timedelta
    rooms: set[str]
    price: Annotated[Decimal, Key("€")]
    frame: Annotated[bytes, Key(base64=True)]
    serial: bytes
    mode: Mode
    days: dict[date, int]


REPORT = Report(timedelta(seconds=3), {"b", "a"}, Decimal("16.30"), b"\0\0\0", b"\n", Mode.ECO, {date.min: 1})
shop = App("shop")


class Line(Function, app=shop):
    typed = Output("typed", Report)
    untyped = Output("untyped", dict)
    points = Output("http://db/", dict, format="influx")

    @on_request
    def report(self) -> Report:
        self.typed(REPORT)
        self.untyped({"report": REPORT})
        return REPORT

    def keyed(self) -> None:
        self.untyped({date(2027, 3, 1): 1, 7: 2, "text": 3})

    def keyed_by_pair(self) -> None:
        self.untyped({(1, 2): 1})

    def point(self) -> None:
        self.points({"measurement": "m", "fields": {"price": REPORT.price}})


class Results(unittest.TestCase):
    def test_each_way_out_writes_the_same_json(self) -> None:
        expected = {
            "pause": 3.0,
            "rooms": ["a", "b"],
            "€": "16.30",
            "frame": "AAAA",
            "serial": "0a",
            "mode": "eco",
            "days": {"0001-01-01": 1},
        }
        effects = Harness(shop).request("/shop/line/x/report")
        self.assertEqual(effects.published, [("typed", expected), ("untyped", {"report": expected})])
        self.assertEqual(effects.reply, expected)

    def test_a_bare_dict_has_the_keys_that_an_annotated_one_may_have(self) -> None:
        expected = {"2027-03-01": 1, "7": 2, "text": 3}
        self.assertEqual(Harness(shop).call(Line, "x", "keyed").published, [("untyped", expected)])
        with self.assertRaisesRegex(TypeError, r"must be a string, but is \(1, 2\)"):
            Harness(shop).call(Line, "x", "keyed_by_pair")

    def test_a_decimal_in_a_point_stays_a_number(self) -> None:
        self.assertEqual(Harness(shop).call(Line, "x", "point").egress[0][1]["fields"], {"price": 16.3})
