"""A meter with a field of each kind that a table must carry."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import List, Optional

from fogfun import App, Field, Function, Output, Window, on, on_window

app = App("city")


@dataclass
class Place:
    street: str = ""


class Meter(Function, app=app):
    litres: int = Field(0, publish="out/{id}/litres", home_assistant={})
    is_open: bool = Field(True, publish="out/{id}/open", home_assistant={}, settable=True)
    tariff: Decimal = Decimal("0.30")
    note: str = ""
    checked: Optional[date] = None  # noqa: UP045
    mean: Optional[float] = None  # noqa: UP045
    places: List[Place] = []  # noqa: RUF012, UP006
    valve = Output("out/{id}/valve", bool, retain=True)

    @on("in/{id}")
    def reading(self, litres: int) -> None:
        self.litres += litres
        self.hours.add(litres)
        self.valve(self.is_open)
        self.after(3600).reading(0)

    @on_window(3600)
    def hours(self, hour: Window) -> None:
        self.mean = hour.mean
