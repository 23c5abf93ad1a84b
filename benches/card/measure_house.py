"""Prints what a house with sensors writes, and how late its results are. `house` beside it starts it.

100 plugs send ten readings a second, and a button switches a lamp every five seconds. Each variant has a node
with the board `rpi3bplus` and a loop device of its own, and all run at the same time. The run fails unless
each sensor value, command, row and point arrives once.
"""

from __future__ import annotations

import argparse
import json
import re
import socket
import sqlite3
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple

from card import Card
from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion
from processes import Bed, Node, until


class House(NamedTuple):
    title: str
    qos: int = 0
    has_listener: bool = False
    has_history: bool = False
    has_points: bool = False
    # Whether the subscriber has a persistent session with QoS 2, and not a clean one with QoS 0.
    is_persistent: bool = False
    is_script: bool = False


class Counters(NamedTuple):
    """The totals since the start. The node counts its own bytes as `doctor` does."""

    device_bytes: int
    node_bytes: int
    syncs: int
    cpu_seconds: float


HOUSES = {
    "mosquitto": House("sensors behind Mosquitto"),
    "listener": House("sensors at the listener", has_listener=True),
    "persistent": House(
        "the same, with a persistent QoS 2 subscriber", has_listener=True, is_persistent=True
    ),
    "history": House("sensors behind Mosquitto, and a history in SQLite", has_history=True),
    "acknowledged": House("the same, from readings with QoS 1", qos=1, has_history=True),
    "influx": House("only points for InfluxDB", has_points=True),
    "script": House("a paho script that stores nothing", is_script=True),
}
HERE = Path(__file__).parent
PLUGS = 100
RATE = 10
READINGS_PER_PRESS = 50
# The warm-up announces each plug, and spends the bursts that the node's budgets allow.
WARM_UP_SECONDS = 30


class Devices:
    """Publishes the readings and the presses. Each has a number, by which its results are recognised."""

    def __init__(self, port: int, house: House) -> None:
        self.qos = house.qos
        self.sent_at: list[float] = []
        # The number and the delay of each value that has arrived.
        self.powers: list[tuple[int, float]] = []
        self.commands: list[tuple[int, float]] = []

        self.client = Client(CallbackAPIVersion.VERSION2, "devices", clean_session=not house.is_persistent)
        self.client.on_message = self.on_message
        self.client.connect("127.0.0.1", port)
        self.client.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        qos = 2 if house.is_persistent else 0
        self.client.subscribe([("house/#", qos), ("room/#", qos)])
        self.client.loop_start()

    def on_message(self, _client: Client, _data: Any, message: MQTTMessage) -> None:
        arrivals = {"power": self.powers, "lamp": self.commands}.get(message.topic.rpartition("/")[2])
        if arrivals is not None and message.payload[:1].isdigit():
            number = int(float(message.payload))
            arrivals.append((number, time.monotonic() - self.sent_at[number]))

    def publish(self, seconds: int) -> range:
        """Returns the numbers that it has published."""
        numbers = range(len(self.sent_at), len(self.sent_at) + RATE * seconds)
        begin = time.monotonic()
        for step, number in enumerate(numbers, start=1):
            self.sent_at.append(time.monotonic())
            reading = {"power": number, "energy": number / 8, "current": number / 4, "linkquality": 120}
            self.client.publish(f"plug/p{number % PLUGS}", json.dumps(reading), self.qos)
            if number % READINGS_PER_PRESS == 0:
                self.client.publish("button/hall", number)
            time.sleep(max(0, begin + step / RATE - time.monotonic()))
        return numbers


