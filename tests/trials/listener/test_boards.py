"""Real paho clients with QoS 2 balance their books while three boards are killed, frozen and cut off.

The seed draws the faults and the clients' choices of a board, not their timing.
Like real devices, the clients publish before CONNACK, and try another board if theirs does not answer.
"""

import random
import re
import threading
import time
from collections import Counter

import pytest
from counting import MODULE
from paho.mqtt import client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from processes import Bed, claim, serving, until
from rack import ADDRESSES, Board, build_network
from runner.namespaces import isolated
from runner.selection import unless_short

PORT = 1883
FAULTS_SECONDS = 25
RECORDS_PER_SECOND = 4
KEEP_ALIVE_SECONDS = 2
CONNACK_SECONDS_MAX = 1
# Each fault, and what ends it.
FAULTS = [
    (Board.kill, Board.start),
    (Board.freeze, Board.thaw),
    (Board.cut_from_boards, Board.reconnect),
    (Board.cut_from_all, Board.reconnect),
]


class Device(threading.Thread):
    """Publishes 1, 2, 3 … to `in/<name>` with a persistent session, and hears the results on `out/<name>`."""

    def __init__(self, name: str, protocol: mqtt.MQTTProtocolVersion, seed: int) -> None:
        super().__init__(name=name, daemon=True)
        self.random = random.Random(f"{seed} {name}")
        self.is_publishing = False
        self.is_subscribed = False
        self.is_answered = False
        self.sessions_lost = 0
        self.given_up = 0
        self.published = 0
        self.finished = 0
        self.next_record_at = 0.0
        self.results: list[tuple[int, int]] = []
        self.numbers_by_id: dict[int, int] = {}
        self.released_ids: set[int] = set()
        self.repeated_after_release: Counter[int] = Counter()
        if protocol == mqtt.MQTTv5:
            self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=protocol)
            properties = Properties(PacketTypes.CONNECT)
            properties.SessionExpiryInterval = 3600
            self.session = {"clean_start": False, "properties": properties}
        else:
            self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, clean_session=False)
            self.session = {}
        self.client.connect_timeout = CONNACK_SECONDS_MAX
        self.client.on_connect = self.on_connect
        self.client.on_subscribe = self.on_subscribe
        self.client.on_publish = self.on_publish
        self.client.on_message = self.on_message
        self.client.on_log = self.on_log

    def run(self) -> None:
        address = None
        while True:
            address = self.random.choice([other for other in ADDRESSES if other != address])
            self.is_answered = False
            try:
                self.client.connect(address, PORT, KEEP_ALIVE_SECONDS, **self.session)
            except OSError:
                time.sleep(0.1)
                continue
            self.use_connection()

    def use_connection(self) -> None:
        """Returns when the connection ends or gets no answer, or when the device roams to another board."""
        begin = time.monotonic()
        roams_at = begin + self.random.uniform(2, 6)
        while self.client.loop(0.05) == mqtt.MQTT_ERR_SUCCESS:
            now = time.monotonic()
            if not self.is_answered and begin + CONNACK_SECONDS_MAX < now:
                self.given_up += 1
                return
            if self.is_publishing and roams_at < now:
                return
            if self.is_publishing and self.next_record_at <= now:
                self.next_record_at = now + 1 / RECORDS_PER_SECOND
                self.published += 1
                sent = self.client.publish(f"in/{self.name}", str(self.published), qos=2)
                self.numbers_by_id[sent.mid] = self.published
        time.sleep(0.1)

    def on_connect(self, _client: object, _data: object, flags: mqtt.ConnectFlags, *_: object) -> None:
        self.is_answered = True
        if not self.is_subscribed:
            self.client.subscribe(f"out/{self.name}", qos=2)
        elif not flags.session_present:
            self.sessions_lost += 1

    def on_subscribe(self, *_: object) -> None:
        self.is_subscribed = True

    def on_publish(self, *_: object) -> None:
        self.finished += 1

    def on_message(self, _client: object, _data: object, record: mqtt.MQTTMessage) -> None:
        count, number = record.payload.split()
        self.results.append((int(count), int(number)))

    def on_log(self, _client: object, _data: object, _level: int, line: str) -> None:
        """Notes a fault of paho 2.2: after two failed connections it publishes a released record again.

        MQTT obliges a server to take that as a new record, if it has answered the PUBREL.
        """
        if released := re.match(r"Sending PUBREL \(Mid: (\d+)", line):
            self.released_ids.add(int(released[1]))
        published = re.match(r"Sending PUBLISH \(d., q2, r., m(\d+)", line)
        if published and (packet_id := int(published[1])) in self.released_ids:
            self.released_ids.remove(packet_id)
            self.repeated_after_release[self.numbers_by_id[packet_id]] += 1

    def is_done(self) -> bool:
        assert self.is_alive(), f"{self.name} has ended"
        assert self.sessions_lost == 0, f"{self.name} has lost its session"
        heard = {number for _, number in self.results}
        return self.published <= self.finished and len(heard) == self.published

    def check(self) -> None:
        counts = [count for count, _ in self.results]
        assert counts == list(range(1, len(counts) + 1)), f"{self.name} has heard the counts {counts}"
        counted = Counter(number for _, number in self.results)
        assert sorted(counted) == list(range(1, self.published + 1)), f"{self.name} has lost records"
        twice = [
            number for number, times in counted.items() if 1 + self.repeated_after_release[number] < times
        ]
        assert not twice, f"the records {twice} of {self.name} count twice"


