"""Starts and operates the real Home Assistant, and the real Zigbee2MQTT without a radio."""

import os
import subprocess
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
LOG_LEVEL = "select.zigbee2mqtt_bridge_log_level"
# The options with which mosquitto_rr asks Zigbee2MQTT for its health.
HEALTH_CHECK = [
    *("-t", "zigbee2mqtt/bridge/request/health_check"),
    *("-e", "zigbee2mqtt/bridge/response/health_check"),
    *("-W", 2, "-m", "{}"),
]


class Installation(NamedTuple):
    year: int
    python: Path
    node_modules: Path


class HomeAssistant:
    """`login` is the file of an authority, a user and a password."""

    def __init__(self, bed, installation, port, *login):
        self.bed = bed
        self.installation = installation

        # Home Assistant copies the certificate into a folder with a fixed name under TMPDIR.
        environment = os.environ | {"TMPDIR": bed.directory, "PYTHONPATH": HERE.parent / "support"}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        command = [installation.python, HERE / "entities.py", port, *login]
        self.process = bed.start("home-assistant", *command, env=environment, **pipes)

    def __call__(self, command):
        """Carries out one of the commands that entities.py lists."""
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip() or "Home Assistant has ended"
        assert answer == "ok", f"{command}: {answer}"

    def start_zigbee(self, settings):
        """Starts Zigbee2MQTT with these keys under `mqtt`, and returns its process."""
        version = 4 if self.installation.year == 2024 else 5
        folder = self.bed.directory / "zigbee"
        folder.mkdir(exist_ok=True)
        (folder / "configuration.yaml").write_text(
            "version: 4\n"
            "homeassistant: {enabled: true}\n"
            f"mqtt: {{{settings}, version: {version}}}\n"
            "advanced: {log_output: [console]}\n"
        )

        environment = os.environ | {"NODE_PATH": self.installation.node_modules, "ZIGBEE2MQTT_DATA": folder}
        return self.bed.start("zigbee", "node", HERE / "zigbee2mqtt.js", env=environment)

    def shows_bridge(self, state):
        entity = "binary_sensor.zigbee2mqtt_bridge_connection_state"
        self(f"shows {entity} {state} - connectivity Zigbee2MQTT Bridge")

    def shows_log_level(self, level):
        self(f"shows {LOG_LEVEL} {level} - - Zigbee2MQTT Bridge")

    def set_log_level(self, level):
        """Home Assistant shows the level only after Zigbee2MQTT has confirmed it."""
        self(f"call select_option {LOG_LEVEL} {level}")
        self.shows_log_level(level)
