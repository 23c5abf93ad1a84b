"""A downtime in the harness, in which each record asks another object."""

from __future__ import annotations

import cProfile
import unittest

from fogfun.testing import Harness

from tests.support import load

YARD = """from fogfun import *
app = App("yard")
class Crate(Function, app=app):
    def tare(self) -> int:
        return 0
    def look_up(self, grams: int):
        Scale.of("a").known(0, grams)
class Scale(Function, app=app):
    net = Output("net/{id}", int)
    def ask_crate(self, crate: str, grams: int):
        self.ask(Crate.of(crate).tare, timeout=600).then(self.known, grams)
    def tell_crate(self, crate: str, grams: int):
        Crate.of(crate).look_up(grams)
    def known(self, tare: int | Failed, grams: int):
        self.net(grams - tare)
"""


def weigh(harness: Harness, method: str, crates: str, *, by_sender: bool) -> list[int]:
    """Queues a weighing for each letter, and returns their numbers in the order of the results."""
    with harness.downtime(60, by_sender=by_sender) as overdue:
        for number, crate in enumerate(crates):
            harness.call("yard/scale", "a", method, crate, number)
    return [value for _, value in overdue.published]


def python_calls(records: int) -> int:
    """Measures the work for a backlog in a way that a busy machine cannot change."""
    harness = Harness(load(YARD))
    with cProfile.Profile() as profile:
        weigh(harness, "ask_crate", "x" * records, by_sender=False)
    return sum(entry.callcount for entry in profile.getstats())


class Lookups(unittest.TestCase):
    def test_by_sender_groups_the_answers_of_different_objects(self) -> None:
        for method in ["ask_crate", "tell_crate"]:
            self.assertEqual(weigh(Harness(load(YARD)), method, "xyxy", by_sender=False), [0, 1, 2, 3])
            self.assertEqual(weigh(Harness(load(YARD)), method, "xyxy", by_sender=True), [0, 2, 1, 3])

    def test_the_work_grows_in_proportion_to_the_backlog(self) -> None:
        small, medium, large = map(python_calls, [150, 300, 450])
        self.assertLess(large - medium, 1.05 * (medium - small))
