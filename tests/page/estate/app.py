"""The classes whose objects the tests of the page's changes correct, send messages to, and let fail."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from pathlib import Path

from fogfun import App, Delivery, Function, Output, Reject, on

app = App("estate")


def write(rows: list[Delivery[float]]) -> None:
    """Waits as for a locked database, while the file that LOCK names exists."""
    while Path(os.environ["LOCK"]).exists():
        time.sleep(0.1)


@dataclass
class Limits:
    low: float = 1.0
    high: float = 9.0


class Meter(Function, app=app):
    litres: float = 0.0
    rows = Output(write, float)

    @on("meter/{id}")
    def measured(self, litres: float) -> None:
        self.litres = litres
        self.rows(litres)


class Room(Function, app=app):
    celsius: float = 0.0

    @on("house/{floor}/{room}", id="{floor}-{room}")
    def measured(self, celsius: float) -> None:
        self.celsius = celsius


class Sensor(Function, app=app):
    readings: int = 0

    @on("sensors", id="{/id}")
    def measured(self, *, level: float) -> None:
        self.readings += 1


class Van(Function, app=app):
    latitude: float = 0.0
    driver: str | None = None
    depot: str | None = "north"
    limits: Limits = Limits()

    @on("van/{id}")
    def moved(self, latitude: float) -> None:
        self.latitude = latitude


class Gate(Function, app=app):
    fault: str = "the motor is stuck"

    @on("gate/{id}")
    def opened(self, badge: str) -> None:
        raise Reject(self.fault)
