"""Functions with an `answer`: what they declare, how their calls end, and which calls may run together."""

from __future__ import annotations

import asyncio
import json
import threading
import unittest
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any

from fogfun import Failed, Reject
from fogfun._application.wiring import wiring
from fogfun._calls.errors import explain
from fogfun._classes.asked_functions import ANSWER_BYTES_MAX, ASKED
from fogfun._classes.declarations import DeclarationError
from fogfun._serving.batch import bound_functions
from fogfun.testing import Harness

from tests.support import load

APP = """from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Optional, Union
from fogfun import *
app = App("park")
@dataclass
class Customer:
    name: str
    credit: Decimal
def find(day: Delivery[date]):
    return app.on_call(day)
class Charger(Function, app=app):
    lookup = Output(find, date, answer=Optional[Customer], refused=[KeyError])
    seen: str = ""
    def plug(self):
        self.ask(self.lookup, date(2027, 1, 2), timeout=60).then(self.found)
    def found(self, customer: Union[Customer, None, Failed]):
        self.seen = repr(customer)
app.Customer = Customer
"""
OUTPUT = "Output(find, date, answer=Optional[Customer], refused=[KeyError])"
ASK = "self.ask(self.lookup, date(2027, 1, 2), timeout=60)"
WAIT_SECONDS = 30


class Attempt:
    """Stands for the context of the node's message."""

    time_zone = None

    def __init__(self, id: str, calls_max: int, value: object) -> None:
        asked = {"key": "k", "id": id, "asker": "park/charger", "calls_max": calls_max, "value": value}
        self.argument = (ASKED, True, json.dumps(asked).encode())
        self.verdict = ""

    def send_egress(self, message: Any) -> None:
        name = message.typed_value.typename.partition("/")[2]
        self.verdict = f"{name} {message.typed_value.value.decode()}"


class Served:
    """The application, with a function that calls `on_call`."""

    def __init__(self, on_call: Any, *edits: tuple[str, str]) -> None:
        self.app = load(APP, *edits, postponed=False)
        self.app.on_call = on_call

    def ask(self, id: str = "a", calls_max: int = 1, value: object = "2027-01-02") -> str:
        attempt = Attempt(id, calls_max, value)
        bound_functions(self.app)["park/output.find"].fun(attempt)
        return attempt.verdict


def raising(error: Exception) -> Any:
    def on_call(_: object) -> None:
        raise error

    return on_call


class Declarations(unittest.TestCase):
    def test_the_egress_has_the_name_of_the_function_and_answers(self) -> None:
        app = load(APP, ("refused=[KeyError]", 'rate="5/s", requests_max=4'))
        document = wiring(app, "app.py").split("---\n")[-1].splitlines()[2:]
        keys = ["id: park/find", "function: park/output.find", "rate: 5/s", "answers: true", "requestsMax: 4"]
        self.assertEqual([line.strip().replace('"', "") for line in document], keys)

    def test_each_mistake_is_refused_with_its_line(self) -> None:
        for output, words in [
            ("Output(find, answer=int)", "needs the type of its values"),
            ("Output(find, date, answer=int, batch=5)", "has no `batch`"),
            ("Output(find, date, answer=int, timeout=5)", "has no `timeout`.*each `ask` has its own"),
            ("Output(find, date, answer=int, give_up_after='1 h')", "has no `give_up_after`"),
            ("Output(find, date, answer=int, headers={})", "has no `headers`"),
            ("Output(lambda: None, date, answer=int, name='a')", "must take one argument, a delivery"),
            (f"{OUTPUT}; other = Output(find, date, answer=int)", "has this function too"),
            (f"{OUTPUT}; other = Output(find, date)", "has this function too"),
            (f"{OUTPUT}; other = {OUTPUT[:-1]}, requests_max=2)", "differs from the one at"),
        ]:
            with self.subTest(output), self.assertRaisesRegex(DeclarationError, f":14: .*{words}"):
                wiring(load(APP, (OUTPUT, output), ("day: Delivery[date]", "day")), "app.py")

    def test_the_parameter_is_a_delivery_or_has_no_annotation(self) -> None:
        for postponed in (False, True):
            for parameter in ("day", "day: Delivery", "day: 'Delivery[DefinedLater]'"):
                load(APP, ("day: Delivery[date]", parameter), postponed=postponed)
            for parameter in ("day: date", "day: list[Delivery[date]]"):
                with self.assertRaisesRegex(DeclarationError, "gets one delivery: write `day: Delivery"):
                    load(APP, ("day: Delivery[date]", parameter), postponed=postponed)

    def test_a_function_of_one_delivery_needs_an_answer(self) -> None:
        forgotten = (OUTPUT, "Output(find, date)")
        for postponed in (False, True):
            for parameter in ("day", "day: list[Delivery[date]]", "day: 'list[Delivery[DefinedLater]]'"):
                load(APP, forgotten, ("day: Delivery[date]", parameter), postponed=postponed)
            for parameter in ("day: Delivery", "day: Delivery[date]"):
                with self.assertRaisesRegex(DeclarationError, ":14: without `answer`, `find` gets a list"):
                    load(APP, forgotten, ("day: Delivery[date]", parameter), postponed=postponed)


