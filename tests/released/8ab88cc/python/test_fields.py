"""What fields and JSON states store and publish."""

from __future__ import annotations

import unittest
from typing import Any

import fogfun
from fogfun import App, Function, on
from fogfun.testing import Harness
from statefun import StatefulFunctions, ValueSpec

from loading import load

BOX = """from dataclasses import *
from datetime import *
from typing import *
from fogfun import *
app = App("home")
@dataclass
class Pair:
    one: int = 1
class Box(Function, app=app):
    FIELD
    @on_message
    def run(self, code: str):
        exec(code)
"""


def box(declaration: str) -> Any:
    return load(BOX, ("FIELD", declaration))


def after_three_calls(change, is_async=False):
    """Returns the JSON state `seen` of an id for which `change(storage)` has run three times."""
    functions = StatefulFunctions()

    def function(context, message):
        if fogfun.value(message):
            change(context.storage)
        else:
            fogfun.send_egress(context, "a/out", context.storage.seen)

    async def asynchronous(context, message):
        function(context, message)

    functions.register("a/f", asynchronous if is_async else function, [ValueSpec("seen", fogfun.JSON)])
    harness = Harness(functions)
    for _ in range(3):
        harness.send("a/f", "x", True)
    return harness.send("a/f", "x", False).egress[0][1]


class JsonStates(unittest.TestCase):
    def test_a_read_after_a_deletion_finds_nothing(self):
        def delete(storage):
            storage.seen = [1]
            del storage.seen
            storage.seen = [storage.seen]

        self.assertEqual(after_three_calls(delete), [None])

    def test_an_object_that_was_read_and_is_assigned_again_stays_the_state(self):
        def append(storage):
            storage.seen = []
            seen = storage.seen
            storage.seen = seen
            storage.seen.append(1)
            seen.append(2)

        self.assertEqual(after_three_calls(append), [1, 2])

    def test_changes_may_go_on_through_the_storage_after_those_of_the_assigned_object(self):
        def append(storage):
            seen = storage.seen = []
            seen.append(1)
            storage.seen.append(2)

        self.assertEqual(after_three_calls(append), [1, 2])


class Classes(unittest.TestCase):
    def test_a_field_and_the_storage_share_their_state_within_a_call(self) -> None:
        shared = App("shared")

        class Meter(Function, app=shared):
            count: int = 0
            total: int = 0

            @on("meter/{id}")
            def reading(self) -> None:
                self.count += 10
                self.context.storage.total = self.context.storage.count
                self.total += 1

        harness = Harness(shared)
        harness.publish("meter/a", "")
        self.assertEqual(harness.state(Meter, "a", "total"), 11)


class States(unittest.TestCase):
    def test_a_change_in_place_is_stored_although_it_equals_another_field(self) -> None:
        harness = Harness(box("it: list[int] = []\n    other: list[int] = [1]"), module=False)
        harness.call("home/box", "x", "run", "self.it.extend(self.other)")
        self.assertEqual(harness.state("home/box", "x", "it"), [1])


class Publishing(unittest.TestCase):
    def test_a_field_that_expires_may_have_a_name_of_the_greatest_length(self) -> None:
        harness = Harness(box(f"it: int = Field(0, expires=60, publish='it', name='{'ä' * 32}')"))
        self.assertEqual(harness.call("home/box", "x", "run", "pass").published, [("it", 0)])

    def test_a_default_is_published_after_each_expiry(self) -> None:
        harness = Harness(box("it: int = Field(0, expires=60, publish='it')"))
        published = harness.call("home/box", "x", "run", "pass").published
        for _ in range(2):
            published += harness.call("home/box", "x", "run", "self.it = 7").published
            published += harness.advance(60).published
        self.assertEqual([value for _, value in published], [0, 7, 0, 7, 0])
