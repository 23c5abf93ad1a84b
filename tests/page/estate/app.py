"""The classes whose objects the page's tests correct, send messages to, let fail, and trace."""

from __future__ import annotations

import asyncio
import os
import time
from collections import deque
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from fogfun import App, Delivery, Failed, Field, Function, Output, Reject, Window, on, on_forget, on_window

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


class Well(Function, app=app):
    litres: int = 0

    @on("well/{id}")
    async def pumped(self, litres: int) -> None:
        while Path(os.environ["LOCK"]).exists():
            await asyncio.sleep(0.05)
        self.litres += litres


class Till(Function, app=app):
    cents: int = 0

    @on("till/{id}")
    def sold(self, *, cents: int) -> None:
        if cents < 0:
            raise Reject("a refund is skipped")
        self.cents += cents


class Boiler(Function, app=app):
    @on("boiler/{id}")
    def measured(self, celsius: float) -> None:
        self.days.add(celsius)
        self.after(400 * 86400).inspect()

    @on_window(86400)
    def days(self, day: Window) -> None:
        pass

    def inspect(self) -> None:
        pass


class Gate(Function, app=app):
    fault: str = "the motor is stuck"

    @on("gate/{id}")
    def opened(self, badge: str) -> None:
        raise Reject(self.fault)


def holder(name: str) -> str:
    holders: dict[str, str] = {}
    return holders[f"secret {name}"]


class Badge(Function, app=app):
    @on("badge/{id}")
    def shown(self, name: str) -> None:
        try:
            holder(name)
        except KeyError as error:
            raise Reject(f"{name} is unknown") from error


class Office(Function, app=app):
    celsius: float = 0.0

    @on("office/{id}")
    def measured(self, celsius: float) -> None:
        self.celsius = celsius
        Heater.of(self.id).demand(celsius < 20)


class Heater(Function, app=app):
    power: bool = False
    is_broken: bool = False

    def demand(self, is_cold: bool) -> None:
        if self.is_broken:
            raise Reject("the heater is broken")
        self.power = is_cold


class Season(Enum):
    SUMMER = 1
    FROST_PROTECTION = 2


class Tank(Function, app=app):
    level: float | None = None
    set_point: float = 20.0
    flow: float | None = Field(None, expires=1)
    pump: bool = False
    season: Season = Season.SUMMER
    serial: str = ""

    @on("tank/{id}")
    def measured(self, level: float | None) -> None:
        self.level = level
        self.pump = level is not None and level > 0.5
        self.serial = "00123"

    @on("tank/{id}/fill")
    def filled(self, flow: float) -> None:
        self.flow = flow
        self.set_point = 25.0
        self.season = Season.FROST_PROTECTION

    @on("tank/{id}/remove")
    def removed(self, reason: str) -> None:
        self.forget()


class Sample(NamedTuple):
    second: int
    celsius: float


class Oven(Function, app=app):
    burning: bool = False
    samples: deque[Sample] = Field(deque(maxlen=600))

    @on("oven/{id}/burning")
    def switched(self, burning: bool) -> None:
        self.burning = burning

    @on("oven/{id}/fill")
    def filled(self, count: int) -> None:
        self.samples.extend(Sample(second, second / 2) for second in range(count))


def price(cents: Delivery[int]) -> int:
    """Waits while the file that LOCK names exists."""
    while Path(os.environ["LOCK"]).exists():
        time.sleep(0.1)
    return cents.value


class Cart(Function, app=app):
    cents: int = 0
    pricing = Output(price, int, answer=int)
    receipt = Output("receipt/{id}", int)

    @on("cart/{id}")
    def added(self, cents: int) -> None:
        self.cents += cents
        self.items.add(cents)

    @on_window(3600)
    def items(self, hour: Window) -> None:
        pass

    @on("cart/{id}/pay")
    def paid(self, card: str) -> None:
        self.ask(self.pricing, self.cents, timeout=600).then(self.priced)
        self.forget()

    def priced(self, cents: int | Failed) -> None:
        pass

    @on_forget
    def closed(self) -> None:
        self.receipt(self.cents)
