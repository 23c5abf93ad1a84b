"""Compares an application of real size with a paho script, both behind Mosquitto.

Each class has six entity fields and two outputs, and the 300 devices are spread over the classes. A reading
changes three retained fields with QoS 2, and moves a timer. TMPDIR must be on the disk to be measured.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Dict, List

from compare import HERE, ROOT, add_other_version, await_line, children, cpu_seconds, megabytes, start_broker
from house_script import FIELDS
from load import PACKET_IDS, PUBLISH, Load, packet, text
from processes import Bed, until, use_this_python

# The value of each figure in each round.
Figures = Dict[str, List[float]]

DEVICES = 300
STEADY_RATE = 20
MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: "mqtt://127.0.0.1:%d"}
"""
HEAD = """from fogfun import App, Field, Function, Output, on

app = App("house", zone="UTC")
"""
CLASS = """

class Kind%(kind)d(Function, app=app):
    temperature: float = Field(0.0, publish="out/kind%(kind)d/{id}/temperature", home_assistant={})
    humidity: float = Field(0.0, publish="out/kind%(kind)d/{id}/humidity", home_assistant={})
    linkquality: int = Field(0, publish="out/kind%(kind)d/{id}/linkquality", home_assistant={})
    pressure: int = Field(0, publish="out/kind%(kind)d/{id}/pressure", home_assistant={})
    battery: int = Field(0, publish="out/kind%(kind)d/{id}/battery", home_assistant={})
    voltage: int = Field(0, publish="out/kind%(kind)d/{id}/voltage", home_assistant={})
    command = Output("zigbee2mqtt/kind%(kind)d/{id}/set", dict)
    alarm = Output("alarm/kind%(kind)d/{id}", str)

    @on("zigbee2mqtt/kind%(kind)d/{id}")
    def reading(
        self, *, temperature: float, humidity: float, linkquality: int,
        pressure: int, battery: int, voltage: int
    ):
        self.temperature = temperature
        self.humidity = humidity
        self.linkquality = linkquality
        self.pressure = pressure
        self.battery = battery
        self.voltage = voltage
        self.after(3600).silent()

    def silent(self):
        self.command({"state": "OFF"})
        self.alarm("silent")
"""


class Readings(Load):
    results_per_reading = 3

    def __init__(self, port: int, classes: int) -> None:
        super().__init__(port)
        self.readings = [reading(number, classes) for number in range(PACKET_IDS)]
        # A device's first reading publishes all its fields.
        self.results = DEVICES * (self.results_per_reading - len(FIELDS))
        self.publish(DEVICES)
        self.drain()


def reading(number: int, classes: int) -> bytes:
    turn, device = divmod(number, DEVICES)
    values = [20 + turn % 40 / 4, 40.5 + turn % 20, 100 + turn % 50, 1013, 87, 2985]
    topic = f"zigbee2mqtt/kind{device % classes}/device{device}"
    payload = json.dumps(dict(zip(FIELDS, values)), separators=(",", ":"))
    return packet(PUBLISH, text(topic.encode()) + (number + 1).to_bytes(2, "big") + payload.encode())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    add_other_version(parser)
    parser.add_argument("--classes", type=int, nargs="+", default=[1, 15, 150])
    parser.add_argument("--in-flight", type=int, default=1000, help="Mosquitto's max_inflight_messages")
    parser.add_argument("--sync-ms", type=int, default=0, help="how long strace delays each sync of a node")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=5, help="of each measurement")
    arguments = parser.parse_args()
    use_this_python()
    versions = {"script": None, "FogFun": [arguments.fogfun, str(ROOT / "src/python")]}
    if arguments.other:
        versions["other"] = arguments.other
    with ExitStack() as beds:
        runs = {
            (peer, classes): Run(beds.enter_context(Bed()), version, classes, arguments)
            for classes in arguments.classes
            for peer, version in versions.items()
        }
        turns = list(runs.values())
        for run in turns:
            run.await_rest()
        for measure in [Run.measure_steady, Run.measure_burst]:
            for _ in range(arguments.rounds):
                for run in turns:
                    measure(run, arguments.seconds)
                turns.reverse()
    report({name: run.figures for name, run in runs.items()})