class Verdicts(unittest.TestCase):
    def test_the_function_gets_one_delivery_and_its_result_is_the_answer(self) -> None:
        calls: list[Any] = []
        served = Served(calls.append)
        self.assertEqual(served.ask(), "returned null")
        self.assertEqual([vars(it) for it in calls], [{"key": "k", "id": "a", "value": date(2027, 1, 2)}])

        served.app.on_call = lambda _: served.app.Customer("Ada", Decimal("0.10"))
        self.assertEqual(json.loads(served.ask().partition(" ")[2]), {"name": "Ada", "credit": "0.10"})

    def test_an_async_function_is_awaited(self) -> None:
        served = Served(lambda _: None, ("def find", "async def find"))
        self.assertEqual(served.ask(), "returned null")

    def test_a_rejection_has_only_its_words(self) -> None:
        self.assertEqual(Served(raising(Reject("unknown tag"))).ask(), "refused unknown tag")
        self.assertEqual(Served(raising(KeyError(7))).ask(), "refused KeyError: 7")

    def test_another_exception_fails_the_attempt_and_frees_its_place(self) -> None:
        served = Served(raising(ConnectionError("down")))
        with self.assertRaisesRegex(ConnectionError, "down"):
            served.ask()
        served.app.on_call = lambda _: None
        self.assertEqual(served.ask(), "returned null")

    def test_only_the_log_quotes_the_failing_line_because_it_may_hold_a_password(self) -> None:
        def on_call(_: object) -> None:
            raise ConnectionError("postgresql://park:hunter2@nas".partition("@")[2])

        summary, traceback = "", ""
        try:
            Served(on_call).ask()
        except ConnectionError as error:
            summary, traceback = explain(error)
        self.assertRegex(summary, r"^ConnectionError: nas \(test_asked_functions.py, line \d+, in on_call\)$")
        self.assertIn("hunter2", traceback)

    def test_a_wrong_or_large_answer_is_unfit(self) -> None:
        self.assertRegex(Served(lambda _: 7).ask(), "^unfit-answer the function's answer does not fit")
        served = Served(lambda _: "a" * (ANSWER_BYTES_MAX - 2), ("Optional[Customer],", "str,"))
        self.assertRegex(served.ask(), "^returned ")
        served.app.on_call = lambda _: "a" * (ANSWER_BYTES_MAX - 1)
        self.assertRegex(served.ask(), "^unfit-answer .* more than 122880 bytes")

    def test_a_question_of_an_earlier_type_does_not_reach_the_function(self) -> None:
        self.assertRegex(Served(self.fail).ask(value=7), "^unfit-question the question does not fit")


