"""Tests the HTTP egress against real servers on loopback, while nodes and servers are killed."""

import json
import signal
import sys
import time
import urllib.error
import urllib.parse
from functools import partial

import pytest
from processes import Node, claim, cluster_options, crash_leader, freeze_leader, serving, until
from web_servers import InfluxDb, KeyedService, Relay, VictoriaMetrics, fetch

pytestmark = pytest.mark.http_egress

ROUNDS = 10
SENSORS = ["plain", "living room", "a,b=c", 'the "attic"', "Küche", "up\\stairs", "a/b?c#d", "100%", "x", "y"]

MODULE = """
kind: io.statefun.endpoints.v2/http
spec: {functions: trial/*, program: PYTHON functions.py}
---
kind: fogfun.http.v1/ingress
spec: {id: trial/in, port: "${PORT}", targets: [trial/sensor]}
---
kind: fogfun.http.v1/egress
spec: {id: trial/out, url: "URL", format: FORMAT}
"""

FUNCTIONS = '''
import fogfun
from statefun import IntType, StatefulFunctions, ValueSpec

functions = StatefulFunctions()


@functions.bind("trial/sensor", specs=[ValueSpec("count", IntType)])
def sensor(context, message):
    """Sends as many points as the order says. Each sensor numbers its points 1, 2, 3 and so on."""
    order = fogfun.value(message)
    for _ in range(order["points"]):
        number = context.storage.count = (context.storage.count or 0) + 1
        point = {"measurement": "readings", "tags": {"sensor": context.address.id}}
        point["fields"] = {"number": number}
        if order["start"]:
            point["time"] = order["start"] + number
        fogfun.send_egress(context, "trial/out", point)
    if order["conflict"]:
        fogfun.send_egress(context, "trial/out", {"measurement": "readings", "fields": {"number": "text"}})


fogfun.serve(functions)
'''


class Application:
    """One board or three, whose sensors send numbered points through a relay to a server."""

    def __init__(self, bed, program, server, path, format_name, boards=1):
        self.server = server
        self.relay = Relay(server.port)
        self.start = int(time.time()) - 86_400
        self.points_per_sensor = 0
        text = MODULE.replace("PYTHON", sys.executable).replace("FORMAT", format_name)
        module = bed.write("module.yaml", text.replace("URL", f"http://127.0.0.1:{self.relay.port}{path}"))
        bed.write("functions.py", FUNCTIONS)
        self.nodes = [
            Node(bed, program, f"node{number}", module, *options, ports=["PORT"])
            for number, options in enumerate(cluster_options(bed, program, boards))
        ]

    def order(self, points, *, has_conflict=False):
        """Has each sensor send that many points. Every second sensor leaves their time to the node."""
        self.points_per_sensor += points
        node = serving(self.nodes)
        for index, sensor in enumerate(SENSORS):
            start = self.start if index % 2 else None
            order = {"points": points, "start": start, "conflict": has_conflict and index == 0}
            while not self.is_accepted(node, sensor, order):
                node = serving(self.nodes)

    def is_accepted(self, node, sensor, order):
        path = f"/trial/sensor/{urllib.parse.quote(sensor)}"
        headers = {"content-type": "application/json", "idempotency-key": str(self.points_per_sensor)}
        try:
            fetch(node.ports["PORT"], path, json.dumps(order).encode(), headers)
        except (ConnectionError, urllib.error.URLError) as error:
            if getattr(error, "code", 503) != 503:
                raise
            return False
        return True

    def lose_answer(self, points, fault):
        """Orders points, and causes the fault when the server has answered and the node has not heard it."""
        with self.relay.losing_answers():
            self.order(points)
            until("the server has answered", lambda: self.relay.withheld, pause=0.01)
            fault()

    def crash_node(self):
        serving(self.nodes).crash()

    def await_delivery(self):
        def is_delivered():
            numbers = self.server.numbers()
            has_last = all(self.points_per_sensor in numbers.get(sensor, []) for sensor in SENSORS)
            return has_last and serving(self.nodes).sessions().get("trial/out", {}).get("outbox_entries") == 0

        until("each sensor's last point has arrived, and the outbox is empty", is_delivered, pause=0.3)

    def check_books(self, dead_letters=0):
        """Returns the number of points."""
        self.await_delivery()
        numbers = self.server.numbers()
        assert sorted(numbers) == sorted(SENSORS), sorted(numbers)
        for sensor, found in numbers.items():
            wrong = next((at for at, number in enumerate(found) if number != at + 1), None)
            assert wrong is None, f"{sensor}: the points from number {wrong + 1} on are {found[wrong:][:10]}"
            assert len(found) == self.points_per_sensor, f"{sensor}: {len(found)} points"
        letters = serving(self.nodes).ask("dlq", "list")
        assert letters.count("trial/out") == dead_letters, letters
        return self.points_per_sensor * len(SENSORS)