class Run:
    """A version of FogFun or the script, with a broker of its own. It is idle between its turns."""

    def __init__(
        self, bed: Bed, version: list[str] | None, classes: int, arguments: argparse.Namespace
    ) -> None:
        self.bed = bed
        self.version = version
        self.port = bed.port()
        self.figures: Figures = defaultdict(list)
        broker = start_broker(bed, self.port, f"max_inflight_messages {arguments.in_flight}\n")
        if version:
            self.node = start_node(bed, self.port, classes, arguments.sync_ms, *version)
            python = children(self.node[1:])
        else:
            self.node = []
            script = [sys.executable, HERE / "house_script.py", self.port, classes]
            python = [bed.start("script", *script).pid]
            await_line(bed, "script", "is serving")
        self.processes = [broker, *self.node, *python]
        self.load = Readings(self.port, classes)

    def await_rest(self) -> None:
        """After a start, a node reads the retained values of each class through a short connection."""
        log = self.bed.directory / "broker.log"
        until("no client connects any more", lambda: time.time() > log.stat().st_mtime + 6, seconds=600)

    def measure_steady(self, seconds: float) -> None:
        sides = {"all_us": self.processes, "node_us": self.node}
        used = {name: cpu_seconds(side) for name, side in sides.items()}
        sent = self.load.sent
        self.load.median_delay(seconds, STEADY_RATE)
        for name, side in sides.items():
            self.figures[name].append((cpu_seconds(side) - used[name]) * 1e6 / (self.load.sent - sent))
        self.figures["node_mb"].append(megabytes(self.node))
        self.figures["connections"].append(connections(self.port) - 1)

    def measure_burst(self, seconds: float) -> None:
        syncs = self.syncs()
        begin = time.monotonic()
        readings = self.load.flood(seconds) // self.load.results_per_reading
        self.figures["rate"].append(readings / (time.monotonic() - begin))
        self.figures["syncs"].append((self.syncs() - syncs) * 1000 / readings)

    def syncs(self) -> int:
        if not self.version:
            return 0
        command = [self.version[0], "status", "--json", "--data", "data"]
        status = subprocess.run(command, cwd=self.bed.directory, capture_output=True, check=False).stdout
        return int(json.loads(status)["node"]["store"]["syncs"])


def start_node(bed: Bed, port: int, classes: int, sync_ms: int, binary: str, python_path: str) -> list[int]:
    """Returns the node and its shim."""
    bed.write("app.py", HEAD + "".join(CLASS % {"kind": kind} for kind in range(classes)))
    bed.write("module.yaml", MODULE % port)
    command = [binary, "run", "module.yaml", "--data", "data", "--board", "rpi3bplus", "--page", "off"]
    if sync_ms:
        # The node keeps its process id, and stops for no other call.
        inject = f"--inject=fdatasync:delay_exit={sync_ms * 1000}"
        command = ["strace", "-Df", "--seccomp-bpf", "--trace=fdatasync", inject, "-o/dev/null", *command]

    node = bed.start("node", *command, env=os.environ | {"PYTHONPATH": python_path})
    await_line(bed, "node", "ready")
    await_line(bed, "node", "is serving")
    return [node.pid, *children([node.pid])]


def connections(port: int) -> int:
    """Counts the established connections to this port."""
    sockets = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
    return sum(fields[2].endswith(f":{port:04X}") and fields[3] == "01" for fields in sockets)


def report(runs: dict[tuple[str, int], Figures]) -> None:
    """A figure in brackets is the ratio to the script, or for the node alone to the fewest classes."""

    def cell(name: str, run: tuple[str, int], other: tuple[str, int] | None = None) -> str:
        median = f"{statistics.median(runs[run][name]):,.0f}"
        if other is None or run[0] == "script":
            return median
        ratios = [ours / theirs for ours, theirs in zip(runs[run][name], runs[other][name])]
        return f"{median} ({statistics.median(ratios):.2f})"

    print(
        f"| medians | classes | connections | CPU per reading at {STEADY_RATE}/s, µs | of the node alone"
        " | readings/s in a burst | syncs per 1,000 | the node's memory, MB |"
    )
    print("|---" * 8 + "|")
    fewest = min(classes for _, classes in runs)
    for run in runs:
        peer, classes = run
        script = ("script", classes)
        cells = [
            cell("connections", run),
            cell("all_us", run, script),
            cell("node_us", run, (peer, fewest)),
            cell("rate", run, script),
            cell("syncs", run),
            cell("node_mb", run),
        ]
        print(f"| {peer} | {classes} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
