"""Tests of the harness itself."""

import tempfile
import unittest
from pathlib import Path

import fogfun
from fogfun.testing import Harness
from statefun import StatefulFunctions


def program(code, *specs):
    functions = StatefulFunctions()
    functions.register("a/f", code, list(specs))
    return functions


class Records(unittest.TestCase):
    def test_a_tick_delivers_the_messages_that_follow(self):
        def function(context, message):
            if fogfun.tick(message):
                fogfun.send(context, "a/f", "y", "passed on")
            else:
                fogfun.send_egress(context, "a/out", fogfun.value(message))

        effects = Harness(program(function)).tick("night", to=("a/f", "x"))
        self.assertEqual(effects.egress, [("a/out", "passed on")])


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
        effects = harness.publish("in/a", '{"on": true, "level": nan}')
        self.assertEqual(effects.published, [("a-true", {"on": True, "level": None})])
        self.assertEqual(harness.publish("log", " 7 ", key="k").published, [("k", 7.0)])
