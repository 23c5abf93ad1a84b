"""A Mosquitto with a window of 20, behind a relay that can stall single sessions of a node."""

from __future__ import annotations

import contextlib
import shutil
import socket
import threading
from collections.abc import Iterator

from connection import Connection, dial
from device import PUBREC, packet, split
from processes import Bed, until
from web_servers import cut, in_background

SETTINGS = """listener %d 127.0.0.1
allow_anonymous true
max_inflight_messages 20
max_queued_messages 0
set_tcp_nodelay true
"""


class Broker:
    """`records` has the topic and the payload of each record that Mosquitto has delivered."""

    def __init__(self, bed: Bed) -> None:
        self.port = bed.port()
        bed.write("broker.conf", SETTINGS % self.port)
        bed.start("broker", shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", "broker.conf")
        stream = until("the broker listens", lambda: dial(self.port), transient=[OSError])

        self.records: list[tuple[str, bytes]] = []
        subscriber = Connection(stream, "subscriber")
        subscriber.subscribe("#")
        in_background(self.listen, subscriber)

    def listen(self, subscriber: Connection) -> None:
        with contextlib.suppress(OSError):
            while True:
                self.records.append(subscriber.receive())

    def publish(self, topic: str, number: int) -> None:
        with Connection(dial(self.port), "publisher") as publisher:
            assert publisher.publish(topic, b"%d" % number)

    def numbers(self, topic: str) -> list[int]:
        return [int(payload) for other, payload in self.records if other == topic]


class StallingRelay:
    """A stalled session can connect, but gets no PUBREC. So its results stay in its outbox."""

    def __init__(self, broker_port: int) -> None:
        self.broker_port = broker_port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.changed = threading.Condition()
        self.stalled: tuple[bytes, ...] = ()
        self.allowance = 0
        in_background(self.accept)

    def stall_only(self, *client_id_parts: bytes) -> None:
        with self.changed:
            self.stalled = client_id_parts
            self.changed.notify_all()

    def let_pass(self, count: int) -> None:
        """Waits until the stalled sessions have got this many more PUBRECs."""
        with self.changed:
            self.allowance = count
            self.changed.notify_all()
        until("a stalled session has sent results", lambda: self.allowance == 0)

    def accept(self) -> None:
        while True:
            in_background(self.pass_requests, self.listener.accept()[0])

    def pass_requests(self, node: socket.socket) -> None:
        with contextlib.suppress(OSError), node, dial(self.broker_port) as broker:
            node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for number, request in enumerate(packets(node)):
                if number == 0:
                    in_background(self.pass_answers, broker, node, request)
                broker.sendall(request)
            cut(broker)

    def pass_answers(self, broker: socket.socket, node: socket.socket, connect: bytes) -> None:
        def is_stalled() -> bool:
            return any(part in connect for part in self.stalled)

        with contextlib.suppress(OSError):
            for answer in packets(broker):
                if answer[0] >> 4 != PUBREC:
                    node.sendall(answer)
                    continue

                with self.changed:
                    self.changed.wait_for(lambda: self.allowance > 0 or not is_stalled())
                    node.sendall(answer)
                    if is_stalled():
                        self.allowance -= 1
        cut(node)


def packets(stream: socket.socket) -> Iterator[bytes]:
    unread = b""
    with contextlib.suppress(OSError):
        while received := stream.recv(65_536):
            unread += received
            while parts := split(unread[1:]):
                kind, flags = divmod(unread[0], 16)
                body, unread = parts
                yield packet(kind, flags, body)
