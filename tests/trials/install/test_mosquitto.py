"""The shipped Mosquitto files work with real brokers. Only paths, ports and addresses are replaced.

MOSQUITTO_SQLITE_PLUGIN names the plugin persist-sqlite of Mosquitto 2.1, if it is not below /usr.
"""

import os
import re
from pathlib import Path

import pytest
from mosquitto_broker import SHIPPED, SHIPPED_SETTINGS, Mosquitto
from processes import PATIENCE_SECONDS, claim, until
from runner.shell import ROOT

pytestmark = [
    pytest.mark.mosquitto,
    pytest.mark.gate,
    pytest.mark.needs("mosquitto", "mosquitto-clients", "openssl"),
]

OPEN = "allow_anonymous true\n"
RECORDS = 3_000
CERTIFICATES = """
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test-authority -keyout ca-key.pem -out ca.pem
    echo subjectAltName=DNS:localhost,IP:127.0.0.1 >names
    for name in broker client; do
        openssl req -newkey rsa:2048 -nodes -subj /CN=$name -keyout $name-key.pem -out $name.csr
        openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca-key.pem -CAcreateserial -days 2 \\
            -extfile names -out $name.pem
    done
"""


def numbers(count):
    return [str(number) for number in range(1, count + 1)]


def with_line(settings, key, line):
    """Replaces the line that sets this key."""
    changed, count = re.subn(rf"^{key} .*", line, settings, flags=re.MULTILINE)
    assert count == 1, f"{count} lines set {key}"
    return changed


def write_passwords(bed, **passwords):
    file = bed.write("passwords", "")
    for user, password in passwords.items():
        bed.run("mosquitto_passwd", "-b", file, user, password).check_returncode()
    file.chmod(0o644)
    return file


def test_a_long_queue_survives_a_restart(bed):
    broker = Mosquitto(bed, OPEN + SHIPPED_SETTINGS)
    broker.subscribe("away", "reading")
    broker.publish("reading", numbers(RECORDS))
    broker.restart()

    assert broker.receive("away", "reading", count=RECORDS) == numbers(RECORDS)
    claim(
        f"{RECORDS} records wait for a client that is away, over a restart of the broker, "
        "each once and in order"
    )


def test_the_default_bound_would_drop_that_queue(bed):
    broker = Mosquitto(
        bed, OPEN + with_line(SHIPPED_SETTINGS, "max_queued_messages", "max_queued_messages 1000")
    )
    broker.subscribe("away", "reading")
    broker.publish("reading", numbers(RECORDS))

    arrived = len(broker.receive("away", "reading", count=RECORDS, seconds=5))
    assert arrived < RECORDS
    claim(
        f"with the default of 1,000 only {arrived} of {RECORDS} come: "
        "the setting is what makes the difference"
    )


def test_qos_0_is_queued_only_with_upgrade_outgoing_qos(bed):
    def count_kept(name, seconds):
        broker.subscribe(name, name)
        broker.publish(name, numbers(5), "-i", f"{name}-device", qos=0)
        # QoS 0 has no acknowledgement, and a broker that stops leaves its sockets unread.
        until(
            "the device has left", lambda: re.search(f"{name}-device .*(disconnected|closed)", broker.log())
        )
        broker.restart()
        return len(broker.receive(name, name, count=5, seconds=seconds))

    broker = Mosquitto(bed, OPEN + SHIPPED_SETTINGS)
    assert count_kept("forgotten", 3) == 0, "queued records with QoS 0 stall Mosquitto after a backlog"

    broker.settings += "upgrade_outgoing_qos true\n"
    broker.restart()
    assert count_kept("tasmota", 60) == 5
    claim("no QoS 0 record waits for a client that is away; with upgrade_outgoing_qos 5 of 5 do")


def save_with_manuals_lines(bed, plugin):
    """Returns a stopped broker with the manual's lines for SQLite, at which one record has waited."""
    section = (ROOT / "docs/reference/mosquitto.md").read_text().split("\n## Saving to SQLite\n")[1]
    lines = section.split("```text\n")[1].split("```")[0]
    (bed.directory / "conf.d").mkdir()
    bed.write("conf.d/00-fogfun.conf", SHIPPED_SETTINGS)
    bed.write("conf.d/sqlite.conf", with_line(lines, "global_plugin", plugin and f"global_plugin {plugin}"))

    broker = Mosquitto(bed, f"{OPEN}include_dir {bed.directory}/conf.d\n")
    broker.subscribe("away", "reading")
    broker.publish("reading", ["kept"])
    broker.stop()
    assert not (broker.folder / "mosquitto.db").exists(), "the built-in persistence is still on"
    return broker


def test_the_manuals_lines_for_sqlite_turn_off_the_built_in_persistence(bed):
    save_with_manuals_lines(bed, "")
    claim("the manual's lines turn off the built-in persistence, which persist-sqlite does not allow")


def test_persist_sqlite_keeps_a_record_over_a_restart(bed):
    patterns = [
        f"{folder}lib/{'*/' * depth}mosquitto_persist_sqlite.so"
        for folder in ("", "local/")
        for depth in range(3)
    ]
    installed = (str(path) for pattern in patterns for path in Path("/usr").glob(pattern))
    plugin = os.environ.get("MOSQUITTO_SQLITE_PLUGIN") or next(installed, None)
    if not plugin:
        pytest.skip("only Mosquitto 2.1 has persist-sqlite")

    broker = save_with_manuals_lines(bed, plugin)
    broker.start()
    assert broker.receive("away", "reading", count=1) == ["kept"]
    claim("with persist-sqlite, a record waits for a client that is away, over a restart of the broker")


