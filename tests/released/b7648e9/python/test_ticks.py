"""The next `deliver` or `advance` returns the effects of the messages that follow from a tick."""

import unittest

from fogfun.testing import Effects, Harness

from loading import load

HOME = """from fogfun import *
app = App("home")
class Clock(Function, app=app):
    @on_schedule(at="07:00", id="main")
    def morning(self):
        Blind.of("east").open()
class Blind(Function, app=app):
    position = Output("blind/{id}", str)
    def open(self):
        self.position("open")
        self.after(60).close()
    def close(self):
        self.position("closed")
"""
OPEN = ("blind/east", "open")
CLOSED = ("blind/east", "closed")


class Ticks(unittest.TestCase):
    def setUp(self) -> None:
        self.harness = Harness(load(HOME))

    def test_deliver_returns_what_follows_from_a_tick(self) -> None:
        self.harness.tick("morning")
        self.assertEqual(self.harness.deliver().published, [OPEN])
        self.assertEqual(self.harness.deliver(), Effects())

    def test_advance_returns_it_before_the_effects_of_timers(self) -> None:
        self.harness.tick("morning")
        self.assertEqual(self.harness.advance(60).published, [OPEN, CLOSED])

    def test_a_test_can_check_the_message_and_then_deliver_it(self) -> None:
        messages = self.harness.tick("morning").messages
        self.assertEqual([message[:2] for message in messages], [("home/blind", "east")])
        self.assertEqual(self.harness.deliver().published, [OPEN])

    def test_deliver_returns_what_follows_from_several_ticks(self) -> None:
        self.harness.tick("morning")
        self.harness.tick("morning")
        self.assertEqual(self.harness.deliver().published, [OPEN, OPEN])

    def test_a_downtime_begins_with_what_follows_from_a_tick(self) -> None:
        self.harness.tick("morning")
        with self.harness.downtime(600) as overdue:
            pass
        self.assertEqual(overdue.published, [OPEN, CLOSED])
