"""Tests of the harness itself.

tests/system/functions/programs/agreement.py compares its refusals with a node's.
"""

import itertools
import json
import os
import tempfile
import unittest
from datetime import datetime, timedelta, timezone
from pathlib import Path
from unittest import mock

import fogfun
from fogfun._calls.errors import explain
from fogfun._calls.records import _timestamp
from fogfun._classes.topics import match_topic
from fogfun.testing import Harness
from fogfun.testing._pipe import Pipe
from statefun import Context, DoubleType, IntType, Message, StatefulFunctions, ValueSpec

from tests.support import ROOT


def program(code, *specs):
    functions = StatefulFunctions()
    functions.register("a/f", code, list(specs))
    return functions


def count_down(context, message):
    left = fogfun.value(message)
    fogfun.send_egress(context, "a/out", left)
    if left:
        fogfun.send(context, "a/f", str(left), left - 1)


class Messages(unittest.TestCase):
    def test_a_message_waits_until_it_is_delivered(self):
        harness = Harness(program(count_down))
        self.assertEqual(harness.send("a/f", "x", 2).egress, [("a/out", 2)])
        self.assertEqual(harness.deliver().egress, [("a/out", 1), ("a/out", 0)])
        self.assertEqual(harness.deliver().egress, [])

    def test_the_error_for_endless_messages_names_a_receiver(self):
        harness = Harness(program(count_down))
        harness.send("a/f", "x", 9)
        with (
            mock.patch("fogfun.testing._harness._HOPS_MAX", 3),
            self.assertRaisesRegex(RuntimeError, "3 in a row, now to a/f/6"),
        ):
            harness.deliver()

    def test_the_states_of_an_id_may_not_grow_beyond_a_body(self):
        def fill(context, message):
            setattr(context.storage, fogfun.value(message), bytes(200_000))

        harness = Harness(program(fill, *(ValueSpec(name, fogfun.BYTES) for name in "abc")))
        for name in "aba":
            harness.send("a/f", "x", name)
        with self.assertRaisesRegex(ValueError, "the total of the states is 600.* the limit is 524288"):
            harness.send("a/f", "x", "c")

    def test_only_a_function_of_another_namespace_may_be_elsewhere(self):
        harness = Harness(program(lambda c, message: fogfun.send(c, fogfun.value(message), "x", 1)))
        harness.send("a/f", "x", "b/elsewhere")
        self.assertEqual(harness.deliver().messages, [])
        harness.send("a/f", "x", "a/misspelt")
        with self.assertRaisesRegex(LookupError, "no function a/misspelt"):
            harness.deliver()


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


class Records(unittest.TestCase):
    def test_a_record_has_the_given_time_or_that_of_the_clock(self):
        seen, noon = [], datetime(2026, 3, 1, 12, tzinfo=timezone.utc)
        harness = Harness(program(lambda _, message: seen.append(fogfun.record(message))), start=noon)
        harness.advance(60)
        harness.send("a/f", "x", 4.5, topic="t/hall", captures={"room": "hall"}, properties=[("unit", "")])
        harness.send("a/f", "x", b"\xff", time=noon)
        harness.send_record("a/f", "x", "t", b"\xff", retained=True, time=noon)
        self.assertEqual([record.time for record in seen], [noon + timedelta(minutes=1), noon, noon])
        expected = [("t/hall", {"room": "hall"}, False, [("unit", "")], 4.5), ("", {}, False, [], b"\xff")]
        self.assertEqual(seen, [fogfun.Record(*it) for it in [*expected, ("t", {}, True, [], b"\xff")]])

    def test_a_kafka_record_has_its_timestamp_and_binary_headers(self):
        seen, noon = [], datetime(2026, 3, 1, 12, tzinfo=timezone.utc)
        harness = Harness(program(lambda _, message: seen.append(fogfun.record(message))), start=noon)
        written = noon - timedelta(hours=1, milliseconds=1)
        harness.send("a/f", "x", 1, properties=[("id", b"\xff\x00"), ("id", None)], timestamp=written)
        harness.send("a/f", "x", 1, topic="t")
        self.assertEqual([(it.time, it.timestamp) for it in seen], [(noon, written), (noon, None)])
        self.assertEqual(seen[0].headers, [("id", b"\xff\x00"), ("id", b"")])
        self.assertEqual(seen[0].properties, [("id", "\ufffd\x00"), ("id", "")])

    def test_a_tick_delivers_the_messages_that_follow(self):
        def function(context, message):
            if fogfun.tick(message):
                fogfun.send(context, "a/f", "y", "passed on")
            else:
                fogfun.send_egress(context, "a/out", fogfun.value(message))

        effects = Harness(program(function)).tick("night", to=("a/f", "x"))
        self.assertEqual(effects.egress, [("a/out", "passed on")])

    def test_a_timestamp_beyond_the_calendar_is_none(self):
        self.assertIsNone(_timestamp(str(2**63 - 1), None))

    def test_a_pattern_captures_as_an_ingress_does(self):
        for pattern, topic, captures in [
            ("a/{b}/+", "a/1/2", {"b": "1"}),
            ("$share/g/a/{b...}", "a/1/2", {"b": "1/2"}),
            ("a/#", "a", {}),
            ("a/{b}", "a", None),
            ("a/{b}", "a/1/2", None),
            ("a/{b}", "c/1", None),
            ("#", "$SYS", None),
        ]:
            self.assertEqual(match_topic(pattern, topic), captures, pattern)