def test_the_access_list_keeps_each_device_to_its_own_topics(bed):
    write_passwords(bed, fogfun="secret", kitchen="secret")
    bed.write("access.acl", (SHIPPED / "access.acl").read_text())
    settings = (SHIPPED / "access.conf").read_text().replace("/etc/mosquitto", str(bed.directory))
    broker = Mosquitto(bed, f"log_type all\n{settings}")
    broker.client_options += ["-V", "5"]
    node = ["-u", "fogfun", "-P", "secret"]
    device = ["-u", "kitchen", "-P", "secret"]

    assert not broker.try_to_publish("fridge/kitchen/temperature", [1], qos=0)
    assert not broker.try_to_publish("a", [1], "-u", "fogfun", "-P", "wrong", qos=0)

    command = broker.command("mosquitto_sub", *node, "-q", 2, "-C", 1, "-t", "fridge/+/temperature")
    subscriber = bed.start("received", *command)
    until("the node has subscribed", lambda: "Sending SUBACK" in broker.log())
    broker.try_to_publish("fridge/cellar/temperature", ["stolen"], *device)
    broker.try_to_publish("fridge/kitchen/temperature", ["invented"], *node)
    broker.publish("fridge/kitchen/temperature", [4.5], *device)

    assert subscriber.wait(PATIENCE_SECONDS) == 0
    assert (bed.directory / "received.log").read_text() == "4.5\n"
    claim(
        "the access list lets a device write under its own name only, the node read it, "
        "and no client in without a password"
    )


def test_the_tls_listener_requires_a_certificate(bed):
    bed.run("sh", "-ec", CERTIFICATES).check_returncode()
    settings = (SHIPPED / "tls.conf").read_text().replace("/etc/mosquitto/certs", str(bed.directory))
    broker = Mosquitto(bed, with_line(settings, "listener", "") + OPEN)
    broker.client_options = ["-h", "localhost", "-p", broker.port, "-V", "5", "--cafile", "ca.pem"]

    broker.publish("a", [1], "--cert", "client.pem", "--key", "client-key.pem")
    assert not broker.try_to_publish("a", [1])
    claim("the TLS listener takes a client with a certificate and refuses one without")


class Bridge:
    """The board's broker `local`, with a bridge to `upstream`, which has Mosquitto's default window."""

    def __init__(self, bed, protocol=None):
        passwords = write_passwords(bed, **{"site-1": "change-me"})
        self.upstream = Mosquitto(bed, f"{OPEN}password_file {passwords}\npersistence true\n", "upstream")

        settings = (SHIPPED / "bridge.conf").read_text()
        settings = with_line(settings, "address", f"address 127.0.0.1:{self.upstream.port}")
        settings = with_line(settings, "bridge_cafile", "")
        settings = with_line(settings, "restart_timeout", "restart_timeout 1")
        if protocol:
            settings = with_line(settings, "bridge_protocol_version", f"bridge_protocol_version {protocol}")
        self.local = Mosquitto(bed, OPEN + SHIPPED_SETTINGS + settings, "local")

    def await_probe(self, name):
        """Returns once the bridge has brought down all that it is going to, and a new record behind it."""

        def has_arrived():
            self.upstream.publish(f"site-1/settings/{name}", ["probe"])
            return self.local.receive(name, f"settings/{name}", count=1, seconds=1)

        until("the bridge brings a record down", has_arrived)

    def miss_settings(self, seconds):
        """Publishes 20 records upstream while the board is away. Returns those that reach it afterwards."""
        self.local.subscribe("node", "settings/node")
        self.await_probe("before")
        self.local.stop()
        self.upstream.publish("site-1/settings/node", numbers(20))
        self.local.start()
        self.await_probe("after")
        return self.local.receive("node", "settings/node", count=20, seconds=seconds)


def test_the_bridge_sends_up_what_it_got_while_the_line_was_down(bed):
    def is_connected():
        bridge.local.publish("fridge/kitchen/alarm", ["before"])
        return bridge.upstream.receive("probe", "site-1/#", count=1, seconds=1) == ["before"]

    bridge = Bridge(bed)
    bridge.upstream.subscribe("reader", "site-1/fridge/kitchen/statistics")
    until("the bridge is connected", is_connected)

    bridge.upstream.stop()
    bridge.local.publish("fridge/kitchen/statistics", numbers(300))
    bridge.upstream.start()
    # A last record shows that nothing has come twice.
    bridge.local.publish("fridge/kitchen/statistics", ["end"])

    received = bridge.upstream.receive("reader", "site-1/fridge/kitchen/statistics", count=301)
    assert received == [*numbers(300), "end"]
    claim("the bridge brings up what was published while the line was down, each once and in order")


def test_the_bridge_fetches_what_the_board_has_missed(bed):
    assert Bridge(bed).miss_settings(60) == numbers(20)
    claim("the bridge brings down what was published while the board was away, each once and in order")


def test_a_bridge_of_2_0_11_with_mqtt_5_would_lose_that(bed):
    bridge = Bridge(bed, "mqttv50")
    if "version 2.0.11 starting" not in bridge.local.log():
        pytest.skip("this Mosquitto is not 2.0.11")

    arrived = len(bridge.miss_settings(2))
    assert arrived < 20, "a bridge with MQTT 5 keeps its session: bridge.conf says otherwise"
    claim(f"with mqttv50 the bridge of Mosquitto 2.0.11 brings {arrived} of them")
