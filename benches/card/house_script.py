"""Does the work of house_app.py as a plain script behind a broker. It stores nothing."""

from __future__ import annotations

import json
import socket
import sys
import time
from typing import Any

from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion

silent_at: dict[str, float] = {}
lit: dict[str, bool] = {}


def on_message(client: Client, _: Any, message: MQTTMessage) -> None:
    kind, name = message.topic.split("/")
    if kind == "button":
        lit[name] = not lit.get(name, False)
        client.publish(f"room/{name}/lamp", message.payload, qos=2)
        client.publish(f"room/{name}/lit", json.dumps(lit[name]), qos=2, retain=True)
        return

    reading = json.loads(message.payload)
    silent_at[name] = time.monotonic() + 3600
    for field in ["power", "energy", "current"]:
        client.publish(f"house/{name}/{field}", reading[field], qos=2, retain=True)


script = Client(CallbackAPIVersion.VERSION2)
script.on_message = on_message
script.on_subscribe = lambda *_: print("ready", flush=True)
script.connect("127.0.0.1", int(sys.argv[1]))
script.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
script.subscribe([("plug/+", 2), ("button/+", 2)])
script.loop_forever()
