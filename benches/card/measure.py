"""Prints the table of writes by rate and QoS. `run` beside it starts it.

Each cell has a node with the board `rpi3bplus` and a loop device of its own. The cells of one rate run at the
same time. Syncs are the node's count, and bytes are the device's, with the journal of ext4.
"""

import argparse
import itertools
import json
import pathlib
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from card import Card
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion
from processes import Bed, Node, until


class Load(NamedTuple):
    name: str
    qos: int
    # The texts of the readings, which repeat.
    texts: list[str]
    has_message_ids: bool = False


ONE_IN_TWENTY = ["21.5"] * 19 + ["report"]
LOADS = [
    Load("QoS 0, no result", 0, ["21.5"]),
    Load("QoS 0, one in twenty has a result", 0, ONE_IN_TWENTY),
    Load("QoS 0, each has a result", 0, ["report"]),
    Load("QoS 1, one in twenty has a result", 1, ONE_IN_TWENTY),
    Load("QoS 1 with a message id, one in twenty has a result", 1, ONE_IN_TWENTY, has_message_ids=True),
    Load("QoS 2, one in twenty has a result", 2, ONE_IN_TWENTY),
]
ROOMS = 10
# The warm-up spends the bursts that the node's budgets allow.
WARM_UP_SECONDS = 16
WARM_UP_RATE_MIN = 5
# Before the warm-up, readings fill the lists of message ids, which the node writes whole.
FILL_SECONDS = 25
IDS_REMEMBERED = 32
MODULE = """
kind: io.statefun.endpoints.v2/http
spec: {functions: home/*, program: PROGRAM}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: home/readings, address: ADDRESS, topics: [{topic: "in/{id}", DECODING, targets: [home/room]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/reports, address: ADDRESS, topic: "out/{caller.id}", format: text, qos: 2}
"""


class Home:
    """Publishes readings, and subscribes to the results with QoS 2 and a persistent session."""

    def __init__(self, port: int, load: Load) -> None:
        self.qos = load.qos
        self.has_message_ids = load.has_message_ids
        self.texts = itertools.cycle(load.texts)
        self.results_due = 0
        self.results: list[object] = []
        self.client = Client(CallbackAPIVersion.VERSION2, "home", clean_session=False)
        self.client.on_message = lambda _client, _data, result: self.results.append(result)
        self.client.connect("127.0.0.1", port)
        self.client.subscribe("out/#", qos=2)
        self.client.loop_start()

    def publish(self, rate: float, seconds: int) -> None:
        begin = time.monotonic()
        for number in range(round(rate * seconds)):
            text = next(self.texts)
            self.results_due += text == "report"
            payload = json.dumps({"uuid": str(uuid.uuid4()), "text": text}) if self.has_message_ids else text
            self.client.publish(f"in/{number % ROOMS}", payload, self.qos)
            time.sleep(max(0, begin + (number + 1) / rate - time.monotonic()))

    def finish(self) -> None:
        until("all results have come", lambda: len(self.results) == self.results_due)
        self.client.disconnect()


def decoding(load: Load) -> str:
    if not load.has_message_ids:
        return "format: text"
    return "format: json, messageId: {jsonPointer: /uuid, scope: method}"


def start_node(bed: Bed, port: int, load: Load, options: argparse.Namespace) -> Node:
    module = MODULE.replace("PROGRAM", f"{sys.executable} {pathlib.Path(__file__).with_name('functions.py')}")
    module = module.replace("DECODING", decoding(load))
    if options.listener:
        module += f"---\nkind: fogfun.mqtt.v1/listener\nspec: {{port: {port}}}\n"
    else:
        settings = f"listener {port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"
        bed.start("broker", "mosquitto", "-c", bed.write("broker.conf", settings))
    module = module.replace("ADDRESS", "listener" if options.listener else f"mqtt://127.0.0.1:{port}")
    node = Node(
        bed, options.fogfun.resolve(), "node", bed.write("module.yaml", module), "--board", "rpi3bplus"
    )
    until("the node has subscribed", lambda: is_subscribed(node), pause=1)
    return node


def is_subscribed(node: Node) -> bool:
    ingress = node.sessions().get("home/readings", {})
    return ingress.get("connection") == "connected" and not ingress.get("subscribing")


def count_syncs(node: Node) -> int:
    return int(json.loads(node.ask("status", "--json"))["node"]["store"]["syncs"])


def measure(options: argparse.Namespace, rate: float, load: Load) -> str:
    with Bed() as bed, Card(bed, "node") as card:
        port = bed.port()
        node = start_node(bed, port, load, options)
        home = Home(port, load)
        if load.has_message_ids:
            home.publish(ROOMS * IDS_REMEMBERED / FILL_SECONDS, FILL_SECONDS)
        home.publish(max(rate, WARM_UP_RATE_MIN), WARM_UP_SECONDS)
        bytes_before = card.written_bytes()
        syncs_before = count_syncs(node)
        home.publish(rate, options.seconds)
        syncs = count_syncs(node) - syncs_before
        written = card.written_bytes() - bytes_before
        home.finish()
    return f"{written / options.seconds * 86_400 / 1e9:.2f} ({syncs / options.seconds:.1f})"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("fogfun", type=pathlib.Path, help="the binary to measure")
    parser.add_argument(
        "--listener", action="store_true", help="use the node's listener instead of Mosquitto"
    )
    parser.add_argument("--seconds", type=int, default=120, help="the time for each rate")
    parser.add_argument("--rates", type=float, nargs="+", default=[1, 10, 100], help="readings a second")
    options = parser.parse_args()
    with ThreadPoolExecutor(len(LOADS)) as pool:
        columns = [list(pool.map(partial(measure, options, rate), LOADS)) for rate in options.rates]
    print("| GB a day (syncs a second) |", *(f"{rate:g}/s |" for rate in options.rates))
    print("|---|" + "---|" * len(columns))
    for row, load in enumerate(LOADS):
        print(f"| {load.name} |", *(f"{column[row]} |" for column in columns))


main()
