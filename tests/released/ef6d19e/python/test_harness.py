"""Tests of the harness itself."""

import unittest

import fogfun
from fogfun.testing import Harness
from statefun import Context, Message, StatefulFunctions


def program(code, *specs):
    functions = StatefulFunctions()
    functions.register("a/f", code, list(specs))
    return functions


class OwnTimers(unittest.TestCase):
    def test_a_due_timer_can_be_cancelled_and_replaced_until_its_call(self) -> None:
        def door(context: Context, message: Message) -> None:
            event = fogfun.value(message)
            fogfun.send_egress(context, "a/out", event)
            if event == "open":
                for token in ["closed", "cancelled", "replaced"]:
                    fogfun.send_after(context, 5, "a/f", "x", token, token)
            if event == "closed":
                context.cancel_delayed_message("cancelled")
                fogfun.send_after(context, 5, "a/f", "x", "new", "replaced")

        harness = Harness(program(door))
        harness.send("a/f", "x", "open")
        self.assertEqual(harness.advance(60).egress, [("a/out", "closed"), ("a/out", "new")])
