"""Does the work of the application in house.py as a plain script behind a broker. It stores nothing."""

from __future__ import annotations

import json
import socket
import sys
import time
from typing import Any

from paho.mqtt.client import CallbackAPIVersion, Client, MQTTMessage

FIELDS = ["temperature", "humidity", "linkquality", "pressure", "battery", "voltage"]
devices: dict[str, dict[str, float]] = {}
silent_at: dict[str, float] = {}


def on_message(client: Client, _: Any, message: MQTTMessage) -> None:
    name = message.topic.partition("/")[2]
    reading = json.loads(message.payload)
    device = devices.setdefault(name, {})
    for field in FIELDS:
        if device.get(field) != reading[field]:
            device[field] = reading[field]
            client.publish(f"out/{name}/{field}", reading[field], qos=2, retain=True)
    silent_at[name] = time.monotonic() + 3600


if __name__ == "__main__":
    port, classes = map(int, sys.argv[1:])
    script = Client(CallbackAPIVersion.VERSION2)
    script.on_message = on_message
    # It keeps paho's 20 records in flight. With 1,000 it is half as fast, and without a limit it stalls.
    script.connect("127.0.0.1", port)
    script.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    script.subscribe([(f"zigbee2mqtt/kind{kind}/+", 1) for kind in range(classes)])
    script.on_subscribe = lambda *_: print("the script is serving", flush=True)
    script.loop_forever()
