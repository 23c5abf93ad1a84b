"""LoRaWAN water meters behind ChirpStack. Every six hours, each sends its readings of the last twelve."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Annotated

from fogfun import App, Field, Function, Key, Output, Reject, Window, on, on_window

app = App("water", zone="Europe/Berlin")
INTERVAL = timedelta(minutes=30)
LITRES_MAX = 2500
"""The most that a house's meter can count in one interval."""


@dataclass
class Reading:
    time: datetime
    litres: int
    """What the meter's dial shows."""

    def can_follow(self, earlier: Reading) -> bool:
        """A small step back is accepted, because it takes back a small error, which keeps the bill exact."""
        intervals = max((self.time - earlier.time) / INTERVAL, 1)
        return -LITRES_MAX <= self.litres - earlier.litres <= LITRES_MAX * intervals


@dataclass
class Uplink:
    serial: int
    history: list[Reading]


@dataclass
class Downlink:
    device: Annotated[str, Key("devEui")]
    data: Annotated[bytes, Key(base64=True)]
    port: Annotated[int, Key("fPort")] = 10
    confirmed: bool = True


class Meter(Function, app=app):
    customer: str = ""
    application: str = ""
    serial: int | None = None
    last: Reading | None = None
    counted: Reading | None = None
    month: str = ""
    this_month: int = 0
    last_month: int = 0
    wet_hours: int = 0
    leak: bool = Field(False, publish="water/{id}/leak", home_assistant={"deviceClass": "moisture"})
    use = Output("water/{id}/use", dict)
    down = Output("application/{application}/device/{id}/command/down", Downlink)

    @on("application/{application}/device/{id}/event/up")
    def uplink(self, *, application: str, object: Uplink) -> None:
        self.application = application
        for reading in sorted(object.history, key=lambda reading: reading.time):
            if reading.time > self.now + INTERVAL:
                raise Reject("the meter's clock is ahead")
            if self.last and reading.time <= self.last.time:
                continue
            # A replaced meter has another serial number, and its dial begins anywhere.
            if self.last and object.serial == self.serial:
                self._count(reading, self.last)
            else:
                self.counted = reading
            self.serial = object.serial
            self.last = reading

    def _count(self, reading: Reading, last: Reading) -> None:
        """Skips a wrong reading. If the dial stays at its new value, counting resumes with its next step."""
        if self.counted and reading.can_follow(self.counted):
            before = self.counted
        elif reading.can_follow(last) and reading.litres > last.litres:
            before = last
        else:
            return
        self.hours.add(reading.litres - before.litres, reading.time - INTERVAL)
        self.counted = reading

    # After a longer silence, the next uplink has only readings from after the open hour, so none is late.
    @on_window(timedelta(hours=1), silence=timedelta(hours=13))
    def hours(self, hour: Window) -> None:
        if self.month != f"{hour.start:%Y-%m}":
            self.month = f"{hour.start:%Y-%m}"
            self.last_month = self.this_month
            self.this_month = 0
        self.this_month += int(hour.sum)
        self.use({"hour": hour.start, "customer": self.customer, "litres": hour.sum})
        # In a sound house, the water stands still at least once a day.
        self.wet_hours = self.wet_hours + 1 if hour.min > 0 else 0
        self.leak = self.wet_hours >= 24

    @on("water/{id}/valve/set", retained="ignored")
    def valve(self, is_open: bool) -> None:
        if self.application:
            self.down(Downlink(self.id, bytes([is_open])), application=self.application)
