"""Unmodified MQTT clients publish and subscribe while the node is killed."""

import getpass
import pathlib
import random
import subprocess
import sys

import pytest
from counting import Books, Counting
from processes import claim, until

HERE = pathlib.Path(__file__).resolve().parent
PROTOCOLS = ["311", "5"]
KILLS, RECORDS_PER_ROUND = 5, 100


def at(port, protocol, qos):
    return ["-h", "127.0.0.1", "-p", port, "-V", protocol, "-q", qos]


def mosquitto_clients(route, port, subscriber_port=None):
    # Version 2.0.11 quits once it has received its Receive Maximum of QoS 2 records, whatever the server.
    window = ["-D", "connect", "receive-maximum", 65_535] if (route.protocol, route.qos) == ("5", 2) else []
    name, persistent = route.name, [*window, "-c", "-i"]
    there, back = (at(own, route.protocol, route.qos) for own in (port, subscriber_port or port))
    publisher = route.start("mosquitto_pub", *there, *persistent, name, "-l", "-t", f"in/{name}")
    return publisher, route.start("mosquitto_sub", *back, *persistent, f"{name}-sub", "-v", "-t", f"+/{name}")


def paho(route, port):
    return [
        route.start(sys.executable, HERE / "with_paho.py", port, route.protocol, route.qos, route.name)
    ] * 2


def mqtt_js(route, port):
    return [route.start("node", HERE / "with_mqtt.js", port, route.protocol, route.qos, route.name)] * 2


def bridge(route, port):
    """The clients use a Mosquitto that bridges their topics both ways, so no record may return to it.

    With MQTT 5 the bridge of version 2.0.11 asks for no Session Expiry, so it has no persistent session. It
    then only publishes at least once, and the subscriber connects to the node.
    """
    own = route.bed.port()
    settings = f"""
user {getpass.getuser()}
listener {own} 127.0.0.1
allow_anonymous true
max_inflight_messages 1000
set_tcp_nodelay true
connection {route.name}
address 127.0.0.1:{port}
bridge_protocol_version {"mqttv50" if route.protocol == "5" else "mqttv311"}
cleansession false
restart_timeout 1 2
topic +/{route.name} both {route.qos}
"""
    route.start("mosquitto", "-c", route.bed.write(f"{route.name}.conf", settings))
    publish(route.bed, own, "-t", "listens", "-n")
    return mosquitto_clients(route, own, own if route.protocol == "311" else port)


def publish(bed, port, *options):
    command = ["mosquitto_pub", *at(port, "311", 1), *options]
    until("the server listens", lambda: bed.run(*command).returncode == 0)


class Route:
    """A publisher and a subscriber of one kind, with persistent sessions and an id of their own."""

    def __init__(self, bed, port, kind, protocol, qos):
        self.bed, self.protocol, self.qos = bed, protocol, qos
        self.name = f"{kind.__name__}-{protocol}-qos{qos}"
        self.books, self.processes = Books(self.name, qos), []
        self.is_subscribed, self.unread = False, b""
        # A subscriber shows by this retained value that its subscription is in place.
        publish(bed, port, "-r", "-t", f"ready/{self.name}", "-m", "yes")
        self.publisher, subscriber = kind(self, port)
        self.output = subscriber.output

    def start(self, *command):
        output = self.bed.write(f"{self.name}.{len(self.processes)}", "")
        with output.open("a") as file:
            process = self.bed.start(self.name, *command, stdin=subprocess.PIPE, stdout=file)
        process.output = output.open("rb", buffering=0)
        self.processes.append(process)
        return process

    def publish(self, numbers):
        self.publisher.stdin.write(b"".join(b"%d\n" % number for number in numbers))
        self.publisher.stdin.flush()

    def read(self):
        """Enters what the subscriber has printed into the books."""
        assert all(process.poll() is None for process in self.processes), (
            f"a program of {self.name} has ended"
        )
        *lines, self.unread = (self.unread + self.output.read()).split(b"\n")
        for topic, payload in (line.decode().split(" ", 1) for line in lines):
            if topic == f"ready/{self.name}":
                self.is_subscribed = True
            else:
                self.books.note(topic, payload)
        return self


