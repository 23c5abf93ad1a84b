"""paho clients with retained wills, which know one address: wills.py ADDRESS ROOM

| device | client id | its will's topic | its will |
|---|---|---|---|
| lamp | fixed | its own | `offline` |
| plug | none | its own | `offline` |
| pump | fixed | its own | `offline` |
| door, window | none | `contacts` | `door offline`, `window offline` |

Each announces itself at its will's topic after each connection, and sends a reading each second. Each line on
stdin names a method of `Room`. This runs it, and prints as JSON what a subscriber has seen at each topic.
"""

import json
import subprocess
import sys
import threading
import time
import uuid
from collections import defaultdict
from pathlib import Path

import paho.mqtt.client as mqtt

PATIENCE_SECONDS = 180
KEEP_ALIVE_SECONDS = 15
# As long as a device on Wi-Fi may take to find another access point.
RADIO_SILENCE_SECONDS = 5


class Room:
    def __init__(self, address: str, name: str) -> None:
        self.address = address
        self.name = name
        self.seen: defaultdict[str, list[str]] = defaultdict(list)
        self.marks: set[str] = set()

        subscribed = threading.Event()
        self.subscriber = new_client(f"{name}-subscriber", clean_session=False)
        self.subscriber.on_connect = lambda *_: self.subscriber.subscribe(self.topic("+"), 2)
        self.subscriber.on_subscribe = lambda *_: subscribed.set()
        self.subscriber.on_message = self.on_message
        self.start(self.subscriber)
        assert subscribed.wait(PATIENCE_SECONDS), "the subscriber cannot connect"

        self.lamp = self.device(f"{name}-lamp", "lamp")
        self.plug = self.device("", "plug")
        self.pump = self.device(f"{name}-pump", "pump")
        self.door = self.device("", "contacts", "door ")
        self.window = self.device("", "contacts", "window ")
        self.alive = [self.subscriber, self.lamp, self.plug, self.pump, self.door, self.window]
        threading.Thread(target=self.measure, daemon=True).start()

    def look(self) -> None:
        """Waits until the subscriber has got all that was published so far."""
        mark = str(uuid.uuid4())
        self.subscriber.publish(self.topic("mark"), mark, 2)
        end = time.monotonic() + PATIENCE_SECONDS
        while mark not in self.marks:
            assert time.monotonic() < end, "the subscriber gets nothing"
            time.sleep(0.1)

    def kill_pump_and_window(self) -> None:
        self.kill(self.pump)
        self.kill(self.window)

    def restart_pump(self) -> None:
        self.kill(self.pump)
        # The old client must stay, because its socket would close with it.
        self.alive.append(self.device(f"{self.name}-pump", "pump"))

    def command_lamp_without_radio(self) -> None:
        """The lamp hears nothing while it gets a command, which it confirms at its topic."""
        subscribed = threading.Event()
        self.lamp.on_subscribe = lambda *_: subscribed.set()
        self.lamp.on_message = lambda *_: self.lamp.publish(self.topic("lamp"), "on", 1)
        self.lamp.subscribe(self.topic("lamp/set"))
        assert subscribed.wait(PATIENCE_SECONDS), "the lamp cannot subscribe"

        _, port = self.lamp.socket().getsockname()
        rule = ["INPUT", "--protocol", "tcp", "--dport", str(port), "--jump", "DROP"]
        subprocess.run(["iptables", "--insert", *rule], check=True)
        self.subscriber.publish(self.topic("lamp/set"), "on")
        time.sleep(RADIO_SILENCE_SECONDS)
        subprocess.run(["iptables", "--delete", *rule], check=True)

    def leave(self) -> None:
        for client in self.alive:
            client.disconnect()
            client.loop_stop()

    def device(self, client_id: str, topic: str, prefix: str = "") -> mqtt.Client:
        client = new_client(client_id, clean_session=True)
        client.will_set(self.topic(topic), f"{prefix}offline", 1, retain=True)
        client.on_connect = lambda *_: client.publish(self.topic(topic), f"{prefix}online", 1, retain=True)
        self.start(client)
        return client

    def start(self, client: mqtt.Client) -> None:
        client.connect_async(self.address, keepalive=KEEP_ALIVE_SECONDS)
        client.loop_start()

    def kill(self, client: mqtt.Client) -> None:
        """Leaves the connection open, as a device does that loses its power."""
        self.alive.remove(client)
        client.loop_stop()

    def measure(self) -> None:
        """A client that publishes notices at once that the address has moved, long before its will is due."""
        while True:
            for client in list(self.alive):
                client.publish(self.topic("readings/all"))
            time.sleep(1)

    def on_message(self, _client: object, _data: object, message: mqtt.MQTTMessage) -> None:
        topic = message.topic.rpartition("/")[2]
        if topic == "mark":
            self.marks.add(message.payload.decode())
        elif not message.retain:
            self.seen[topic].append(message.payload.decode())

    def topic(self, name: str) -> str:
        return f"home/{self.name}/{name}"


def new_client(client_id: str, *, clean_session: bool) -> mqtt.Client:
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id, clean_session=clean_session)
    client.username_pw_set("devices", Path("devices-password").read_text().strip())
    client.reconnect_delay_set(1, 1)
    return client


if __name__ == "__main__":
    room = Room(*sys.argv[1:])
    for line in sys.stdin:
        getattr(room, line.strip())()
        print(json.dumps(room.seen.copy()), flush=True)
    room.leave()
