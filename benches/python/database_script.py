"""Commits a row for each reading: as a plain script behind a broker. `database_script.py PORT DATABASE`."""

from __future__ import annotations

import itertools
import json
import socket
import sys
import uuid
from typing import Any

from database_table import Table
from paho.mqtt.client import CallbackAPIVersion, Client, MQTTMessage

table = Table(sys.argv[2])
calls = itertools.count()


def on_message(_client: Client, _data: Any, message: MQTTMessage) -> None:
    sensor = message.topic.partition("/")[2]
    table.commit_row((str(uuid.uuid4()), sensor, json.loads(message.payload)["celsius"], next(calls)))


script = Client(CallbackAPIVersion.VERSION2)
script.on_message = on_message
script.connect("127.0.0.1", int(sys.argv[1]))
script.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
script.subscribe("in/+", qos=1)
script.on_subscribe = lambda *_: print("the script is serving", flush=True)
script.loop_forever()
