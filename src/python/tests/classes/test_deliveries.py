"""Outputs to functions: what they declare, what the function gets, and what its exceptions mean."""

from __future__ import annotations

import io
import json
import threading
import unittest
from contextlib import redirect_stderr
from datetime import date
from decimal import Decimal
from queue import SimpleQueue
from typing import Any

from fogfun import Reject
from fogfun._application.wiring import wiring
from fogfun._calls.errors import report
from fogfun._checks.schema import declarations
from fogfun._classes.declarations import DeclarationError
from fogfun._classes.deliveries import DELIVERIES
from fogfun._serving.batch import bound_functions
from fogfun.testing import Harness

from tests.support import load

APP = """from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from fogfun import *
app = App("shop")
@dataclass
class Sale:
    price: Decimal
    day: date
def write(sales):
    return app.on_call(sales)
class Till(Function, app=app):
    book = Output(write, Sale, batch=500, refused=[ValueError])
    @on("till/{id}")
    def sold(self, price: Decimal):
        self.book(Sale(price, date(2027, 1, 2)))
"""
OUTPUT = "Output(write, Sale, batch=500, refused=[ValueError])"
SALE = {"price": "0.10", "day": "2027-01-02"}


class Message:
    """Stands for the context of the node's message."""

    def __init__(self, value: object, typename: str = DELIVERIES) -> None:
        self.argument = (typename, True, json.dumps([{"key": "k", "id": "a", "value": value}]).encode())


def serving(on_call: Any, *edits: tuple[str, str]) -> Any:
    """Returns what handles the node's messages for an output whose function calls `on_call`."""
    app = load(APP, *edits, postponed=False)
    app.on_call = on_call
    return bound_functions(app)["shop/output.write"].fun


def raising(error: Exception) -> Any:
    def on_call(_: object) -> None:
        raise error

    return on_call


class Declarations(unittest.TestCase):
    def test_the_egress_has_the_name_of_the_function(self) -> None:
        app = load(APP, ("batch=500", 'batch=500, give_up_after="1 h", timeout=5'))
        document = wiring(app, "app.py").split("---\n")[-1].splitlines()[2:]
        keys = ["id: shop/write", "function: shop/output.write", 'giveUpAfter: "1 h"', 'timeout: "5 s"']
        self.assertEqual([line.strip() for line in document], [*keys, "batch: 500"])
        self.assertEqual(declarations(app)["functions"], [])

    def test_equal_outputs_share_an_egress(self) -> None:
        app = load(f"{APP}class Kiosk(Function, app=app):\n    book = {OUTPUT}\n")
        self.assertEqual(wiring(app, "app.py").count("shop/output.write"), 1)

    def test_each_mistake_is_refused_with_its_line(self) -> None:
        for output, words in [
            ("Output(write)", "needs the type of its values"),
            ("Output(write, Sale, headers={})", "has no `headers`"),
            ("Output(write, Sale, retain=False)", "has no `retain`"),
            ("Output(write, Sale, requests_max=2)", "has no `requests_max`"),
            ("Output(write, Sale, refused=[404])", "a list of exception classes"),
            ("Output(write, Sale, refused=ValueError)", "a list of exception classes"),
            ("Output(lambda sales: None, Sale)", "has no name"),
            ("Output(lambda self, sales: None, Sale, name='a')", "must take one argument"),
            ("Output(lambda sales: (yield), Sale, name='a')", "has `yield`"),
            ("Output('topic', Sale, batch=5)", "only an output to a function has a `batch`"),
            (
                "Output('http://a/', Sale, refused=[ValueError])",
                "only an output to a function has exceptions",
            ),
            (f"{OUTPUT}; other = Output(write, int)", "has this function too"),
            (f"{OUTPUT}; other = Output(write, Sale, name='b')", "has this function too"),
            (f"{OUTPUT}; other = Output(print, Sale, name='write')", "another function has the name"),
            (f"{OUTPUT}; other = Output(write, Sale, refused=[ValueError])", "differs from the one at"),
        ]:
            with self.subTest(output), self.assertRaisesRegex(DeclarationError, f":13: .*{words}"):
                wiring(load(APP, (OUTPUT, output)), "app.py")


