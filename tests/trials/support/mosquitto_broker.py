"""A real Mosquitto on loopback, and its command-line clients."""

import socket
from pathlib import Path

from processes import until

SHIPPED = Path(__file__).resolve().parents[3] / "cross/mosquitto"
SHIPPED_SETTINGS = (SHIPPED / "fogfun.conf").read_text()


class Mosquitto:
    """It has one listener on a free port, and keeps its files in the folder `name`."""

    def __init__(self, bed, settings, name="mosquitto"):
        self.bed = bed
        self.name = name
        self.port = bed.port()
        self.folder = bed.directory / name
        self.folder.mkdir()

        # Debian 12's mosquitto_sub abandons a persistent session of MQTT 5 after it has received its Receive
        # Maximum of records with QoS 2.
        self.client_options = ["-h", "127.0.0.1", "-p", self.port, "-V", "311"]
        self.settings = settings
        self.start()

    def start(self):
        # Started as root, Mosquitto would switch to a user that cannot write to this directory.
        common = f"user root\nlog_dest stderr\npersistence_location {self.folder}/\n"
        file = self.bed.write(f"{self.name}.conf", f"{common}listener {self.port} 127.0.0.1\n{self.settings}")
        self.process = self.bed.start(self.name, "mosquitto", "-c", file)
        until(f"the broker {self.name} listens", self.accepts, transient=(OSError,))

    def accepts(self):
        assert self.process.poll() is None, f"the broker {self.name} has ended"
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def restart(self):
        self.stop()
        self.start()

    def log(self):
        return (self.bed.directory / f"{self.name}.log").read_text()

    def command(self, client, *options):
        return [client, *self.client_options, *options]

    def try_to_publish(self, topic, payloads, *options, qos=2):
        """Returns whether mosquitto_pub has ended without an error."""
        lines = "".join(f"{payload}\n" for payload in payloads)
        how = ["-m", payloads[0]] if len(payloads) == 1 else ["-l"]
        command = self.command("mosquitto_pub", "-t", topic, "-q", qos, *how, *options)
        return self.bed.run(*command, input=lines).returncode == 0

    def publish(self, topic, payloads, *options, qos=2):
        assert self.try_to_publish(topic, payloads, *options, qos=qos), f"cannot publish to {topic}"

    def subscriber(self, client_id, topic, *options):
        """Returns the command of a subscriber with a persistent session."""
        return self.command("mosquitto_sub", "-i", client_id, "-c", "-q", 2, "-t", topic, *options)

    def subscribe(self, client_id, topic):
        """Leaves a persistent session."""
        self.bed.run(*self.subscriber(client_id, topic, "-E")).check_returncode()

    def receive(self, client_id, topic, *, count, seconds=60):
        """Returns the first `count` payloads, or those that have arrived in that time."""
        command = self.subscriber(client_id, topic, "-C", count, "-W", seconds)
        return self.bed.run(*command).stdout.splitlines()
