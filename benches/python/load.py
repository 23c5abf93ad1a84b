"""Publishes readings and takes their results, with MQTT 3.1.1 and QoS 1. It costs far less than a library."""

from __future__ import annotations

import json
import socket
import statistics
import time

IDS = 1_000
# The readings that may be without a result at a time.
WINDOW = 1_000
PACKET_IDS = 60_000
PUBLISH = 0x32


def packet(kind: int, body: bytes) -> bytes:
    high, low = divmod(len(body), 128)
    return bytes([kind, 128 + low, high] if high else [kind, low]) + body


def text(content: bytes) -> bytes:
    return len(content).to_bytes(2, "big") + content


def readings(payload: bytes) -> list[bytes]:
    heads = (text(b"in/%d" % (at % IDS)) + (at + 1).to_bytes(2, "big") for at in range(PACKET_IDS))
    return [packet(PUBLISH, head + payload) for head in heads]


class Load:
    results_per_reading = 1

    def __init__(self, port: int, payload: bytes = b'{"celsius": 21.5, "battery": 87}') -> None:
        self.readings = readings(payload)
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sent = 0
        self.results = 0
        self.unread = b""
        self.last_results: dict[bytes, bytes] = {}
        connect = packet(0x10, text(b"MQTT") + b"\x04\x02\0\0" + text(b"load"))
        subscribe = packet(0x82, b"\0\x01" + text(b"out/#") + b"\x01")
        for request in [connect, subscribe]:
            self.socket.sendall(request)
            self.receive()

    def flood(self, seconds: float) -> int:
        """Keeps the window full for this time, and waits for the rest. Returns the number of results."""
        before = self.results
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.publish(WINDOW - (self.sent - self.results // self.results_per_reading))
            self.receive()
        self.drain()
        return self.results - before

    def median_delay(self, seconds: float, rate: int) -> float:
        delays: list[float] = []
        begin = time.monotonic()
        while time.monotonic() < begin + seconds:
            time.sleep(max(0, begin + len(delays) / rate - time.monotonic()))
            sent = time.monotonic()
            self.publish(1)
            self.drain()
            delays.append(time.monotonic() - sent)
        return statistics.median(delays)

    def check_counts(self) -> None:
        counted = sum(json.loads(result)["count"] for result in self.last_results.values())
        assert counted == self.sent == self.results, (
            f"{self.sent} readings, but the counts add up to {counted}"
        )

    def publish(self, count: int) -> None:
        self.socket.sendall(
            b"".join([self.readings[at % PACKET_IDS] for at in range(self.sent, self.sent + count)])
        )
        self.sent += count

    def drain(self) -> None:
        while self.results < self.sent * self.results_per_reading:
            self.receive()

    def receive(self) -> None:
        """Every received packet is shorter than 128 bytes, so its length is one byte."""
        received = self.socket.recv(1 << 18)
        assert received, "the broker has closed the connection"
        data = self.unread + received
        acknowledgements = []
        at = 0
        while at + 2 <= len(data) and (end := at + 2 + data[at + 1]) <= len(data):
            if data[at] == PUBLISH:
                topic_end = at + 4 + data[at + 3]
                acknowledgements.append(b"\x40\x02" + data[topic_end : topic_end + 2])
                self.last_results[data[at + 4 : topic_end]] = data[topic_end + 2 : end]
            at = end
        self.unread = data[at:]
        self.results += len(acknowledgements)
        self.socket.sendall(b"".join(acknowledgements))
