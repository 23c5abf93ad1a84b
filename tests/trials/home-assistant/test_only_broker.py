"""Home Assistant and Zigbee2MQTT run on the listener alone, through kills of the node and a full disk.

They use TLS, Mosquitto's password file and an access list, and the node runs examples/thermostat.
Zigbee2MQTT has no radio and no devices, so Home Assistant operates its log level instead of a lamp.
"""

import contextlib
import itertools
import re
import time

import pytest
from authority import Authority, tls_key
from neighbours import HEALTH_CHECK, HomeAssistant
from processes import PATIENCE_SECONDS, Node, claim, kill, until
from runner.shell import ROOT

# The node writes a will and a retained value with QoS 0 to its disk within 10 s.
LAZY_WRITE_SECONDS = 12
# A stored will waits for 1.5 times its client's keep-alive, which is 60 s in Zigbee2MQTT.
WILL_WAIT_SECONDS = 90
ACCESS = """user zigbee2mqtt
topic zigbee2mqtt/#
topic homeassistant/#

# Each sensor writes only its own readings.
pattern write tele/%u/SENSOR

user homeassistant
topic homeassistant/#
topic zigbee2mqtt/#
topic read home/#
"""
DOCUMENTS = """---
kind: fogfun.metrics.v1/mqtt
spec: {address: listener, node: trial}
---
kind: fogfun.mqtt.v1/listener
spec:
  address: 127.0.0.1
  port: ${PORT}
  usersFile: users
  accessFile: access.acl
"""


@pytest.mark.home_assistant
@pytest.mark.root
@pytest.mark.needs("mosquitto", "mosquitto-clients", "openssl")
@pytest.mark.namespaces("--mount")
def test_the_listener_is_their_only_broker(bed, installation, thermostat):
    home = Home(bed, installation, thermostat)
    home.check_logins()
    home.check_access_list()
    home.check_kill()
    home.check_full_disk()
    home.check_death_of_both()