class Ticks(unittest.TestCase):
    def test_only_a_schedule_sends_a_tick_and_its_record_has_the_due_time(self):
        seen, due = [], datetime(2026, 3, 1, tzinfo=timezone(timedelta(hours=9)))
        harness = Harness(program(lambda _, message: seen.append(message)))
        harness.tick("night", due, missed=2, to=("a/f", "x"))
        harness.send("a/f", "x", fogfun.value(seen[0]), properties=[("schedule", "night")])
        harness.send("a/f", "x", fogfun.value(seen[0]))
        self.assertEqual(list(map(fogfun.tick, seen)), [fogfun.Tick("night", due, 2), None, None])
        self.assertEqual(fogfun.record(seen[0]).time.isoformat(), "2026-03-01T00:00:00+09:00")
        with self.assertRaisesRegex(ValueError, "knows no schedule"):
            harness.tick("night")

    def test_an_error_says_whether_the_message_was_a_tick(self):
        harness = Harness(program(lambda _, message: fogfun.value(message) + 1))
        with self.assertRaises(TypeError) as of_tick:
            harness.tick("night", to=("a/f", "x"))
        with self.assertRaises(TypeError) as of_reading:
            harness.send("a/f", "x", {})
        self.assertIn("the tick of the schedule `night`", explain(of_tick.exception)[0])
        self.assertNotIn("schedule", explain(of_reading.exception)[0])


class HttpEgresses(unittest.TestCase):
    def harness(self, format, topic=None, keys="url: 'http://web/'"):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        module = Path(folder.name, "module.yaml")
        module.write_text(
            "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, urlPathTemplate: 'http://functions/'}\n---\n"
            f"kind: fogfun.http.v1/egress\nspec: {{id: a/out, {keys}, format: {format}}}\n"
        )
        functions = program(lambda c, message: fogfun.send_egress(c, "a/out", fogfun.value(message), topic))
        return Harness(functions, module=module)

    def test_a_point_is_refused_as_by_the_node(self):
        harness = self.harness("influx")
        cases = ROOT.joinpath("tests/golden/influx.jsonl").read_text(encoding="utf-8")
        for case in map(json.loads, cases.splitlines()):
            for value in (case["value"], json.dumps(case["value"])):
                if "line" in case:
                    self.assertEqual(harness.send("a/f", "x", value).egress, [("a/out", value)])
                else:
                    with self.assertRaisesRegex(ValueError, case["error"]):
                        harness.send("a/f", "x", value)

    def test_a_field_that_is_nan_does_not_cost_its_point(self) -> None:
        point = {"measurement": "m", "fields": {"a": 1, "b": float("nan")}}
        harness = Harness(program(lambda context, _: fogfun.send_egress(context, "a/out", point)))
        self.assertEqual(harness.send("a/f", "x", 1).egress[0][1]["fields"], {"a": 1, "b": None})
        self.harness("influx").send("a/f", "x", json.dumps(point))

    def test_a_value_must_fit_the_format_and_have_no_topic(self):
        self.assertEqual(self.harness("text").send("a/f", "x", "on").egress, [("a/out", "on")])
        with self.assertRaisesRegex(ValueError, "not a finite number"):
            self.harness("number").send("a/f", "x", "on")
        with self.assertRaisesRegex(ValueError, "an HTTP egress has none"):
            self.harness("text", topic="t").send("a/f", "x", "on")

    def test_an_id_or_value_must_fit_the_url_and_the_headers(self):
        harness = self.harness("text", keys="url: 'http://web/{caller.id}', headers: {Title: 'Is {value}'}")
        self.assertEqual(harness.send("a/f", "..a/b\nc", "für").egress, [("a/out", "für")])
        for id, value, words in [
            ("..", 1, "a segment"),
            ("x", "a\nb", "line break"),
            ("x", "a" * 4094, "limit"),
        ]:
            with self.assertRaisesRegex(ValueError, words):
                harness.send("a/f", id, value)
        with self.assertWarnsRegex(UserWarning, "a segment"):
            harness.send("a/f", "../a", 1)


