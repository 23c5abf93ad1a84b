"""Runs cases.txt in the harness and on a node, and tests what only Python's harness can show."""

from __future__ import annotations

import unittest
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from itertools import groupby
from pathlib import Path
from typing import Any, Iterator

from fogfun import Late, Reject
from fogfun._calls.headers import encode_headers
from fogfun._values.typed import WINDOWS_MESSAGE, LazyMessage, Value
from fogfun.testing import Harness

from ..support import load, read_cases
from .test_backlog import CHARGER, HOUR, START, ChargerNode, results

ON_TOPIC = (
    "    def priced(",
    '    @on("in/{id}")\n    def reading(self, steps: str): self.run(steps=steps)\n\n    def priced(',
)
CASES = Path(__file__).with_name("cases.txt")
CONTROLS = ("wait", "stall", "resume", "cut", "link")


def is_record(event: str) -> bool:
    return not event.startswith(CONTROLS)


class ChargerHarness(Harness):
    """Fires a window's timer as a node does: with a header in an outage, and early after it."""

    def __init__(self) -> None:
        super().__init__(load(CHARGER, ON_TOPIC), start=START)
        self.is_cut = False
        self.away_until = START
        self.dead_letters: list[str] = []

    def _pass_on(self, message: Any, sender: Any, headers: bytes = b"") -> Any:
        if message.value_typename() == WINDOWS_MESSAGE and (self.is_cut or self.now < self.away_until):
            headers += encode_headers([("away", "true")])
        return super()._pass_on(message, sender, headers)

    def wait(self, minutes: int) -> None:
        for _ in range(minutes):
            self.advance(60)
            if self.is_cut or self.now < self.away_until:
                continue
            for timer in self._clock.set_by("home/charger"):
                if timer.message.typed_value.value.endswith(b"true}"):
                    self._clock.remove(timer)
                    self._clock.add(replace(timer, due_ms=self._clock.now_ms))
            self.advance(0)

    @contextmanager
    def noting_failure(self) -> Iterator[None]:
        try:
            yield
        except Reject:
            self.dead_letters.append("dead letter")

    def take(self, events: list[str], *, as_backlog: bool) -> None:
        """Delivers records that have waited in the node, with their times of arrival."""
        time = self.now
        records = []
        for event in events:
            if is_record(event):
                records.append((time, event))
            else:
                time += timedelta(minutes=int(event.split()[1]))

        for backlog in [records] if as_backlog else [[record] for record in records]:
            with self.noting_failure(), self.downtime(time):
                for arrival, record in backlog:
                    with self.noting_failure():
                        self.publish("in/x", record, time=arrival)
            self.deliver()

    def play(self, events: list[str], *, as_backlog: bool) -> list[str]:
        at_broker: list[str] = []
        rest = (list(group) for _, group in groupby(events, lambda it: is_record(it) or object()))
        for group in rest:
            if group == ["stall"]:
                stalled = [event for later in iter(rest.__next__, ["resume"]) for event in later]
                self.take(stalled, as_backlog=True)
            elif group == ["cut"]:
                self.is_cut = True
            elif group == ["link"]:
                self.is_cut = False
                self.away_until = self.now + timedelta(minutes=2)
                self.take(at_broker, as_backlog=True)
            elif not is_record(group[0]):
                self.wait(int(group[0].split()[1]))
            elif self.is_cut:
                at_broker += group
            else:
                self.take(group, as_backlog=as_backlog)
        return [*results(self), *self.dead_letters]


class HarnessTest(unittest.TestCase):
    def test_each_case_has_its_results_live_and_as_a_backlog(self) -> None:
        for case in read_cases(CASES):
            for as_backlog in (False, True):
                with self.subTest(case.claim, as_backlog=as_backlog):
                    self.assertEqual(ChargerHarness().play(case.events, as_backlog=as_backlog), case.results)

    def test_a_retried_reading_counts_at_its_arrival_unless_that_window_has_closed(self) -> None:
        harness = ChargerHarness()
        harness.advance(1.5 * HOUR)
        harness.publish("in/x", "count", time=START)
        harness.publish("in/x", "count")
        harness.publish("in/x", "count", time=START)
        harness.advance(HOUR)
        self.assertEqual(results(harness), ["hour 1", "hour 3"])

    def test_a_record_that_is_a_second_old_counts_at_its_call(self) -> None:
        harness = ChargerHarness()
        harness.publish("in/x", "count", time=START - timedelta(seconds=1))
        harness.publish("in/x", "count")
        harness.advance(HOUR)
        self.assertEqual(results(harness), ["hour 2"])

    def test_the_last_window_publishes_no_field_and_its_topics_are_cleared(self) -> None:
        fields = 'kwh: float = Field(0, publish="kwh/{id}")\n    mode: str = Field("a", publish="mode/{id}")'
        harness = Harness(load(CHARGER, ON_TOPIC, ("kwh: float = 0", fields)), start=START)
        published = harness.publish("in/x", "hours 0, forget").published
        self.assertEqual(published, [("kwh/x", None), ("mode/x", None)])

    def test_a_removal_that_version_0_1_5_has_stored_reports_the_open_windows(self) -> None:
        harness = ChargerHarness()
        harness.publish("in/x", "hours 0, days 0")
        stored = Value(WINDOWS_MESSAGE, True, b'{"windows":"days","due":0,"removal":{"rounds":1}}')
        harness._pass_on(LazyMessage("home/charger", "x", stored), ("home/charger", "x"))
        harness.deliver()
        harness.publish("in/x", "bill")
        self.assertEqual(results(harness), ["hour 1", "day 1", "bill 0"])

    def test_a_late_reading_names_the_silence_and_says_how_to_keep_its_call(self) -> None:
        harness = ChargerHarness()
        harness.play(["hours 0", "wait 63"], as_backlog=False)
        with self.assertRaisesRegex(Late, "Set `silence`.* keep the rest of the call, catch `fogfun.Late`"):
            harness.publish("in/x", "hours 7")


class NodeTest(ChargerNode):
    """The node's clock cannot be moved, so this runs the cases in which no time passes."""

    def test_each_case_has_its_results_live_and_as_a_backlog_through_a_kill(self) -> None:
        cases = [case for case in read_cases(CASES) if all(map(is_record, case.events))]
        for number, case in enumerate(cases):
            for event in case.events:
                self.post(f"charger/live{number}/run", steps=event)
        for number, case in enumerate(cases):
            self.post(f"desk/late{number}/feed", records=case.events)
        self.node.kill()
        self.node.wait()
        self.start()

        for number, case in enumerate(cases):
            for id in (f"live{number}", f"late{number}"):
                with self.subTest(case.claim, id=id):
                    self.assertEqual(self.outcome(id, [[]])["results"], case.results)