class Home:
    def __init__(self, bed, installation, program):
        self.bed = bed
        self.port = bed.port()
        self.authority = Authority(bed)
        bed.write("access.acl", ACCESS)
        bed.write("users", "")
        for name in ("homeassistant", "zigbee2mqtt", "kitchen"):
            bed.run("mosquitto_passwd", "-b", "users", name, f"secret-of-{name}").check_returncode()

        (bed.directory / "disk").mkdir()
        bed.run("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", "disk").check_returncode()
        bed.cleanup.callback(bed.run, "umount", "--lazy", "disk")
        (bed.directory / "disk/data").mkdir()
        (bed.directory / "node").symlink_to("disk/data")

        module = (ROOT / "examples/thermostat/module.yaml").read_text()
        module = re.sub("address: mqtt:.*", "address: listener", module)
        bed.write("module.yaml", f"{module}{DOCUMENTS}  {tls_key(self.port)}\n")
        self.node = Node(bed, program, "node", "module.yaml", ports=["PORT"])
        self.await_listener()

        login = [self.authority.file, "homeassistant", "secret-of-homeassistant"]
        self.user = HomeAssistant(bed, installation, self.port, *login)
        self.start_zigbee()

    def client(self, user, program, *options):
        """Returns the command of one of Mosquitto's clients, with TLS and that user's login."""
        server = ["-h", "127.0.0.1", "-p", self.port, "--cafile", self.authority.file, "-V", 5]
        return [program, *server, "-u", user, "-P", f"secret-of-{user}", *options]

    def retained(self, topic):
        command = self.client("homeassistant", "mosquitto_sub", "-C", 1, "-W", 5, "-t", topic)
        return self.bed.run(*command).stdout.strip()

    def await_listener(self):
        command = self.client("homeassistant", "mosquitto_sub", "-E", "-W", 5, "-t", "home/ready")
        until("the node listens", lambda: self.bed.run(*command).returncode == 0)

    def start_node(self):
        """Returns the time from which the node listens."""
        self.node.start()
        self.await_listener()
        return time.monotonic()

    def start_zigbee(self):
        server = f"server: 'mqtts://localhost:{self.port}', ca: '{self.authority.file}'"
        self.zigbee = self.user.start_zigbee(f"{server}, user: zigbee2mqtt, password: secret-of-zigbee2mqtt")

    def start_reading(self, celsius):
        """Returns a process that ends when the node has acknowledged the reading."""
        options = ["-q", 1, "-t", "tele/kitchen/SENSOR", "-m", f'{{"DS18B20":{{"Temperature":{celsius}}}}}']
        return self.bed.start("kitchen", *self.client("kitchen", "mosquitto_pub", *options))

    def send_reading(self, celsius):
        assert self.start_reading(celsius).wait(PATIENCE_SECONDS) == 0

    def shows_average(self, state):
        self.user(f"shows sensor.kitchen_average {state} °C temperature kitchen")

    def check_logins(self):
        self.user.shows_bridge("on")
        self.user.shows_log_level("info")
        self.user.set_log_level("warning")
        if self.user.installation.year != 2024:
            self.user("speaks 5")
        claim("both log in over TLS with Mosquitto's password file, and Home Assistant operates Zigbee2MQTT")

    def check_access_list(self):
        self.send_reading(20)
        self.shows_average("unavailable")
        self.bed.write("access.acl", f"{ACCESS}topic read $fogfun/#\n")
        until("the changed access list applies", lambda: self.retained("$fogfun/trial/status"))
        self.user("reload")
        self.shows_average(20)
        claim(
            "a function's entity is available once the access list lets Home Assistant read "
            "the node's metrics"
        )

        for topic in ("zigbee2mqtt/bridge/state", "tele/cellar/SENSOR"):
            options = ["-q", 1, "-t", topic, "-m", '{"state":"offline"}']
            refused = self.bed.run(*self.client("kitchen", "mosquitto_pub", *options))
            assert "Not authorized" in refused.stdout + refused.stderr, f"a sensor may write {topic}"
        self.user.shows_bridge("on")
        claim("a sensor cannot write the topics of others")

    def check_kill(self):
        time.sleep(LAZY_WRITE_SECONDS)
        self.send_reading(22)
        self.node.kill()
        self.shows_average("unavailable")

        restarted = self.start_node()
        self.send_reading(24)
        self.shows_average(22)
        health_check = self.client("homeassistant", "mosquitto_rr", *HEALTH_CHECK)
        until("Zigbee2MQTT has returned", lambda: '"healthy":true' in self.bed.run(*health_check).stdout)
        self.user.shows_bridge("on")
        self.user.set_log_level("error")
        claim("after a kill of the node both return, and each acknowledged reading has counted once")

        time.sleep(max(0, restarted + WILL_WAIT_SECONDS + 6 - time.monotonic()))
        assert self.retained("zigbee2mqtt/bridge/state") == '{"state":"online"}'
        claim(
            "the stored will of Zigbee2MQTT is not published, because it has returned under a new client id"
        )

    def fill_disk(self):
        with contextlib.suppress(OSError), (self.bed.directory / "disk/filler").open("wb") as filler:
            while True:
                filler.write(bytes(1 << 16))

        # These records use up any room that is left within the node's files.
        def is_noticed():
            options = ["-r", "-s", "-t", f"zigbee2mqtt/filler/{next(numbers)}"]
            self.bed.run(*self.client("zigbee2mqtt", "mosquitto_pub", *options), input="\0" * 500_000)
            return "no space left" in self.node.log().lower()

        numbers = itertools.count()
        until("the node notices the full disk", is_noticed)

    def check_full_disk(self):
        self.fill_disk()
        reading = self.start_reading(26)
        self.user.set_log_level("info")
        time.sleep(LAZY_WRITE_SECONDS)
        self.user.set_log_level("warning")
        self.shows_average(22)
        assert reading.poll() is None, "a reading is acknowledged or refused while the disk is full"
        claim("while the disk is full, Home Assistant still operates Zigbee2MQTT, and a reading waits")

        kill(self.zigbee)
        self.start_zigbee()
        self.user.shows_log_level("info")
        self.user.set_log_level("error")
        claim("Zigbee2MQTT can restart and log in while the disk is full")

        (self.bed.directory / "disk/filler").unlink()
        self.shows_average(23)
        assert reading.wait(PATIENCE_SECONDS) == 0
        self.send_reading(28)
        self.shows_average(24)
        self.user.shows_bridge("on")
        self.user.set_log_level("info")
        claim("when the disk has room again, the waiting reading counts once, and the function goes on")

    def check_death_of_both(self):
        def is_offline():
            return self.retained("zigbee2mqtt/bridge/state") == '{"state":"offline"}'

        time.sleep(LAZY_WRITE_SECONDS)
        self.node.kill()
        kill(self.zigbee)
        self.user.shows_bridge("unavailable")

        restarted = self.start_node()
        self.shows_average(24)
        self.user.shows_bridge("on")
        until("the stored will is published", is_offline, seconds=120, pause=2)
        waited = time.monotonic() - restarted
        assert waited >= WILL_WAIT_SECONDS - 5
        self.user.shows_bridge("off")
        claim(
            "Zigbee2MQTT dies together with the node, "
            f"and Home Assistant shows it offline {waited:.0f} s after the restart"
        )
