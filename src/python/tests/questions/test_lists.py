"""Lists of objects, as the harness answers them with the node's code."""

from __future__ import annotations

import json
import unittest
from typing import Any
from unittest import mock

from fogfun._checks.schema import declarations
from fogfun.testing import Harness

from tests.support import load

APP = """from collections import deque
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fogfun import *
app = App("club", zone="Europe/Berlin")
class Level(Enum):
    GUEST = "guest"
    FULL = "full"
@dataclass
class Row:
    id: str
    name: str
    seen: datetime | None
    fee: Decimal
class Member(Function, app=app):
    name: str = Field("", name="full_name")
    cents: int = 5
    fee: Decimal = Decimal("9.50")
    level: Level = Level.GUEST
    seen: datetime | None = None
    inside: bool = Field(False, expires=60)
    days: set[date] = set()
    loans: dict[int, str] = {}
    recent: deque[float] = deque(maxlen=200)
    def join(self):
        self.name = self.id.title()
    def fill(self):
        self.cents = 700
        self.fee = Decimal("10")
        self.level = Level.FULL
        self.seen = datetime(2027, 1, 1, 12, 30, tzinfo=timezone(timedelta(hours=1)))
        self.days.add(date(2027, 1, 2))
        self.loans[3] = "drill"
        self.recent.extend(number / 7 for number in range(200))
    def enter(self):
        self.inside = True
class Desk(Function, app=app):
    @on_request
    def show(self):
        return self.ask(SELECTION, timeout=5).then(self.found)
    def found(self, members: Found[dict] | Failed):
        return members if members else Refuse(members.reason)
"""


def club(selection: str, *edits: tuple[str, str]) -> Harness:
    harness = Harness(load(APP, ("SELECTION", selection), *edits))
    for id in ("m10", "m9", "jürgen"):
        harness.call("club/member", id, "join")
    harness.call("club/member", "m9", "fill")
    return harness


def reply(harness: Harness) -> Any:
    return next(
        value
        for function, _, value in harness.request("/club/desk/a/show").messages
        if function == "fogfun/http"
    )


def ids(selection: str) -> list[str]:
    return [row["id"] for row in reply(club(selection))["rows"]]


class Lists(unittest.TestCase):
    def test_a_page_has_its_columns_with_defaults_and_the_total(self) -> None:
        found = reply(club('Member.all("name", "cents", "id").order_by("-cents").limit(2)'))
        rows = [{"id": "m9", "name": "M9", "cents": 700}, {"id": "jürgen", "name": "Jürgen", "cents": 5}]
        self.assertEqual(found, {"rows": rows, "total": 3})
        self.assertEqual(ids("Member.all().limit(5, skip=1)"), ["m9", "m10"])
        self.assertEqual(reply(club("Member.all().limit(0)")), {"rows": [], "total": 3})

    def test_conditions_compare_by_the_declared_type(self) -> None:
        for condition in [
            '"cents", ">", 60',
            '"fee", ">", Decimal("9.5")',
            "level=Level.FULL",
            '"seen", "!=", None',
            '"seen", "<", datetime(2027, 1, 1, 12, tzinfo=timezone.utc)',
            "seen=datetime(2027, 1, 1, 12, 30)",
            '"days", "contains", date(2027, 1, 2)',
            '"loans", "contains", 3',
            '"recent", "contains", 1 / 7',
            '"name", "contains", "m9", cents=700',
            '"id", "<", "m10").where("id", ">", "k"',
        ]:
            with self.subTest(condition):
                self.assertEqual(ids(f"Member.all().where({condition})"), ["m9"])

    def test_rows_become_dataclasses(self) -> None:
        edits = [("Found[dict]", "Found[Row]"), ("return members if", "return repr(members.rows[0]) if")]
        row = reply(club('Member.all("name", "seen", "fee").order_by("seen")', *edits))
        self.assertRegex(row, r"Row\(id='m9', name='M9', seen=datetime.*fee=Decimal\('10'\)")

    def test_an_expired_field_has_its_default_and_makes_no_object(self) -> None:
        harness = club('Member.all("inside").where("id", ">", "k")')
        for id in ("m9", "visitor"):
            harness.call("club/member", id, "enter")
        self.assertEqual([row["inside"] for row in reply(harness)["rows"]], [True, False, True])
        harness.advance(61)
        self.assertEqual([row["inside"] for row in reply(harness)["rows"]], [False, False])

    def test_a_mistake_raises_in_its_line(self) -> None:
        for selection, words in [
            ('Member.all("nam")', "no field `nam`"),
            ('Member.all(["name"])', "no field"),
            ('Member.all().where(cents="5")', "`cents` must be a whole number"),
            ('Member.all().where("cents", "=", 5)', "not an operator"),
            ('Member.all().where("cents > 5")', "write `where"),
            ('Member.all().where("seen", "<", None)', "only `==` and `!=`"),
            ('Member.all().where("cents", "contains", 5)', "`contains` needs"),
            ('Member.all().where("days", "contains", "monday")', "must be a `date`"),
            ('Member.all().where("days", "<", set())', "no order"),
            ('Member.all().order_by("-loans")', "no order"),
            ('Member.all().order_by("name").order_by("cents")', "has one order"),
            ("Member.all().limit(-1)", "number of rows"),
            ("Member.all()" + ".where(cents=1)" * 17, "at most 16"),
        ]:
            with self.subTest(selection), self.assertRaisesRegex(Exception, words):
                reply(club(selection))

    def test_a_decimal_compares_with_a_whole_number(self) -> None:
        self.assertEqual(ids('Member.all().where("fee", ">=", 10)'), ["m9"])

    def test_each_attribute_of_a_row_must_be_listed(self) -> None:
        with self.assertRaisesRegex(TypeError, "have no `fee`: add it to `all`"):
            reply(club('Member.all("name", "seen")', ("Found[dict]", "Found[Row]")))

    def test_the_continuation_must_name_found_and_the_declarations_name_it(self) -> None:
        with self.assertRaisesRegex(TypeError, r"Found\[dict\] \| Failed"):
            reply(club("Member.all()", ("Found[dict] | Failed", "dict | Failed")))
        objects = declarations(load(APP, ("SELECTION", "Member.all()")))["objects"]
        self.assertEqual([it["list_continuations"] for it in objects.values()], [[], ["found"]])

    def test_without_the_feature_the_list_is_rejected_and_the_node_gets_no_question(self) -> None:
        harness = club("Member.all()", ("Refuse(members.reason)", "[members.rejected, members.reason]"))
        with mock.patch("fogfun._calls.context._LISTS", 999):
            messages = harness.request("/club/desk/a/show").messages
        self.assertNotIn("fogfun/all", [function for function, _, _ in messages])
        self.assertRegex(json.dumps(messages[-1][2]), "true.*upgrade all boards")

    def test_the_timer_shows_the_question_in_words(self) -> None:
        harness = club('Member.all("name").where("cents", ">", 0).order_by("-cents").limit(5, skip=10)')
        self.assertEqual(
            harness.request("/club/desk/a/show").delayed[0][3]["waits_for"],
            "the list of club/member (name) where cents > 0 order by -cents limit 5 skip 10, then found()",
        )

    def test_a_class_may_have_its_own_all(self) -> None:
        own = ("    def enter(self):", "    def all(self):\n        self.cents = 0\n    def enter(self):")
        harness = club("Desk.all()", own)
        harness.call("club/member", "m9", "all")
        self.assertEqual(harness.state("club/member", "m9", "cents"), 0)
