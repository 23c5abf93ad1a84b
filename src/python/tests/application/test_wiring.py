"""The documents of module.yaml that an application gives the node."""

from __future__ import annotations

import re
import unittest

from fogfun._application.wiring import wiring
from fogfun.testing import Harness

from tests.support import load

# A document's comment names a line of this text, under the file name `support.py`.
METER = """from fogfun import *
app = App("home")
class Meter(Function, app=app):
    total: float = 0
    out = Output("out/{id}", str)
    @INPUT
    def take(self, value: float = 0):
        self.out(repr(value))
"""
BILL = """class Bill(Function, app=app):
    @on_kafka("readings")
    def charge(self, value: float): ...
"""
MQTT = ("INPUT", 'on("in/{id}")')
KAFKA = ("INPUT", 'on_kafka("readings")')
SCHEDULE = ("INPUT", "on_schedule(every=60)")
REQUEST = ("INPUT", "on_request")
MESSAGE = ("INPUT", "on_message")
WHOLE_NUMBER = ("value: float = 0", "value: int")
NO_FIELD = ("total: float = 0", "")


def documents(kind: str, *edits: tuple[str, str], more: str = "") -> list[list[str]]:
    """Returns the lines of each document whose kind contains `kind`."""
    text = wiring(load(METER + more, *edits), "app.py")
    found = [document.splitlines() for document in text.split("---\n")]
    return [lines for lines in found if kind in lines[0]]


class Settings(unittest.TestCase):
    def test_the_endpoint_runs_the_file_with_the_applications_settings(self) -> None:
        settings = ('"home"', '"home", processes=2, retry={"backoff": "1 s"}')
        expected = [
            "kind: io.statefun.endpoints.v2/http  # support.py:2",
            "spec:",
            '  functions: "home/*"',
            '  program: [python3, "-m", fogfun, app.py]',
            "  processes: 2",
            '  retry: {backoff: "1 s"}',
        ]
        self.assertEqual(documents("endpoints", MQTT, settings), [expected])

    def test_a_function_of_another_namespace_has_its_own_endpoint(self) -> None:
        endpoints = documents(
            "endpoints", MQTT, more='@app.bind("old/echo")\ndef echo(context, message): ...'
        )
        self.assertEqual(
            [lines[2] for lines in endpoints], ['  functions: "home/*"', "  functions: old/echo"]
        )

    def test_the_node_gets_the_applications_zone(self) -> None:
        expected = ["kind: fogfun.time.v1/settings  # support.py:2", "spec:", '  timeZone: "Europe/Berlin"']
        self.assertEqual(documents("time", MQTT, ('"home"', '"home", zone="Europe/Berlin"')), [expected])


class Mqtt(unittest.TestCase):
    def test_each_broker_has_its_own_ingress(self) -> None:
        inputs = ("INPUT", 'on("near/{id}")\n    @on("far/{id}", broker="hub")')
        near, far = documents("mqtt.v1/ingress", inputs)
        self.assertEqual(
            near[:3], ["kind: fogfun.mqtt.v1/ingress  # support.py:2", "spec:", "  id: home/mqtt"]
        )
        self.assertEqual(
            far[:4],
            ["kind: fogfun.mqtt.v1/ingress  # support.py:7", "spec:", "  id: home/hub", "  broker: hub"],
        )
        self.assertIn("near/{id}", near[-1])
        self.assertIn("far/{id}", far[-1])

    def test_the_id_is_the_capture_id_or_that_of_the_class_or_the_only_capture(self) -> None:
        with_id = ("app=app", 'app=app, id="main"')
        for pattern, topic, edits, expected in [
            ("in/{floor}/{id}", "in/2/hall", [with_id], "out/hall"),
            ("in/{room}", "in/hall", [with_id], "out/main"),
            ("in/{room}", "in/hall", [], "out/hall"),
        ]:
            harness = Harness(load(METER, ("INPUT", f'on("{pattern}")'), *edits))
            self.assertEqual(harness.publish(topic, 1).published, [(expected, "1.0")])

    def test_an_id_can_come_from_a_json_field_that_the_method_does_not_read(self) -> None:
        edits = ("INPUT", 'on("in", id="{/room}")'), (", value: float = 0", ""), ("repr(value)", "'seen'")
        harness = Harness(load(METER, *edits))
        self.assertEqual(harness.publish("in", {"room": "hall"}).published, [("out/hall", "seen")])

    def test_a_topic_may_contain_an_emoji(self) -> None:
        harness = Harness(load(METER, ("INPUT", 'on("🏠/{id}")')))
        self.assertEqual(harness.publish("🏠/hall", 1).published, [("out/hall", "1.0")])

    def test_equal_outputs_share_the_egress_of_the_first(self) -> None:
        entity = '{"component": "light", "discovery": {"command_topic": "in/{id}"}}'
        light = f'Output("lit/{{id}}", bool, home_assistant={entity})'
        lamp = f"class Lamp(Function, app=app):\n    out = {light}"
        [egress] = documents("egress", MQTT, ('Output("out/{id}", str)', light), more=lamp)
        self.assertEqual(egress[0], "kind: fogfun.mqtt.v1/egress  # support.py:5")

    def test_the_node_learns_which_egresses_are_of_fields(self) -> None:
        more = """class Lamp(Function, app=app):
    level: int = Field(0, publish="level/{id}")
    text: str = Field("", publish="text/{id}")
    say = Output("text/{id}", str, retain=True)
    switch = Output("lamp/{room}", bool)
    hook = Output("http://localhost/hook", str)
"""
        app = load(METER + more, MQTT)
        text = wiring(app, "app.py")
        sources = dict(re.findall(r"id: home/(.*)\n(?:  .*\n)*  source: (.*)", text))
        outputs = dict.fromkeys(["out.id", "text.id", "lamp.room"], "output")
        self.assertEqual(sources, {"level.id": "field", **outputs})
        self.assertIn('sourceTopic: "lamp/{room}"', text)


