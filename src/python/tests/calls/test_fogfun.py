"""Tests of the module, against StateFun's SDK. Run: python3 -m unittest, in src/python"""

import time
import unittest
from datetime import timedelta

import fogfun
from fogfun._serving.batch import Abandoned, Handler
from fogfun._calls.errors import explain
from fogfun.testing import Harness
from statefun import StatefulFunctions, ValueSpec
from statefun.request_reply_pb2 import ToFunction

from tests.support import DOOR, load

functions = StatefulFunctions()


@functions.bind("a/room", specs=[ValueSpec("seen", fogfun.JSON)])
def room(context, message):
    context.storage.seen = (context.storage.seen or []) + [fogfun.value(message)]
    fogfun.send(context, "a/house", "all", len(context.storage.seen))
    fogfun.send_after(context, timedelta(minutes=1), "a/room", context.address.id, {"late": True}, "token")
    context.cancel_delayed_message("token")
    fogfun.send_egress(context, "a/seen", context.storage.seen)
    fogfun.send_egress(context, "a/seen", {"x": 1}, topic="own/topic")


@functions.bind("a/record")
def told(context, message):
    record = fogfun.record(message)
    fogfun.send_egress(context, "a/seen", [record.topic, record.captures["room"], record.retained, record.payload])


@functions.bind("a/house")
async def house(context, message):
    fogfun.send_egress(context, "a/seen", context.caller.id if context.caller else fogfun.value(message))


class Module(unittest.TestCase):
    def test_values_pass_as_they_are(self):
        harness = Harness(functions)
        values = [1, 2.5, True, "text", {"a": [None, "ä"]}]
        for count, value in enumerate(values, 1):
            effects = harness.send("a/room", "kitchen", value)
            self.assertEqual(effects.messages, [("a/house", "all", count)])
            self.assertEqual(effects.delayed, [(60, "a/room", "kitchen", {"late": True})])
            self.assertEqual(effects.cancelled, ["token"])
            self.assertEqual(effects.egress, [("a/seen", values[:count]), ("a/seen", ("own/topic", '{"x": 1}'))])
        self.assertEqual(harness.send("a/room", "attic", 0).messages, [("a/house", "all", 1)])
        self.assertEqual(harness.send("a/house", "all", 1, caller=("a/room", "attic")).egress, [("a/seen", "attic")])

    def test_a_record_says_where_it_came_from(self):
        sent = Harness(functions).send_record("a/record", "x", "home/attic/t", {"t": 4}, {"room": "attic"}, True)
        self.assertEqual(sent.egress, [("a/seen", ["home/attic/t", "attic", True, {"t": 4}])])
        with self.assertRaisesRegex(TypeError, "valueType: fogfun.types/record"):
            Harness(functions).send("a/record", "x", 4)

    def test_what_json_lacks_is_refused(self):
        with self.assertRaises(ValueError):
            Harness(functions).send("a/room", "x", {"t": float("nan")})

    def test_a_misspelt_function_type_gets_the_known_ones(self):
        request = ToFunction(invocation={"target": {"namespace": "a", "type": "rom", "id": "x"}})
        with self.assertRaisesRegex(LookupError, "no function a/rom, only .*a/room"):
            Handler(functions).handle_sync(request.SerializeToString(), lambda: False)

    def test_the_type_of_a_renamed_class_gets_the_command_that_moves_its_messages_too(self):
        request = ToFunction(invocation={"target": {"namespace": "home", "type": "gate", "id": "x"}})
        with self.assertRaisesRegex(LookupError, "run `fogfun state rename home/gate NEW_TYPE`") as raised:
            Handler(load(DOOR)).handle_sync(request.SerializeToString(), lambda: False)
        self.assertNotIn("name=", str(raised.exception))

    def test_a_batch_that_the_node_has_given_up_ends(self):
        slow, runs = StatefulFunctions(), []
        slow.bind("a/slow")(lambda context, message: runs.append(time.sleep(0.11)))
        target = {"namespace": "a", "type": "slow", "id": "x"}
        request = ToFunction(invocation={"target": target, "invocations": [{}] * 50})
        with self.assertRaises(Abandoned):
            Handler(slow).handle_sync(request.SerializeToString(), lambda: len(runs) == 2)
        self.assertEqual(len(runs), 2)

    def test_an_exception_names_its_cause_and_the_line_of_the_program(self):
        try:
            fogfun.JSON.serializer().deserialize(b"{")
        except ValueError as error:
            told, whole = explain(error)
        self.assertRegex(told, r"^json.decoder.JSONDecodeError: .*\(test_fogfun.py, line \d+, in test_an_exception")
        self.assertTrue(whole.startswith("Traceback") and "test_fogfun.py" in whole)


if __name__ == "__main__":
    unittest.main()
