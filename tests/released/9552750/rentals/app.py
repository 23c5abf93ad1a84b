"""The program of the sample `rentals`. Its tariff cannot be looked up while the variable `DOWN` is set."""

import os
from collections import deque
from typing import NamedTuple

from fogfun import App, Delivery, Failed, Function, Output, on, on_forget, on_request

app = App("park", port=int(os.environ["WEB"]))


def find_tariff(zone: Delivery[str]) -> int:
    if "DOWN" in os.environ:
        raise OSError("the database is down")
    return 100 * len(zone.value)


class Ride(Function, app=app):
    customer: str = ""
    cents: int = 0
    tariff = Output(find_tariff, str, answer=int)
    bill = Output("bill/{id}", str)

    @on("ride/{id}/begin")
    def begin(self, customer: str) -> None:
        self.customer = customer

    @on("ride/{id}/end")
    def end(self, zone: str) -> None:
        self.ask(self.tariff, zone, timeout=50 * 365 * 86400).then(self.priced, 3)
        self.forget()

    def priced(self, tariff: int | Failed, hours: int) -> None:
        self.cents = -1 if isinstance(tariff, Failed) else tariff * hours

    @on_forget
    def finish(self) -> None:
        self.bill(f"{self.customer} {self.cents}")


class Position(NamedTuple):
    minute: int
    km: float


class Bike(Function, app=app):
    track: deque[Position] = deque(maxlen=5)

    @on_request
    def move(self, *, minute: int, km: float) -> list[int]:
        self.track.append(Position(minute, km))
        return [position.minute for position in self.track]


class Lock(Function, app=app):
    unlock = Output("lock/{id}/unlock", str, give_up_after="3 s")
    code = Output("lock/{id}/code", str, give_up_after="365 d")

    @on_request
    def rent(self) -> None:
        self.unlock("now")
        self.code("4711")