ROWS = """from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from typing import List, Optional, Union
from fogfun import *
app = App("park", zone="Asia/Tokyo")
@dataclass
class Row:
    value: TYPE
def find(key: Delivery[str]): ...
class Charger(Function, app=app):
    lookup = Output(find, str, answer=List[Row])
    seen: str = ""
    def plug(self):
        self.ask(self.lookup, "a", timeout=60).then(self.found)
    def found(self, rows: Union[List[Row], Failed]):
        value = None if isinstance(rows, Failed) else rows[0].value
        self.seen = rows.reason if isinstance(rows, Failed) else f"{type(value).__name__} {value}"
app.Row = Row
"""


class Rows(unittest.TestCase):
    def seen(self, type: str, value: object, *, as_dictionary: bool = False) -> str:
        app = load(ROWS, ("TYPE", type), postponed=False)
        harness = Harness(app)
        harness.call("park/charger", "a", "plug")
        harness.answer("find", [{"value": value} if as_dictionary else app.Row(value)])
        return harness.state("park/charger", "a", "seen")

    def test_a_value_as_a_database_returns_it_gets_its_declared_type(self) -> None:
        for type, value, expected in [
            ("bool", 1, "bool True"),
            ("Optional[bool]", 0, "bool False"),
            ("date", "2026-03-14", "date 2026-03-14"),
            ("datetime", "2026-03-14 07:30:00", "datetime 2026-03-14 07:30:00+09:00"),
            ("time", "07:30", "time 07:30:00"),
            ("time", timedelta(hours=7, minutes=30), "time 07:30:00"),
            ("Decimal", 0.1, "Decimal 0.1"),
            ("float", Decimal("12.50"), "float 12.5"),
            ("int", Decimal("12"), "int 12"),
            ("Union[bool, date]", "2026-03-14", "date 2026-03-14"),
        ]:
            for as_dictionary in [False, True]:
                with self.subTest(type=type, value=value, as_dictionary=as_dictionary):
                    self.assertEqual(self.seen(type, value, as_dictionary=as_dictionary), expected)

    def test_a_value_that_fits_stays_as_it_is(self) -> None:
        self.assertEqual(self.seen("Union[float, str]", "7"), "str 7")
        self.assertEqual(self.seen("datetime", datetime(2026, 3, 14)), "datetime 2026-03-14 00:00:00")

    def test_a_value_that_would_lose_its_meaning_fails_with_its_place(self) -> None:
        for type, value in [("str", None), ("int", Decimal("12.5")), ("bool", 2)]:
            with self.subTest(type=type, value=value):
                self.assertIn("`answer[0].value` must be", self.seen(type, value))


class Guards(unittest.TestCase):
    def setUp(self) -> None:
        self.began = threading.Semaphore(0)
        self.release = threading.Event()
        self.threads: list[int] = []
        self.served = Served(self.on_call)
        self.pool = ThreadPoolExecutor()
        self.addCleanup(self.pool.shutdown)
        self.addCleanup(self.release.set)

    def on_call(self, day: Any) -> None:
        self.threads.append(threading.get_ident())
        if day.id.startswith("stuck"):
            self.began.release()
            self.release.wait()

    def hang(self, id: str, calls_max: int) -> Future[str]:
        call = self.pool.submit(self.served.ask, id, calls_max)
        self.assertTrue(self.began.acquire(timeout=WAIT_SECONDS))
        return call

    def test_by_default_one_call_runs_and_always_on_the_same_thread(self) -> None:
        stuck = self.hang("stuck", 1)
        busy = r"^busy its call for park/charger/stuck has not returned \(test_asked_functions.py, line"
        self.assertRegex(self.served.ask("other"), busy + r" \d+, in on_call\)$")
        self.release.set()
        self.assertEqual([stuck.result(WAIT_SECONDS), self.served.ask("other")], ["returned null"] * 2)
        self.assertEqual(self.threads, [self.threads[0]] * 2)

    def test_an_async_call_that_hangs_is_named_by_the_line_that_awaits(self) -> None:
        async def query(_: object) -> None:
            self.began.release()
            while not self.release.is_set():
                await asyncio.sleep(0.01)

        async def on_call(day: object) -> None:
            await query(day)

        self.served.app.on_call = on_call
        self.hang("stuck", 1)
        # While the coroutine runs, only its outermost frame is known.
        place = r"\(test_asked_functions.py, line \d+, in (query|on_call)\)$"
        self.assertRegex(self.served.ask("other"), place)

    def test_an_id_has_one_running_call_which_counts_towards_the_limit(self) -> None:
        self.hang("stuck", 2)
        self.assertRegex(self.served.ask("stuck", 2), "^busy ")
        self.assertEqual(self.served.ask("other", 2), "returned null")
        self.hang("stuck too", 2)
        self.assertRegex(self.served.ask("other", 2), "^busy ")


