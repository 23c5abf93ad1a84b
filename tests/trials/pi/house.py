"""The devices of the trial: one MQTT client with QoS 2 and a persistent session, in a thread of its own.

It opens the doors `NAME-1`, `NAME-2` and so on, each once, and with each of them the door `NAME-front`. So a
lost or repeated message shows in a count, and a lost or repeated timer shows in a numbered door's alerts.
"""

import asyncio
import threading

from device import Device
from web_servers import in_background

PORT = 1883
OPENING_INTERVAL_SECONDS = 1
# The traffic pauses while this many doors await their alert, so that a slow board can catch up.
AWAITED_ALERTS_MAX = 30


class HouseTraffic:
    def __init__(self, name: str, host: str) -> None:
        self.name = name
        self.opened = 0
        self.is_stopped = threading.Event()
        self.received: dict[str, list[str]] = {}
        # With MQTT 3.1.1, the session outlasts the hours that the trial skips.
        self.device = Device(name, "alert/#", self.on_alert, level=4, qos=2)

        self.loop = asyncio.new_event_loop()
        in_background(self.loop.run_forever)
        self.session = asyncio.run_coroutine_threadsafe(self.device.run(PORT, host), self.loop)
        self.openings = asyncio.run_coroutine_threadsafe(self.open_doors(), self.loop)

    async def open_doors(self) -> None:
        while not self.is_stopped.is_set():
            if self.device.is_subscribed and len(self.awaited_doors()) < AWAITED_ALERTS_MAX:
                self.opened += 1
                self.device.publish(f"door/{self.name}-front", "open")
                self.device.publish(f"door/{self.name}-{self.opened}", "open")
            await asyncio.sleep(OPENING_INTERVAL_SECONDS)

    def on_alert(self, topic: str, payload: str) -> None:
        self.received.setdefault(topic, []).append(payload)

    def stop_opening(self) -> None:
        self.is_stopped.set()
        self.openings.result()

    def publish(self, topic: str, payload: str) -> None:
        self.loop.call_soon_threadsafe(self.device.publish, topic, payload)

    def reconnect(self) -> None:
        """Stands in for a keep-alive, because a board without power closes no connection."""
        self.loop.call_soon_threadsafe(self.device.die)

    def doors(self) -> list[str]:
        return [f"{self.name}-{number}" for number in range(1, self.opened + 1)]

    def awaited_doors(self) -> list[str]:
        return [door for door in self.doors() if not self.alerts(door)]

    def alerts(self, sender: str) -> list[str]:
        """Returns the alerts of that id. Raises the client's error if it has failed."""
        if self.session.done():
            self.session.result()
        return self.received.get(f"alert/{sender}", [])