class Command(unittest.TestCase):
    def harness(self, topic_keys: str) -> Harness:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        module = Path(folder.name, "module.yaml")
        module.write_text(
            "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, urlPathTemplate: 'http://f/'}\n---\n"
            "kind: fogfun.mqtt.v1/ingress\nspec: {id: a/in, address: 'mqtt://broker', topics: [\n"
            f"    {{topic: 'in/{{x}}', format: json, targets: [a/f], {topic_keys}}}]}}\n---\n"
            "kind: io.statefun.kafka.v1/ingress\nspec: {id: a/log, address: 'broker:9092', topics: [\n"
            "    {topic: log, format: number, targets: [a/f]}]}\n---\n"
            "kind: fogfun.mqtt.v1/egress\nspec: {id: a/out, address: 'mqtt://broker',\n"
            "    topic: '{caller.id}', format: json}\n"
        )
        functions = program(lambda c, message: fogfun.send_egress(c, "a/out", fogfun.value(message)))
        return Harness(functions, module=module)

    def test_a_record_has_the_id_and_the_value_that_a_node_finds(self) -> None:
        harness = self.harness("id: '{x}-{/on}', messageId: {property: n, scope: topic}")
        effects = harness.publish("in/a", '{"on": true, "level": nan}', properties=[("n", "1")])
        self.assertEqual(effects.published, [("a-true", {"on": True, "level": None})])
        self.assertEqual(harness.publish("log", " 7 ", key="k").published, [("k", 7.0)])

    def test_a_refusal_has_the_reason_of_the_node_and_the_harness_goes_on(self) -> None:
        harness = self.harness("id: '{/device}'")
        with self.assertRaisesRegex(ValueError, "on `in/a` .* nothing at the JSON pointer `/device`"):
            harness.publish("in/a", {})
        with self.assertRaisesRegex(ValueError, "the egress `a/out` cannot send .* to `d#`: .*wildcard"):
            harness.publish("in/a", {"device": "d#"})
        self.assertEqual(harness.publish("in/a", {"device": "d"}).published, [("d", {"device": "d"})])

    def test_a_refused_record_has_only_its_true_reason(self) -> None:
        harness = self.harness("id: '{x}'")
        for topic, payload, reason in [
            ("in/a", "ON", "^the payload on `in/a` is not json: expected value"),
            ("log", "ON", "^the payload on `log` is not number: `ON` is not a decimal number$"),
            ("log", b"\xff", "^the payload on `log` is not text: it is not UTF-8$"),
            ("in/a", "1" * 300_000, "^the record on `in/a` would be a dead letter: the payload is 300000 b"),
            (
                "in/" + "a" * 200,
                "1",
                "^the record on `in/a+` would be a dead letter: the id is 200 bytes long",
            ),
        ]:
            with self.subTest(reason), self.assertRaisesRegex(ValueError, reason):
                harness.publish(topic, payload, key="k")

    def test_a_command_that_only_describes_is_named_with_the_remedy(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "echo does not answer the harness.* older .*set FOGFUN"):
            Pipe(["echo", "{}"], dict(os.environ), wiring="").ask({})

    def test_without_a_module_the_harness_needs_no_command_to_refuse_a_topic(self) -> None:
        functions = program(lambda c, message: fogfun.send_egress(c, "a/out", *fogfun.value(message)))
        refused = {"a/#": "wildcard", "a\n": "U.000A", "/" * 201: "200 slashes", "a" * 65_536: "65535"}
        with mock.patch.dict(os.environ, FOGFUN="/absent"):
            harness = Harness(functions, module=False)
            self.assertEqual(harness.send("a/f", "x", [1, "ä/b"]).published, [("ä/b", "1")])
            for (topic, words), value in itertools.product(refused.items(), [1, None]):
                with self.assertRaisesRegex(ValueError, words):
                    harness.send("a/f", "x", [value, topic])


class NewVersions(unittest.TestCase):
    def test_a_value_of_the_old_type_names_its_state_and_the_remedy(self):
        def count(context, message):
            context.storage.count = (context.storage.count or 0) + 1

        harness = Harness(program(count, ValueSpec("count", IntType)))
        harness.send("a/f", "living room", None)
        harness.reload(program(count, ValueSpec("count", DoubleType)))
        harness.send("a/f", "hall", None)
        with self.assertRaisesRegex(TypeError, "`fogfun state delete a/f 'living room' count`"):
            harness.send("a/f", "living room", None)