class InTheHarness(unittest.TestCase):
    def test_the_values_show_and_the_function_is_not_called(self) -> None:
        calls: list[object] = []
        app = load(APP, postponed=False)
        app.on_call = calls.append
        effects = Harness(app).call("shop/till", "a", "sold", Decimal("0.10"))
        self.assertEqual((effects.published, calls), ([("shop/write", SALE)], []))

    def test_an_entry_has_the_delivery_that_the_function_would_get(self) -> None:
        harness = Harness(load(APP, postponed=False))
        entries = [harness.call("shop/till", id, "sold", Decimal("0.10")).published[0] for id in "aab"]
        deliveries = [entry.delivery for entry in entries]
        self.assertEqual([it.id for it in deliveries], ["a", "a", "b"])
        self.assertEqual(len({it.key for it in deliveries}), 3)
        self.assertEqual(entries[0].delivery.key, deliveries[0].key)
        self.assertEqual(vars(deliveries[0].value), {"price": Decimal("0.10"), "day": date(2027, 1, 2)})

    def test_a_delivery_has_the_declared_type(self) -> None:
        for type, value in [("bytes", b"\xff"), ("str", "7"), ("tuple[int, str]", (1, "a")), ("float", 2.0)]:
            edits = [("write, Sale", f"write, {type}"), ("Sale(price, date(2027, 1, 2))", repr(value))]
            effects = Harness(load(APP, *edits, postponed=False)).call("shop/till", "a", "sold", Decimal(1))
            self.assertEqual(repr(effects.published[0].delivery.value), repr(value))

    def test_an_entry_of_a_topic_says_that_it_has_no_delivery(self) -> None:
        app = load(APP, (OUTPUT, 'Output("sales/{id}", Sale)'), postponed=False)
        [entry] = Harness(app).call("shop/till", "a", "sold", Decimal(1)).published
        with self.assertRaisesRegex(AttributeError, "`sales/a` has no `delivery`"):
            _ = entry.delivery

    def test_a_value_that_would_not_come_back_fails_its_sender(self) -> None:
        for type, value, words in [("int", "None", "must be"), ("float", "float('nan')", "NaN")]:
            edits = [("write, Sale", f"write, {type}"), ("Sale(price, date(2027, 1, 2))", value)]
            with self.subTest(value), self.assertRaisesRegex((TypeError, ValueError), words):
                Harness(load(APP, *edits, postponed=False)).call("shop/till", "a", "sold", Decimal(1))


class Calls(unittest.TestCase):
    def test_the_function_gets_values_of_the_declared_type(self) -> None:
        deliveries: list[Any] = []
        serving(deliveries.extend)(Message(SALE))
        [sale] = deliveries
        self.assertEqual((sale.key, sale.id), ("k", "a"))
        self.assertEqual((sale.value.price, sale.value.day), (Decimal("0.10"), date(2027, 1, 2)))

    def test_an_async_function_runs_to_its_end(self) -> None:
        deliveries: list[Any] = []
        serving(deliveries.extend, ("def write", "async def write"))(Message(SALE))
        self.assertEqual(len(deliveries), 1)

    def test_a_coroutine_that_an_async_function_returns_runs_to_its_end_too(self) -> None:
        deliveries: list[Any] = []

        async def insert(sales: list[Any]) -> None:
            deliveries.extend(sales)

        serving(insert, ("def write", "async def write"))(Message(SALE))
        self.assertEqual(len(deliveries), 1)

    def test_a_call_that_returns_a_generator_has_failed(self) -> None:
        def rows(sales: list[Any]) -> Any:
            yield from sales

        async def async_rows(sales: list[Any]) -> Any:
            yield sales

        for on_call in [rows, async_rows]:
            with redirect_stderr(io.StringIO()), self.assertRaisesRegex(TypeError, "returned a generator"):
                serving(on_call)(Message(SALE))

    def test_only_a_listed_exception_or_a_reject_is_a_refusal_and_each_names_its_line(self) -> None:
        for error, is_refusal in [
            (UnicodeError("why"), True),
            (Reject("why"), True),
            (OSError("why"), False),
        ]:
            with self.subTest(error), redirect_stderr(io.StringIO()):
                try:
                    serving(raising(error))(Message(SALE))
                except (Reject, OSError) as raised:
                    self.assertEqual(isinstance(raised, Reject), is_refusal)
                    self.assertRegex(
                        report(raised).decode(), r"why \(test_deliveries.py, line \d+, in on_call"
                    )
                else:
                    self.fail("the exception is lost")

    def test_an_unreadable_value_and_an_ordinary_message_are_refused_without_a_call(self) -> None:
        calls: list[object] = []
        for message, words in [
            (Message(7), "must be a `Sale`"),
            (Message(SALE, "a/b"), "does not accept messages"),
        ]:
            with self.subTest(words), self.assertRaisesRegex(Reject, words):
                serving(calls.append)(message)
        self.assertEqual(calls, [])

    def test_a_value_with_a_renamed_attribute_is_refused_until_a_key_names_it(self) -> None:
        deliveries: list[Any] = []
        with self.assertRaisesRegex(Reject, r'Key\("day"\)'):
            serving(deliveries.extend, ("day: date", "sold: date = date.min"))(Message(SALE))
        self.assertEqual(deliveries, [])

        edits = [
            ("day: date", "sold: Annotated[date, Key('day')] = date.min"),
            ("from fogfun", "from typing import Annotated\nfrom fogfun"),
        ]
        serving(deliveries.extend, *edits)(Message(SALE))
        self.assertEqual(deliveries[0].value.sold, date(2027, 1, 2))

    def test_calls_never_overlap_and_have_one_thread(self) -> None:
        threads: SimpleQueue[int] = SimpleQueue()
        may_return = threading.Event()

        def hang(_: object) -> None:
            threads.put(threading.get_ident())
            may_return.wait()

        handle = serving(hang)
        first = threading.Thread(target=handle, args=[Message(SALE)], daemon=True)
        first.start()
        thread = threads.get()
        with self.assertRaisesRegex(
            TimeoutError, r"`transport.call` .* has not returned \(test_deliveries.py, line \d+, in hang"
        ):
            handle(Message(SALE))

        may_return.set()
        first.join()
        handle(Message(SALE))
        self.assertEqual([threads.get(), threads.empty()], [thread, True])
