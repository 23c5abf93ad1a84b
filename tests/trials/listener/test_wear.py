"""Measures what a house without an ingress writes to a Pi's card.

The data is on a loop device with ext4, and the figure is what that device has
written, with the journal. The process's `write_bytes` is only printed: it counts a whole folio of the page
cache for each small write, which may be 128 KiB. Only a run of hours includes a fold of the log.
"""

import random
import time

import pytest
from card import Card
from connection import Connection, dial
from processes import Node, claim, until

SECONDS = 180
HOUR_MEGABYTES_MAX = 20
TASMOTAS, TELEMETRY_SECONDS, TELEMETRY_BYTES = 100, 300, 400
ESPHOMES, LOG_SECONDS, STATES, STATE_SECONDS = 5, 0.5, 10, 10


def telemetry():
    return random.randbytes(TELEMETRY_BYTES // 2).hex().encode()


def state():
    return b"%.2f" % random.uniform(0, 100)


def log_line():
    line = b"\x1b[0;36m[D][sensor:094]: 'Sensor %d': Sending state %s W with 2 decimals of accuracy\x1b[0m"
    return line % (random.randrange(STATES), state())


class House:
    def __init__(self, port, seconds):
        self.port = port
        self.seconds = seconds
        # Each entry has the time, the client, the topic, the payload, and whether that is retained.
        self.plan = []
        for number in range(TASMOTAS):
            name = f"tasmota-{number}"
            client = self.connect(name, f"tele/{name}/LWT", is_persistent=False)
            for topic in (f"tele/{name}/STATE", f"tele/{name}/SENSOR"):
                self.repeat(TELEMETRY_SECONDS, client, topic, telemetry, retain=False)
        for number in range(ESPHOMES):
            name = f"esphome-{number}"
            client = self.connect(name, f"{name}/status", is_persistent=True)
            self.repeat(LOG_SECONDS, client, f"{name}/debug", log_line, retain=True)
            for sensor in range(STATES):
                self.repeat(STATE_SECONDS, client, f"{name}/sensor/{sensor}/state", state, retain=True)
        self.plan.sort(key=lambda entry: entry[0])

    def connect(self, name, availability, is_persistent):
        will = (availability, "Offline")
        client = Connection(dial(self.port), name, is_persistent=is_persistent, will=will)
        client.subscribe(f"cmnd/{name}/#")
        client.send(availability, b"Online", retain=True)
        client.ping()
        return client

    def repeat(self, period, client, topic, payload, retain):
        at = random.uniform(0, period)
        while at < self.seconds:
            self.plan.append((at, client, topic, payload(), retain))
            at += period

    def run(self, subscriber):
        begin = time.monotonic()
        for at, client, topic, payload, retain in self.plan:
            time.sleep(max(0, begin + at - time.monotonic()))
            client.send(topic, payload, retain=retain)
            while subscriber.receive() != (topic, payload):
                pass
        return time.monotonic() - begin


def megabytes_an_hour(written_bytes, seconds):
    return written_bytes * 3600 / seconds / 1e6


@pytest.mark.wear
@pytest.mark.root
@pytest.mark.namespaces("--mount")
def test_a_house_writes_little_to_its_card(bed, counting):
    with Card(bed, "node") as card:
        measure(bed, counting, card)


def measure(bed, counting, card):
    port = bed.port()
    module = bed.write("module.yaml", f"kind: fogfun.mqtt.v1/listener\nspec: {{port: {port}}}\n")
    node = Node(bed, counting, "node", module, "--board", "rpi3bplus")
    until("the node serves", node.sessions)
    house = House(port, SECONDS)
    home_assistant = Connection(dial(port), "home-assistant")
    home_assistant.subscribe("#")
    # This record's commit also writes what the devices have left when they connected.
    assert home_assistant.publish("homeassistant/status", b"online", retain=True)
    device_before = card.written_bytes()
    process_before = node.figure("io", "write_bytes")
    seconds = house.run(home_assistant)
    by_process = megabytes_an_hour(node.figure("io", "write_bytes") - process_before, seconds)
    by_device = megabytes_an_hour(card.written_bytes() - device_before, seconds)
    print(f"  {len(house.plan)} records in {seconds:.0f} s; `write_bytes` says {by_process:.1f} MB an hour")
    assert 0 < by_device <= HOUR_MEGABYTES_MAX, f"the device writes {by_device:.1f} MB an hour"
    claim(f"the device writes {by_device:.1f} MB an hour, of at most {HOUR_MEGABYTES_MAX}")