class Trial:
    def __init__(self, bed, node, routes):
        self.bed, self.node, self.routes = bed, node, routes
        self.port, self.published, self.requests = self.node.port, 0, 0
        for route in self.routes:
            until(f"{route.name} is subscribed", lambda route=route: route.read().is_subscribed)
        self.absent = [
            "mosquitto_sub",
            *at(self.port, "311", 2),
            "-c",
            "-i",
            "absent",
            "-t",
            "out/paho-5-qos2",
        ]
        bed.run(*self.absent, "-E").check_returncode()
        # mosquitto_pub ends if its first connection fails, so each must have one before the first kill.
        self.publish(1)
        self.catch_up()

    def publish(self, count):
        for route in self.routes:
            route.publish(range(self.published + 1, self.published + count + 1))
        self.published += count

    def results(self):
        return sum(len(route.read().books.results) for route in self.routes)

    def catch_up(self):
        """Waits for all results, and for those of two more records, one at a time.

        The first shows that each client has connected again. The second commits the end of all repeated
        handshakes: libmosquitto would answer yet another PUBREL with its second copy of the record.
        """
        for count in (0, 1, 1):
            self.publish(count)
            for it in self.routes:
                until(f"{it.name} has all", lambda it=it: it.read().books.has(self.published), pause=0.02)

    def kill_under_load(self):
        """Returns whether results were still missing after the kill."""
        goal = self.results() + random.randint(1, len(self.routes) * RECORDS_PER_ROUND // 2)
        self.publish(RECORDS_PER_ROUND)
        until("results arrive", lambda: self.results() >= goal, pause=0.001)
        self.node.crash()
        was_busy = not all(route.read().books.has(self.published) for route in self.routes)
        self.request()
        self.catch_up()
        return was_busy

    def request(self):
        publish(self.bed, self.port, "-t", "listens", "-n")
        for protocol in PROTOCOLS:
            self.requests += 1
            options = ["-t", "in/request", "-e", "out/request", "-m", protocol]
            answer = self.bed.run("mosquitto_rr", *at(self.port, protocol, 1), *options)
            assert answer.stdout == f"{self.requests} {protocol}\n", answer

    def check_routes(self):
        kills = 0
        while kills < KILLS:
            kills += self.kill_under_load()
        for route in self.routes:
            route.books.check(self.published)
        claim(
            f"mosquitto_pub and _sub, paho, mqtt.js and a bridge, in both protocols, through {KILLS} kills: "
            f"each has its {self.published} records and results, with QoS 2 once, with QoS 1 at least once"
        )

    def check_clean_sessions(self):
        for protocol in PROTOCOLS:
            for qos in (1, 2):
                value, options = f"{protocol}-{qos}", at(self.port, protocol, qos)
                self.bed.run(
                    "mosquitto_pub", *options, "-r", "-t", "in/request", "-m", value
                ).check_returncode()
                self.node.crash()
                self.requests += 1
                self.request()
                retained = self.bed.run("mosquitto_sub", *options, "-t", "in/request", "-C", 1)
                assert retained.stdout == f"{value}\n", retained
        claim(
            "what mosquitto_pub has ended with is counted once and retained after a kill, says mosquitto_rr"
        )

    def check_absent_subscriber(self):
        received = self.bed.run(*self.absent, "-C", self.published).stdout.splitlines()
        assert received == [f"{number} {number}" for number in range(1, self.published + 1)], received
        claim("a subscriber that was absent through all kills gets each result once")


@pytest.mark.listener
@pytest.mark.needs("mosquitto", "mosquitto-clients")
@pytest.mark.usefixtures("node_modules")
def test_unmodified_clients_keep_exact_books_through_kills(bed, counting):
    node = Counting(bed, counting)
    kinds = [mosquitto_clients, paho, mqtt_js, bridge]
    cases = [(kind, protocol, qos) for kind in kinds for protocol in PROTOCOLS for qos in (1, 2)]
    cases.remove((bridge, "5", 2))
    trial = Trial(bed, node, [Route(bed, node.port, *case) for case in cases])
    trial.check_routes()
    trial.check_clean_sessions()
    trial.check_absent_subscriber()