def disturb(boards: list[Board], draw: random.Random) -> list[str]:
    """Applies one fault after another, each to the active board or to any. Returns their names."""
    names = []
    end = time.monotonic() + FAULTS_SECONDS
    while time.monotonic() < end:
        begin_fault, end_fault = draw.choice(FAULTS)
        board = draw.choice(boards)
        if draw.random() < 1 / 3:
            board = serving(boards, pause=0.5)
        names.append(begin_fault.__name__)
        begin_fault(board)
        time.sleep(draw.uniform(1, 4))
        end_fault(board)
        time.sleep(draw.uniform(0.2, 1.5))
    return names


@pytest.mark.paho
@pytest.mark.root
@pytest.mark.needs("iproute2", "nftables")
@pytest.mark.parametrize("seed", [1, 2, *unless_short(*range(3, 11))])
@isolated
def test_paho_clients_balance_their_books(bed: Bed, counting: str, seed: int) -> None:
    build_network()
    text = MODULE.replace("127.0.0.1, port: PORT", f"0.0.0.0, port: {PORT}, anonymous: true")
    module = bed.write("module.yaml", text)
    key = bed.directory / "cluster.key"
    bed.run(counting, "cluster", "key", key).check_returncode()
    boards = [Board(bed, counting, number, module, key) for number in range(len(ADDRESSES))]
    protocols = [mqtt.MQTTv311, mqtt.MQTTv5] * 3
    devices = [Device(f"paho-{number}", protocol, seed) for number, protocol in enumerate(protocols)]
    for device in devices:
        device.start()
    until("all devices have subscribed", lambda: all(device.is_subscribed for device in devices))

    for device in devices:
        device.is_publishing = True
    faults = disturb(boards, random.Random(seed))
    for device in devices:
        device.is_publishing = False
    # The connections that have waited at a board arrive meanwhile.
    time.sleep(3)
    until("all records are finished and heard", lambda: all(device.is_done() for device in devices))
    for device in devices:
        device.check()

    records = sum(device.published for device in devices)
    given_up = sum(device.given_up for device in devices)
    again = sum(len(device.results) for device in devices) - records
    claim(
        f"seed {seed}: {records} records balance through {', '.join(faults)}; "
        f"paho gave up {given_up} connections, and doubled {again} records itself"
    )