class Payloads(unittest.TestCase):
    def test_a_whole_number_keeps_all_its_digits(self) -> None:
        for decorator, topic in [(MQTT, "in/x"), (KAFKA, "readings")]:
            harness = Harness(load(METER, decorator, WHOLE_NUMBER))
            effects = harness.publish(topic, "9007199254740993", key="x")
            self.assertEqual(effects.published, [("out/x", "9007199254740993")])

    def test_a_raw_payload_has_the_type_of_bytes(self) -> None:
        [ingress] = documents("ingress", MQTT, ("float = 0):", "bytes):"))
        self.assertIn("format: raw, valueType: fogfun.types/bytes,", ingress[-1])


class Kafka(unittest.TestCase):
    def test_the_ingress_has_one_entry_for_each_topic(self) -> None:
        inputs = ("INPUT", 'on_kafka("readings")\n    @on_kafka("corrections")')
        expected = [
            "kind: io.statefun.kafka.v1/ingress  # support.py:2",
            "spec:",
            "  id: home/kafka",
            '  address: "${KAFKA:-localhost:9092}"',
            "  topics:",
            "    - {topic: readings, format: number, targets: [home/meter, home/bill]}  # support.py:6",
            "    - {topic: corrections, format: number, targets: [home/meter]}  # support.py:7",
        ]
        self.assertEqual(documents("kafka", inputs, more=BILL), [expected])

    def test_a_topic_has_exact_numbers_if_any_of_its_methods_takes_an_int(self) -> None:
        for edit in [WHOLE_NUMBER, ("value: float)", "value: int)")]:
            [ingress] = documents("kafka", KAFKA, edit, more=BILL)
            self.assertIn("format: number, valueType: fogfun.types/json,", ingress[-1])

    def test_a_topic_skips_tombstones_if_any_of_its_methods_asks_for_that(self) -> None:
        skipping = 'on_kafka("readings", ignore_tombstones=True)'
        [of_first] = documents("kafka", ("INPUT", skipping), more=BILL)
        [of_second] = documents("kafka", KAFKA, more=BILL.replace('on_kafka("readings")', skipping))
        self.assertIn("ignoreTombstones: true", of_first[-1])
        self.assertIn("ignoreTombstones: true", of_second[-1])

    def test_two_classes_cannot_read_a_topic_in_different_formats(self) -> None:
        with self.assertRaisesRegex(TypeError, ":10: support.py:6 reads this topic as number"):
            documents("kafka", KAFKA, ("value: float)", "value: str)"), more=BILL)


class Schedules(unittest.TestCase):
    def test_a_schedule_without_an_id_calls_all_objects(self) -> None:
        expected = [
            "kind: fogfun.schedule.v1/ingress  # support.py:2",
            "spec:",
            "  id: home/schedules",
            "  schedules:",
            '    - {name: take, every: "60 s", targets: [home/meter], ids: all}  # support.py:6',
        ]
        [ingress] = documents("schedule", SCHEDULE)
        self.assertEqual(ingress, expected)

    def test_a_schedule_calls_the_one_object_of_a_class_with_an_id(self) -> None:
        for id in ["main", "all"]:
            [ingress] = documents("schedule", SCHEDULE, NO_FIELD, ("app=app", f'app=app, id="{id}"'))
            self.assertIn(f"id: {id}, targets: [home/meter]}}", ingress[-1])

    def test_a_schedule_for_all_objects_needs_a_field_or_a_window(self) -> None:
        with self.assertRaisesRegex(TypeError, ":6: Meter.take: a class without fields has no objects"):
            documents("schedule", SCHEDULE, NO_FIELD)
        window = "    @on_window(3600)\n    def hours(self, hour: Window): ..."
        self.assertEqual(len(documents("schedule", SCHEDULE, NO_FIELD, more=window)), 1)


class RequestsAndMessages(unittest.TestCase):
    def test_the_http_ingress_lists_the_methods_that_a_client_may_call(self) -> None:
        expected = [
            "kind: fogfun.http.v1/ingress  # support.py:2",
            "spec:",
            "  id: home/http",
            "  port: 8090",
            "  targets: [home/meter]",
            "  methods:",
        ]
        [ingress] = documents("http.v1/ingress", REQUEST)
        self.assertEqual(ingress[:-1], expected)
        self.assertRegex(ingress[-1], "^    - home/meter/take  # support.py:6$")

    def test_a_parameter_that_cannot_be_filled_is_found_before_the_first_call(self) -> None:
        for decorator in [REQUEST, MESSAGE]:
            with self.assertRaisesRegex(TypeError, "Meter.take: only one parameter can take the payload"):
                documents("ingress", decorator, ("value: float = 0", "one: int, two: int"))

    def test_only_one_method_of_a_class_takes_messages(self) -> None:
        self.assertEqual(documents("ingress", MESSAGE), [])
        with self.assertRaisesRegex(TypeError, "only one method of a class can have `@on_message`"):
            documents("ingress", MESSAGE, more="    @on_message\n    def other(self): ...")
