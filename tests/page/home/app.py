"""The application of the README's picture. Each name in MACHINES adds a class with eight outputs."""

import os
from enum import Enum
from typing import Literal

from fogfun import App, Field, Function, Output, Reject, on

app = App("home")


class Door(Function, app=app):
    count: int = Field(0, publish="door/{id}/count")
    alert = Output("alert/{id}", str, retain=True)

    @on("door/{id}")
    def moved(self, event: str) -> None:
        if event == "open":
            self.count += 1
            self.after(10).still_open()
        elif event == "closed":
            self.cancel(self.still_open)

    def still_open(self) -> None:
        self.alert(f"still open (opening {self.count})")


class Room(Function, app=app):
    celsius: float = Field(0.0, publish="room/{id}/celsius")

    @on("zigbee2mqtt/{id}")
    def measured(self, *, temperature: float) -> None:
        if temperature > 60:
            raise Reject(f"{temperature} °C is implausible")
        if (temperature < 20) != (self.celsius < 20):
            Boiler.of().demand(self.id, temperature < 20)
        self.celsius = temperature


class Boiler(Function, app=app, id="cellar"):
    cold_rooms: frozenset[str] = frozenset()
    power = Output("cmnd/boiler/POWER", bool)

    def demand(self, room: str, is_cold: bool) -> None:
        self.cold_rooms = self.cold_rooms | {room} if is_cold else self.cold_rooms - {room}
        self.power(bool(self.cold_rooms))


class Mode(Enum):
    ECO = 1
    FULL = 2


for machine in os.environ.get("MACHINES", "").split():

    class Machine(Function, app=app, name=machine):
        watts: float = Field(0.0, publish=machine + "/{id}/watts")
        peak: float = Field(0.0, publish=machine + "/{id}/peak")
        mean: float = Field(0.0, publish=machine + "/{id}/mean")
        energy: float = Field(0.0, publish=machine + "/{id}/energy")
        hours: float = Field(0.0, publish=machine + "/{id}/hours")
        starts: int = Field(0, publish=machine + "/{id}/starts")
        limit: int = Field(0, publish=machine + "/{id}/limit", settable=True)
        heating: bool = False
        is_clean: bool | None = None
        mode: Mode = Mode.ECO
        program: Literal["cotton", "wool"] | None = "cotton"
        alarm = Output(machine + "/{id}/alarm", str)

        @on(f"tele/{machine}/{{id}}")
        def measured(self, watts: float) -> None:
            if watts > 1000 and not self.heating:
                print(f"<b>{self.id}</b> heats with {watts} W")
            self.watts = watts
            self.heating = watts > 1000
            self.mode = Mode.FULL if self.heating else Mode.ECO
