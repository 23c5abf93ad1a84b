"""A small MQTT client whose session outlives its connection, as that of a device with storage does."""

import asyncio
import contextlib
import random
import struct

CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK = range(1, 10)
SESSION_EXPIRY = b"\x05\x11" + struct.pack(">I", 3600)


def text(value):
    encoded = value.encode()
    return struct.pack(">H", len(encoded)) + encoded


def packet(kind, flags, body):
    length, head = len(body), bytearray([kind << 4 | flags])
    while length > 127:
        head.append(length & 127 | 128)
        length >>= 7
    return bytes([*head, length]) + body


def answer(kind, packet_id):
    return packet(kind, 2 if kind == PUBREL else 0, packet_id)


def split(data):
    """Splits bytes that begin with a variable-length integer into so many bytes and the rest, if it can."""
    length = 0
    for at, byte in enumerate(data[:4]):
        length |= (byte & 127) << 7 * at
        if byte < 128:
            return (
                (data[at + 1 : at + 1 + length], data[at + 1 + length :]) if length < len(data) - at else None
            )
    return None


class Device(asyncio.Protocol):
    """Subscribes once, and passes topic and payload of each record to `deliver`. `level` 4 is MQTT 3.1.1."""

    def __init__(self, name, topic_filter, deliver, *, level=5, qos=1, is_persistent=True):
        self.name, self.filter, self.deliver = name, topic_filter, deliver
        self.level, self.qos, self.is_persistent = level, qos, is_persistent
        self.no_properties = b"\0" if level == 5 else b""
        self.is_connected = self.is_subscribed = False
        self.published = 0
        # What a new connection repeats, by packet id: a PUBLISH, or its PUBREL.
        self.unanswered = {}
        self.unreleased = set()

    async def run(self, port, host="127.0.0.1"):
        loop = asyncio.get_running_loop()
        while True:
            self.ended = loop.create_future()
            with contextlib.suppress(OSError):
                await loop.create_connection(lambda: self, host, port)
                await self.ended
            await asyncio.sleep(random.uniform(0.1, 1))

    def die(self):
        self.is_connected = False
        self.transport.abort()

    def publish(self, topic, payload):
        packet_id = struct.pack(">H", 1 + self.published % 65_534)
        self.published += 1
        body = text(topic) + packet_id + self.no_properties + payload.encode()
        self.unanswered[packet_id] = packet(PUBLISH, 8 | self.qos << 1, body)
        if self.is_connected:
            self.send(packet(PUBLISH, self.qos << 1, body))

    def send(self, data):
        if not self.transport.is_closing():
            self.transport.write(data)

    def connection_made(self, transport):
        self.transport, self.unread = transport, b""
        flags = 0 if self.is_persistent else 2
        properties = SESSION_EXPIRY if self.is_persistent and self.level == 5 else self.no_properties
        self.send(
            packet(CONNECT, 0, text("MQTT") + bytes([self.level, flags, 0, 0]) + properties + text(self.name))
        )

    def connection_lost(self, _error):
        self.is_connected = False
        if not self.ended.done():
            self.ended.set_result(None)

    def data_received(self, data):
        self.unread += data
        try:
            while parts := split(self.unread[1:]):
                first, (body, self.unread) = self.unread[0], parts
                self.handle(first >> 4, first & 15, body)
        except Exception as error:
            self.ended.set_exception(error)
            raise

    def handle(self, kind, flags, body):
        packet_id = body[:2]
        if kind == PUBLISH:
            self.receive(flags >> 1 & 3, body)
        elif kind == CONNACK:
            self.resume(body)
        elif kind == SUBACK:
            assert body[-1] == self.qos, f"{self.name} is refused its subscription: {body}"
            self.is_subscribed = True
        elif kind == PUBREL:
            self.unreleased.discard(packet_id)
            self.send(answer(PUBCOMP, packet_id))
        elif kind == PUBREC:
            assert self.unanswered.pop(packet_id) and body[2:3] < b"\x80", f"{self.name} is refused: {body}"
            self.unanswered[packet_id] = answer(PUBREL, packet_id)
            self.send(self.unanswered[packet_id])
        else:
            assert kind in (PUBACK, PUBCOMP), f"{self.name} has received a packet of type {kind}: {body}"
            assert kind == PUBCOMP or body[2:3] < b"\x80", f"{self.name} is refused: {body}"
            del self.unanswered[packet_id]

    def resume(self, connack):
        assert connack[1] == 0, f"{self.name} is refused: {connack}"
        assert connack[0] or not self.is_subscribed, f"{self.name} has lost its session"
        self.is_connected = True
        if not self.is_subscribed:
            self.send(
                packet(SUBSCRIBE, 2, b"\xff\xff" + self.no_properties + text(self.filter) + bytes([self.qos]))
            )
        self.send(b"".join(self.unanswered.values()))

    def receive(self, qos, body):
        assert qos == self.qos, f"{self.name} has received QoS {qos}"
        end = 2 + int.from_bytes(body[:2], "big")
        topic, packet_id, rest = body[2:end], body[end : end + 2], body[end + 2 :]
        if packet_id not in self.unreleased:
            self.deliver(topic.decode(), (split(rest)[1] if self.level == 5 else rest).decode())
        if qos == 2:
            self.unreleased.add(packet_id)
        self.send(answer(PUBREC if qos == 2 else PUBACK, packet_id))