class InTheHarness(unittest.TestCase):
    def setUp(self) -> None:
        self.served = Served(self.fail)
        self.harness = Harness(self.served.app)

    def seen_after(self, answer: object) -> Any:
        self.harness.call("park/charger", "a", "plug")
        self.harness.answer("find", answer)
        return self.harness.state("park/charger", "a", "seen")

    def test_the_question_shows_with_its_delivery_and_the_function_is_not_called(self) -> None:
        effects = self.harness.call("park/charger", "a", "plug")
        self.assertEqual((effects.asked, effects.published), ([("park/find", "2027-01-02")], []))
        self.assertEqual(effects.asked[0].delivery.value, date(2027, 1, 2))

    def test_the_answer_is_what_the_function_would_return(self) -> None:
        customer = self.served.app.Customer("Ada", Decimal("0.10"))
        for answer in (customer, None, Failed("unknown tag", rejected=True)):
            self.assertEqual(self.seen_after(answer), repr(answer))
        self.assertRegex(self.seen_after(7), "does not fit its type.*rejected=False, status=None")

    def test_texts_and_bytes_come_back_as_they_are(self) -> None:
        for type, answer in [("str", "7"), ("str", ""), ("str", '"\x7f\n'), ("bytes", b"\xff")]:
            edits = [("Optional[Customer],", f"{type},"), ("Customer, None,", f"{type},")]
            self.harness = Harness(Served(self.fail, *edits).app)
            self.assertEqual(self.seen_after(answer), repr(answer))

    def test_ask_all_gets_each_answer(self) -> None:
        ask_all = ASK.replace("ask(self.lookup", "ask_all([self.lookup] * 2")
        edits = [(ASK, ask_all), ("Union[Customer, None, Failed]", "list[Union[Customer, None, Failed]]")]
        app = Served(self.fail, *edits).app
        harness = Harness(app)
        harness.call("park/charger", "a", "plug")
        answers = [app.Customer("Ada", Decimal(1)), None]
        for answer in answers:
            harness.answer("find", answer)
        self.assertEqual(harness.state("park/charger", "a", "seen"), repr(answers))

    def test_a_mistake_in_the_question_fails_its_asker(self) -> None:
        for wrong, words in [
            ("self.lookup(date(2027, 1, 2))", "has an `answer`, which comes after"),
            ("self.ask(self.lookup, timeout=60)", "has one value"),
            ("self.ask(self.lookup, date(2027, 1, 2), page=2, timeout=60)", "no keyword but `timeout`"),
            ("self.ask(self.lookup, 7, timeout=60)", "`lookup` must be"),
        ]:
            with self.subTest(wrong), self.assertRaisesRegex(TypeError, words):
                Harness(Served(self.fail, (ASK, wrong)).app).call("park/charger", "a", "plug")