@pytest.mark.needs("influxdb")
def test_influxdb_has_each_point_once(bed, fogfun):
    server = InfluxDb(bed)
    application = Application(bed, fogfun, server, "/write?db=trial", "influx")
    for number in range(ROUNDS):
        application.order(100, has_conflict=number == 4)
        fault = application.crash_node if number % 2 == 0 else lambda: server.restart(signal.SIGKILL)
        application.lose_answer(100, fault)
    application.await_delivery()
    server.restart(signal.SIGKILL)
    total = application.check_books(dead_letters=1)
    claim(f"InfluxDB has {total} points, each once, through 5 kills of the node and 6 of the server")
    assert "field type conflict" in serving(application.nodes).ask("dlq", "list", "--json")
    claim("a point that InfluxDB refuses is the only dead letter of its batch")


@pytest.mark.needs("victoria-metrics")
def test_victoria_metrics_has_each_point_once(bed, fogfun):
    """VictoriaMetrics acknowledges points that it has only in memory. So the books can balance only if it
    is killed while it has acknowledged none since its start. The last step shows what another kill costs."""
    server = VictoriaMetrics(bed)
    application = Application(bed, fogfun, server, "/write", "influx")

    def stop_and_kill_server():
        server.restart(signal.SIGTERM)
        answers = len(application.relay.withheld)
        until("the node has repeated its request", lambda: len(application.relay.withheld) > answers)
        server.restart(signal.SIGKILL)

    for number in range(ROUNDS):
        application.order(100)
        application.lose_answer(100, stop_and_kill_server if number % 3 == 1 else application.crash_node)
    total = application.check_books()
    claim(f"VictoriaMetrics has {total} points, each once, through 7 kills of the node and 3 of the server")

    server.restart(signal.SIGTERM)
    application.order(100)
    application.await_delivery()
    server.restart(signal.SIGKILL)
    lost = application.points_per_sensor * len(SENSORS) - sum(map(len, server.numbers().values()))
    print(
        f"  NOT PROMISED: killed after it had acknowledged 1000 more, VictoriaMetrics has lost {lost} points"
    )


def test_a_server_counts_each_request_once_through_takeovers(bed, fogfun):
    server = KeyedService()
    application = Application(bed, fogfun, server, "/{caller.id}", "json", boards=3)
    for fault in [crash_leader, freeze_leader] * 3:
        application.order(25)
        application.lose_answer(25, partial(fault, application.nodes))
    total = application.check_books()
    claim(f"a server that honours the key counts {total} requests once and in order, through 6 takeovers")
    assert len(server.repeats) >= 6, f"only {len(server.repeats)} requests were repeated"
    for key, request in server.repeats:
        assert request == server.counted[key], f"{key} has come with {server.counted[key]} and with {request}"
    claim(f"each of {len(server.repeats)} repeats has the key, the URL and the body of the first request")
