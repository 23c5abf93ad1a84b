"""A paho client with a persistent session. Arguments: PORT PROTOCOL QOS ID [ws | wss].

Publishes each line of its input to `in/ID`, and prints topic and payload of what arrives on `+/ID`.
"""

import sys

from paho.mqtt import client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

port, protocol, qos, name = int(sys.argv[1]), sys.argv[2], int(sys.argv[3]), sys.argv[4]
transport = "websockets" if sys.argv[5:] else "tcp"
if protocol == "5":
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=mqtt.MQTTv5, transport=transport)
    session = {"clean_start": False, "properties": Properties(PacketTypes.CONNECT)}
    session["properties"].SessionExpiryInterval = 3600
else:
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, clean_session=False, transport=transport)
    session = {}
if sys.argv[5:] == ["wss"]:
    client.tls_set("authority.pem")


def subscribe_once(client, *_):
    client.on_connect = None
    client.subscribe(f"+/{name}", qos)


client.on_connect = subscribe_once
client.on_message = lambda _client, _data, record: print(record.topic, record.payload.decode(), flush=True)
client.reconnect_delay_set(1, 1)
client.connect("127.0.0.1", port, **session)
client.loop_start()
for line in sys.stdin:
    client.publish(f"in/{name}", line.strip(), qos)
