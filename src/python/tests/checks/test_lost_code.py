"""Code that would never run, and a result that never comes, are errors."""

from __future__ import annotations

import unittest
import warnings

from fogfun.testing import Harness

from tests.support import DOOR, load, run_in

CELLAR = """from fogfun import *
from app import app
class Cellar(Function, app=app):
    @on("leak/{id}")
    def leak(self, wet: bool): pass
"""
HIDING = "def logged(method):\n    def inner(self): return method(self)\n    return inner\nclass Door"
PRINT = "import app; from fogfun._checks.review import unserved; print(*unserved(app.app), sep='\\n', end='')"


class LostInputs(unittest.TestCase):
    def test_each_is_named_with_its_cause(self) -> None:
        importing = DOOR + "import cellar"
        for app, cellar, expected in [
            (
                DOOR.replace("def still_open", "def moved(self): pass\n    def still_open"),
                "",
                "app.py:6: Door.moved .*line 13 has the same name",
            ),
            (
                DOOR.replace("class Door", HIDING).replace("    @on", "    @logged\n    @on"),
                "",
                "functools.wraps",
            ),
            (DOOR.replace("    @on", "    @staticmethod\n    @on"), "", "replaces the method"),
            (DOOR + "@on('a/{id}')\ndef loose(self): pass", "", "app.py:15: loose .*Indent it"),
            (DOOR + "    @on_window(60)\n    def hours(self, hour): pass\n" * 2, "", "app.py:15: Door.hours"),
            (
                importing,
                CELLAR.replace("from app import app\n", "").replace(", app=app", ""),
                "Add `app=app`",
            ),
            (importing, CELLAR.replace("from app import app", "app = App('home')"), "`App` of cellar.py:2"),
            (DOOR, CELLAR, "cellar.py:3: Cellar would never run: nothing imports this file"),
        ]:
            with self.subTest(expected):
                self.assertRegex(
                    run_in({"app.py": app, "cellar.py": cellar}, PRINT), f"^[^\n]*{expected}[^\n]*$"
                )

    def test_a_file_in_a_folder_is_found_too(self) -> None:
        found = run_in({"app.py": DOOR, "rooms/cellar.py": CELLAR}, PRINT)
        self.assertRegex(found, "^rooms/cellar.py:3: .*`import rooms.cellar`")

    def test_a_statement_that_cannot_do_what_it_seems_to_is_named(self) -> None:
        for old, new, expected in [
            ("@on", "on", ":6: .*Write `@`"),
            (
                "    def still_open(self):",
                "        @on('a')\n        def inner(self): pass\n    def still_open(self):",
                ":14: .*Indent it less",
            ),
            (
                "count: int = 0",
                "alert = Output('other', str)\n    count: int = 0",
                ":6: `alert` is declared twice",
            ),
            ("self.count += 1", "Door.count = 1", ":9: `Door.count` would replace the field"),
            ("after(10).still_open", "after(10).stil_open", ":10: .*no class has a method `stil_open`"),
            ("after(10)", "after(10, key=event)", ":12: .*cancels nothing"),
        ]:
            with self.subTest(new):
                self.assertRegex(
                    run_in({"app.py": DOOR.replace(old, new)}, PRINT), f"^app.py{expected}[^\n]*$"
                )

    def test_what_is_served_or_overridden_is_not_named(self) -> None:
        wrapping = HIDING.replace(
            "    def inner", "    @__import__('functools').wraps(method)\n    def inner"
        )
        overriding = "class Gate(Door, app=app):\n    @on('gate/{id}')\n    def moved(self): pass\n"
        for files in [
            {"app.py": DOOR + "import cellar", "cellar.py": CELLAR, "cellar_old.py": CELLAR},
            {"app.py": DOOR, "other_app.py": DOOR.replace("Door", "Gate"), "broken.py": "def"},
            {"app.py": DOOR.replace("class Door", wrapping).replace("    @on", "    @logged\n    @on")},
            {"app.py": DOOR.replace(", app=app", "") + overriding},
        ]:
            self.assertEqual(run_in(files, PRINT), "")

    def test_the_harness_warns(self) -> None:
        with self.assertWarnsRegex(UserWarning, "Door.moved would never run"):
            Harness(load(DOOR + "    def moved(self): pass"))

    def test_a_served_class_can_be_a_base(self) -> None:
        gate = """class Gate(Door, app=app):
    @on("gate/{id}")
    def moved(self, event: str): super().moved(event)"""
        harness = Harness(load(DOOR + gate))
        for topic in ["door/x", "gate/x", "gate/x", "gate/y"]:
            harness.publish(topic, "open")
        harness.publish("gate/y", "closed")
        self.assertEqual(harness.advance(10).published, [("alert/x", "opening 1"), ("alert/x", "opening 2")])

    def test_the_harness_finds_the_module_of_an_app_that_another_file_has(self) -> None:
        module = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n"
        module += "kind: fogfun.time.v1/settings\nspec: {timeZone: Asia/Kolkata}\n"
        files = {"home.py": DOOR, "app.py": "from home import app", "module.yaml": module}
        code = "from app import app; from fogfun.testing import Harness; print(Harness(app).now.tzinfo)"
        self.assertEqual(run_in(files, code), "Asia/Kolkata\n")


SHOP = """import asyncio
from fogfun import *
app = App("shop")
class Stock(Function, app=app):
    free: int = 7
    def has(self): return self.free > 0
    async def count(self): return self.free
    def refill(self): self.free += 1
class Order(Function, app=app):
    is_ok: bool = False
    out = Output("out", dict)
    @on_request
    async def place(self):
        stock = Stock.of("tea")
        pass
"""


class Results(unittest.TestCase):
    def place(self, statement: str) -> Harness:
        harness = Harness(load(SHOP, ("pass", statement)))
        self.assertIsNone(harness.request("/shop/order/x/place").reply)
        return harness

    def test_each_use_of_a_result_says_what_to_write(self) -> None:
        for statement in [
            "if stock.has(): pass",
            "if await stock.count() > 1: pass",
            "1 + await stock.count()",
            "f'{stock.has()}'",
            "stock.has().real",
            "self.is_ok = stock.has()",
            "self.out({'has': stock.has()})",
            "return stock.has()",
        ]:
            with (
                self.subTest(statement),
                self.assertRaisesRegex(TypeError, r"Stock\.\w+ has no result.*self.ask"),
            ):
                self.place(statement)

    def test_sending_needs_no_change(self) -> None:
        for statement in [
            "_ = stock.refill()",
            "return stock.refill()",
            "await stock.count(); stock.count(); [stock.refill()]",
            "stock.refill(); await asyncio.gather(stock.count(), stock.count())",
        ]:
            with self.subTest(statement), warnings.catch_warnings():
                warnings.simplefilter("error")
                self.assertEqual(self.place(statement).state("shop/stock", "tea", "free"), 8)

    def test_check_finds_a_use_before_it_runs(self) -> None:
        for statement in ["if Stock.of('a').has(): pass", "if await Stock.of('a').count() is None: pass"]:
            found = run_in({"app.py": SHOP.replace("pass", statement)}, PRINT)
            self.assertRegex(found, r"^app.py:15: `Stock.of\('a'\).\w+\(\)` has no result")
        self.assertEqual(
            run_in({"app.py": SHOP.replace("pass", "_ = Stock.of('a').after(1).has()")}, PRINT), ""
        )
