"""Two paho clients that know one address: house.py ADDRESS ROOM

A sensor publishes five numbered readings a second, and keeps them while it has no connection. An idle display
subscribes to their reports. Both have QoS 2, a persistent session and a keep-alive of 15 s.

For each line on stdin, this waits for the reports of all readings so far, and checks them. It then prints the
number of readings, the sensor's longest gap in seconds since the last line, and its connections since then.
"""

import re
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import paho.mqtt.client as mqtt

PATIENCE_SECONDS = 180
# paho sends all that it has kept at once, and Mosquitto drops what exceeds its `max_inflight_messages`.
KEPT_MAX = 900


class House:
    def __init__(self, address: str, room: str) -> None:
        self.room = room
        self.published = 0
        self.connections = 0
        self.acknowledged_at = time.monotonic()
        self.gap_seconds = 0.0
        self.reports: list[tuple[int, int]] = []
        # The sensor only publishes, so a reading's packet id is its number.
        self.released: set[int] = set()
        self.repeated_by_paho: Counter[int] = Counter()

        self.display = new_client(f"{room}-display", address)
        self.display.on_connect = lambda *_: self.display.subscribe(f"home/{room}/report", 2)
        self.display.on_message = self.on_report
        self.sensor = new_client(f"{room}-sensor", address)
        self.sensor.on_connect = self.on_connect
        self.sensor.on_publish = self.on_acknowledged
        self.sensor.on_log = self.on_log

        # The display must not miss the first reports.
        self.display.on_subscribe = lambda *_: self.sensor.loop_start()
        self.display.loop_start()
        threading.Thread(target=self.measure, daemon=True).start()

    def measure(self) -> None:
        for number in range(1, 65_536):
            while self.published - len(self.reports) >= KEPT_MAX:
                time.sleep(0.2)
            self.sensor.publish(f"home/{self.room}/temperature", number, 2)
            self.published = number
            time.sleep(0.2)

    def on_connect(self, *_: object) -> None:
        self.connections += 1

    def on_acknowledged(self, *_: object) -> None:
        now = time.monotonic()
        self.gap_seconds = max(self.gap_seconds, now - self.acknowledged_at)
        self.acknowledged_at = now

    def on_report(self, _client: object, _data: object, message: mqtt.MQTTMessage) -> None:
        count, number = re.findall(rb"reading (\d+): (\d+)", message.payload)[0]
        self.reports.append((int(count), int(number)))

    def on_log(self, _client: object, _data: object, _level: int, line: str) -> None:
        """After two failed connections, paho publishes a released reading again, which is then a new one."""
        if released := re.match(r"Sending PUBREL \(Mid: (\d+)", line):
            self.released.add(int(released[1]))
        published = re.match(r"Sending PUBLISH \(d., q2, r., m(\d+)", line)
        if published and (number := int(published[1])) in self.released:
            self.released.remove(number)
            self.repeated_by_paho[number] += 1

    def check(self) -> None:
        # The next readings show that the path works now.
        awaited = set(range(1, self.published + 3))
        end = time.monotonic() + PATIENCE_SECONDS
        while missing := awaited - {number for _, number in self.reports}:
            assert time.monotonic() < end, f"these readings have no report: {sorted(missing)}"
            time.sleep(0.2)

        reports = list(self.reports)
        assert [count for count, _ in reports] == list(range(1, len(reports) + 1)), reports
        for number, times in Counter(number for _, number in reports).items():
            assert times <= 1 + self.repeated_by_paho[number], f"reading {number} counts {times} times"

        print(len(awaited), f"{self.gap_seconds:.1f}", self.connections, flush=True)
        self.gap_seconds = 0.0
        self.connections = 0


def new_client(name: str, address: str) -> mqtt.Client:
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, clean_session=False)
    client.username_pw_set("devices", Path("devices-password").read_text().strip())
    client.reconnect_delay_set(1, 1)
    client.connect_async(address, keepalive=15)
    return client


if __name__ == "__main__":
    house = House(*sys.argv[1:])
    for _ in sys.stdin:
        house.check()
