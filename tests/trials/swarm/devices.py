"""MQTT clients that know all boards: devices.py AUTHORITY GUESTS PORT TLS_PORT ADDRESS…

GUESTS is a list of names with commas. Each guest has a client, which knocks when its name arrives on stdin.
One more client prints each greeting with its time. All clients have QoS 2 and a persistent session. They
differ in their first board, their version of MQTT, and whether they use TLS. They end with stdin.
"""

import asyncio
import contextlib
import itertools
import socket
import ssl
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from device import CONNECT, SESSION_EXPIRY, Device, packet, text

PINGREQ = 12
PINGRESP = 13
LOGIN_FLAGS = 0xC0
KEEP_ALIVE_SECONDS = 10
CONNECT_SECONDS_MAX = 1
# A board without power closes no connection, so a client can only notice its silence.
SILENCE_SECONDS_MAX = 3


class Roamer(Device):
    """A device with a login, which tries the next board whenever its connection ends or falls silent."""

    def __init__(self, name: str, topic: str, deliver: Callable[[str, str], None], level: int) -> None:
        super().__init__(name, topic, deliver, level=level, qos=2)
        self.heard_at = 0.0

    async def roam(self, addresses: list[str], port: int, tls: ssl.SSLContext | None) -> None:
        for address in itertools.cycle(addresses):
            self.ended = asyncio.get_running_loop().create_future()
            with contextlib.suppress(OSError):
                await self.connect(address, port, tls)
                await self.watch()
            await asyncio.sleep(0.1)

    async def connect(self, address: str, port: int, tls: ssl.SSLContext | None) -> None:
        stream = await asyncio.to_thread(socket.create_connection, (address, port), CONNECT_SECONDS_MAX)
        options = {"ssl": tls, "server_hostname": address, "ssl_handshake_timeout": SILENCE_SECONDS_MAX}
        await asyncio.get_running_loop().create_connection(
            lambda: self, sock=stream, **(options if tls else {})
        )

    async def watch(self) -> None:
        """Returns when the connection has ended."""
        while not self.ended.done():
            if self.heard_at + SILENCE_SECONDS_MAX < time.monotonic():
                self.die()
            elif self.is_connected:
                self.send(packet(PINGREQ, 0, b""))
            await asyncio.wait([self.ended], timeout=0.5)
        self.ended.result()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self.unread = b""
        self.heard_at = time.monotonic()
        head = text("MQTT") + bytes([self.level, LOGIN_FLAGS, 0, KEEP_ALIVE_SECONDS])
        properties = SESSION_EXPIRY if self.level == 5 else b""
        self.send(packet(CONNECT, 0, head + properties + text(self.name) + text("home") + text("secret")))

    def handle(self, kind: int, flags: int, body: bytes) -> None:
        self.heard_at = time.monotonic()
        if kind != PINGRESP:
            super().handle(kind, flags, body)


def print_greeting(topic: str, payload: str) -> None:
    print(time.time(), topic, payload, flush=True)


async def knock(house: Roamer, guests: dict[str, Roamer]) -> None:
    while not house.is_subscribed:
        await asyncio.sleep(0.1)
    print("subscribed", flush=True)
    while name := (await asyncio.to_thread(sys.stdin.readline)).strip():
        guests[name].publish(f"door/{name}", "knock")


async def main(authority: str, names: str, port: str, tls_port: str, *addresses: str) -> None:
    # There is a thread for each client that connects, and one for stdin.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(len(names.split(",")) + 2))
    tls = ssl.create_default_context(cafile=authority)
    house = Roamer("house", "greetings/+", print_greeting, 5)
    guests = {}
    for number, name in enumerate(names.split(",")):
        guests[name] = Roamer(name, f"greetings/{name}", lambda *_: None, 4 + number // 2 % 2)
    tasks = [knock(house, guests)]
    for number, device in enumerate([house, *guests.values()]):
        first = number % len(addresses)
        rotated = [*addresses[first:], *addresses[:first]]
        if number % 2:
            tasks.append(device.roam(rotated, int(port), None))
        else:
            tasks.append(device.roam(rotated, int(tls_port), tls))
    ended, _ = await asyncio.wait(map(asyncio.create_task, tasks), return_when=asyncio.FIRST_COMPLETED)
    ended.pop().result()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
