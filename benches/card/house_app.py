"""A house with plugs and a lamp. The variables HISTORY and INFLUX say where the readings go."""

from __future__ import annotations

import os
import sqlite3
import threading

from fogfun import App, Delivery, Field, Function, Output, on

app = App("house")

HISTORY = os.environ.get("HISTORY")
INFLUX = os.environ.get("INFLUX")
SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS power (
    number INTEGER PRIMARY KEY,
    key TEXT NOT NULL UNIQUE,
    plug TEXT,
    watts REAL
);
"""
INSERT = "INSERT INTO power (key, plug, watts) VALUES (?, ?, ?) ON CONFLICT (key) DO NOTHING"
kept = threading.local()


def write(rows: list[Delivery[float]]) -> None:
    if not hasattr(kept, "db"):
        kept.db = sqlite3.connect(str(HISTORY))
        kept.db.executescript(SCHEMA)
    with kept.db as db:
        db.executemany(INSERT, [(it.key, it.id, it.value) for it in rows])


def sensor(device_class: str, unit: str) -> dict[str, str]:
    return {"deviceClass": device_class, "unit": unit}


class Plug(Function, app=app):
    power: float | None = Field(None, publish="house/{id}/power", home_assistant=sensor("power", "W"))
    energy: float | None = Field(None, publish="house/{id}/energy", home_assistant=sensor("energy", "kWh"))
    current = Output("house/{id}/current", float, home_assistant=sensor("current", "A"))
    alarm = Output("alarm/{id}", str)
    if HISTORY:
        history = Output(write, float, batch=500)
    if INFLUX:
        points = Output(INFLUX, dict, format="influx")

    @on("plug/{id}")
    def reading(self, *, power: float, energy: float, current: float) -> None:
        self.after(3600).silent()
        if INFLUX:
            fields = {"power": power, "energy": energy, "current": current}
            self.points({"measurement": "plug", "tags": {"id": self.id}, "fields": fields})
            return

        self.power = power
        self.energy = energy
        self.current(current)
        if HISTORY:
            self.history(power)

    def silent(self) -> None:
        self.alarm("silent")


class Room(Function, app=app):
    lit: bool = Field(False, publish="room/{id}/lit", home_assistant={})
    lamp = Output("room/{id}/lamp", int)

    @on("button/{id}")
    def pressed(self, number: int) -> None:
        self.lit = not self.lit
        self.lamp(number)
