"""The guide's recipes for uploads, totals, shifts and orders are exact, both live and in a backlog.

tests/system/functions/recipes.rs runs them on a node that is killed.
"""

from __future__ import annotations

import unittest
from datetime import datetime, timedelta
from typing import Any

from fogfun import Failed
from fogfun.testing import Harness

from tests.support import ROOT, load

# Summer time ends in the following night.
START = datetime.fromisoformat("2026-10-24T06:00+02:00")

Records = list[tuple[int, str, Any]]
"""The minute since the start, the topic and the payload of each record."""


def harness_of(page: str, title: str) -> Harness:
    section = (ROOT / "docs/guide" / page).read_text(encoding="utf-8").split(f"# {title}\n")[1]
    return Harness(load(section.split("```python\n")[1].split("```")[0]), start=START)


def at(minute: int) -> datetime:
    return START + timedelta(minutes=minute)


def live(harness: Harness, records: Records, end: int) -> list[Any]:
    published = []
    for minute, topic, payload in records:
        published += harness.advance(at(minute), schedules=True).published
        published += harness.publish(topic, payload).published
    return published + harness.advance(at(end), schedules=True).published


def backlog(harness: Harness, records: Records, end: int) -> list[Any]:
    published = []
    with harness.downtime(at(end), by_sender=True) as overdue:
        for _, topic, payload in records:
            published += harness.publish(topic, payload).published
    return published + overdue.published


class Recipes(unittest.TestCase):
    def test_a_pause_above_the_silence_costs_a_logger_only_the_rest_of_one_hour(self) -> None:
        uploads = [(end, "log/a", [[at(it), 1] for it in range(0, end, 10)]) for end in (30, 910)]
        for run, first_hour, skipped in [(live, 3, 3), (backlog, 6, 0)]:
            harness = harness_of("windows.md", "Devices that upload in batches")
            self.assertEqual([use for _, use in run(harness, uploads, 910)], [first_hour] + [6] * 14)
            self.assertEqual(harness.state("home/logger", "a", "skipped"), skipped)

    def test_a_total_is_exact_in_any_order_of_the_machines_and_removes_itself(self) -> None:
        minutes = range(0, 190, 10)
        records = [(it, f"machine/{id}", {"parts": 10, "time": at(it)}) for it in minutes for id in "abcd"]
        uploads = [(200 + 60 * "abcd".index(topic[-1]), topic, payload) for _, topic, payload in records]
        uploads.sort(key=lambda record: record[0])
        for run, order in [(live, records), (backlog, records), (live, uploads)]:
            harness = harness_of("windows.md", "A total over several devices")
            totals = dict(run(harness, order, 400))
            self.assertEqual(totals, {f"total/2026-10-24T0{hour}:00Z": 240 for hour in (4, 5, 6)})

            harness.advance(timedelta(weeks=4))
            self.assertEqual(harness.state("plant/total", "2026-10-24T04:00Z", "parts"), 0)

    def test_each_shift_has_its_running_time_even_without_a_change(self) -> None:
        changes = [(60, True), (90, False), (420, True), (1530, False)]
        records = [(minute, "machine/a", {"running": on, "time": at(minute)}) for minute, on in changes]
        for run in (live, backlog):
            harness = harness_of("recipes.md", "Running time for each shift")
            published = run(harness, records, 49 * 60)
            if run is backlog:
                published += harness.tick("shift_ends").published
            self.assertEqual([shift["minutes"] for _, shift in published], [90, 480, 540, 30, 0, 0])

    def test_a_repeated_old_change_does_not_start_a_machine(self) -> None:
        changes = [(0, 0, True), (60, 60, False), (120, 0, True)]
        records = [(sent, "machine/a", {"running": on, "time": at(made)}) for sent, made, on in changes]
        published = live(harness_of("recipes.md", "Running time for each shift"), records, 17 * 60)
        self.assertEqual([shift["minutes"] for _, shift in published], [60, 0])

    def test_a_session_is_removed_after_its_last_continuation(self) -> None:
        records: Records = [(0, "cart/a/add", "tea")] * 120
        for run in (live, backlog):
            harness = harness_of("questions.md", "End a session")
            published = run(harness, [*records, (0, "cart/a/end", "now")], 1)
            self.assertEqual(published, [("cart/a/bill", 120 * 990)])
            self.assertEqual(harness.state("shop/cart", "a", "cents"), 0)

    def test_plain_messages_look_up_more_rows_than_a_call_may_ask_for(self) -> None:
        harness = harness_of("questions.md", "Many lookups in one call")
        published = harness.publish("list/a", ["tea"] * 1200).published
        self.assertEqual(published, [("priced/a", f"row {row}: 990") for row in range(1200)])


class Shop(unittest.TestCase):
    def setUp(self) -> None:
        self.harness = harness_of("questions.md", "Asking, and going on with the answer")
        self.orders = [(0, f"order/{id}/place", {"article": "tea", "count": 1}) for id in "abcd"]

    def stock(self) -> list[Any]:
        return [self.harness.state("shop/stock", "tea", name) for name in ("left", "reserved")]

    def test_only_a_paid_order_takes_stock(self) -> None:
        for run in (live, backlog):
            self.setUp()
            run(self.harness, self.orders, 0)
            self.harness.answer("bank", "receipt 7")
            self.harness.answer("bank", Failed("no funds", rejected=True))
            self.harness.advance(100)
            self.assertEqual(self.stock(), [2, {}])

    def test_a_question_that_times_out_while_it_waits_takes_no_stock(self) -> None:
        with self.harness.downtime(0):
            self.harness.publish(*self.orders[0][1:])
            [timer] = self.harness._clock.set_by("shop/order")
            effects = self.harness._pass_on(timer.message, timer.sender)
        self.assertEqual(effects.published, [("order/a/report", "no tea: the timeout has passed")])
        self.assertEqual(self.stock(), [3, {}])

    def test_a_repeated_order_cannot_release_the_first_reservation(self) -> None:
        self.harness.publish(*self.orders[0][1:])
        with self.harness.downtime(0):
            self.harness.publish(*self.orders[0][1:])
            for timer in self.harness._clock.set_by("shop/order")[1:]:
                self.harness._pass_on(timer.message, timer.sender)
        self.harness.answer("bank", "receipt 7")
        self.assertEqual(self.stock(), [2, {}])

        self.harness.publish(*self.orders[0][1:])
        self.assertEqual(self.stock(), [1, {"a": 1}])