class Influx(ThreadingHTTPServer):
    """Stands in for InfluxDB on another machine, and keeps the power of each point."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), InfluxHandler)
        self.powers: list[int] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class InfluxHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Influx

    def handle(self) -> None:
        # The node is killed at the end of the run.
        with suppress(ConnectionResetError):
            super().handle()

    def do_POST(self) -> None:
        lines = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.powers += map(int, re.findall(rb"power=(\d+)", lines))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def start_broker(bed: Bed, port: int) -> None:
    settings = f"listener {port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"
    bed.start("broker", "mosquitto", "-c", bed.write("broker.conf", settings))
    until("the broker runs", lambda: "running" in (bed.directory / "broker.log").read_text())


def start_script(bed: Bed, port: int) -> None:
    bed.start("script", sys.executable, HERE / "house_script.py", port)
    until("the script has subscribed", lambda: "ready" in (bed.directory / "script.log").read_text())


def start_node(bed: Bed, port: int, house: House, variables: list[str], options: argparse.Namespace) -> Node:
    if house.has_listener:
        broker = f"kind: fogfun.mqtt.v1/listener\nspec: {{port: {port}}}\n"
    else:
        broker = f"kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://127.0.0.1:{port}'}}\n"
    bed.write("app.py", (HERE / "house_app.py").read_text())
    module = bed.write("module.yaml", f"kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---\n{broker}")

    through = ["env", *variables]
    if options.sync_ms:
        # The node keeps its process id, and stops for no other call.
        inject = f"--inject=fdatasync:delay_exit={options.sync_ms * 1000}"
        through += ["strace", "-Df", "--seccomp-bpf", "--trace=fdatasync", inject, "-o/dev/null"]

    node = Node(bed, options.fogfun.resolve(), "node", module, "--board", "rpi3bplus", through=through)
    until("the application runs", lambda: "is serving" in node.log() and node.is_subscribed(), pause=1)
    return node


def cpu_seconds(process: int) -> float:
    """Returns the CPU time of a process and its descendants."""
    threads = Path(f"/proc/{process}/task").iterdir()
    children = [int(child) for thread in threads for child in (thread / "children").read_text().split()]
    # Linux derives the id of a process's CPU clock from its pid, as in `clock_getcpuclockid`.
    return time.clock_gettime(~process << 3 | 2) + sum(map(cpu_seconds, children))


def read_counters(bed: Bed, card: Card, node: Node | None) -> Counters:
    store = node.status()["node"]["store"] if node else {}
    cpu = sum(cpu_seconds(process.pid) for process in bed.processes)
    return Counters(card.written_bytes(), store.get("bytes_written", 0), store.get("syncs", 0), cpu)


def read_history(file: Path) -> list[int]:
    with closing(sqlite3.connect(file, timeout=20)) as db:
        return [int(watts) for (watts,) in db.execute("SELECT watts FROM power ORDER BY number")]


def await_delays(arrivals: list[tuple[int, float]], numbers: range) -> list[float]:
    """Waits for the values with these numbers, and checks that each has come once and in its order."""
    until("each value has come", lambda: set(numbers) <= {number for number, _ in arrivals})
    measured = [(number, delay) for number, delay in arrivals if number in numbers]

    # Only the values of one object have an order, and sorting keeps it.
    found = sorted((number for number, _ in measured), key=lambda number: number % PLUGS)
    expected = sorted(numbers, key=lambda number: number % PLUGS)
    assert found == expected, f"values are repeated or out of order: {found}"
    return [delay for _, delay in measured]


def measure(options: argparse.Namespace, house: House) -> str:
    with Bed() as bed, Card(bed, "card") as card, ExitStack() as stack:
        (card.directory / "data").mkdir()
        (bed.directory / "node").symlink_to(card.directory / "data")
        history = card.directory / "history.db"
        influx = stack.enter_context(Influx()) if house.has_points else None
        variables = [f"HISTORY={history}"] if house.has_history else []
        if influx:
            variables.append(f"INFLUX=http://127.0.0.1:{influx.server_port}/write?db=house")

        port = bed.port()
        node = None
        if not house.has_listener:
            start_broker(bed, port)
        if house.is_script:
            start_script(bed, port)
        else:
            node = start_node(bed, port, house, variables, options)

        devices = Devices(port, house)
        stack.callback(devices.client.disconnect)
        devices.publish(WARM_UP_SECONDS)
        before = read_counters(bed, card, node)
        numbers = devices.publish(options.seconds)
        after = read_counters(bed, card, node)

        everything = list(range(numbers.stop))
        commands = await_delays(devices.commands, numbers[::READINGS_PER_PRESS])
        sensors = [] if influx else await_delays(devices.powers, numbers)
        if influx:
            until("each point has come once", lambda: sorted(influx.powers) == everything)
            influx.shutdown()
        if house.has_history:
            until("each row is there once", lambda: sorted(read_history(history)) == everything)

    used = Counters(*(end - start for start, end in zip(before, after)))
    return format_row(house, used, options.seconds, sensors, commands)


def format_row(
    house: House, used: Counters, seconds: int, sensors: list[float], commands: list[float]
) -> str:
    cells = [
        house.title,
        f"{used.device_bytes / seconds * 86_400 / 1e9:.2f}",
        f"{used.node_bytes / seconds * 86_400 / 1e9:.2f}",
        f"{used.syncs / seconds:.1f}",
        f"{used.cpu_seconds / (seconds * RATE) * 1000:.2f} ms",
        f"{statistics.quantiles(sensors, n=20)[-1]:.2f} s" if sensors else "",
        f"{statistics.median(commands) * 1000:.0f} ms",
    ]
    return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("fogfun", type=Path, help="the binary to measure")
    parser.add_argument("--seconds", type=int, default=600, help="the measured time, after a warm-up")
    parser.add_argument("--houses", nargs="+", choices=HOUSES, default=list(HOUSES), help="the variants")
    parser.add_argument("--sync-ms", type=int, default=0, help="delay each sync with strace, as a card does")
    options = parser.parse_args()

    with ThreadPoolExecutor(len(options.houses)) as pool:
        rows = list(pool.map(partial(measure, options), [HOUSES[name] for name in options.houses]))
    print("| ten readings a second | GB a day | as `doctor` counts | syncs a second ", end="")
    print("| CPU per reading | 95 % of sensor values within | a command's median delay |")
    print("|---" * 7 + "|", *rows, sep="\n")


main()
