"""The objects of tests/applications/twins.rs, for the tests that compare the two languages."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum

from fogfun import App, Field, Function, Output, WeightedWindow, on, on_window

app = App("twin", zone="Europe/Berlin")


class Mode(Enum):
    OFF = "off"
    HEAT = "heat"


@dataclass
class Phase:
    watts: float
    volts: int = 0


class Probe(Function, app=app):
    """Each method stores its argument in the field of that type."""

    number: float | None = Field(None, publish="out/{id}/number", settable=True)
    integer: int | None = Field(None, publish="out/{id}/integer")
    flag: bool | None = Field(None, publish="out/{id}/flag", settable=True)
    text: str | None = Field(None, publish="out/{id}/text")
    mode: Mode | None = Field(None, publish="out/{id}/mode")
    time: datetime | None = Field(None, publish="out/{id}/time")
    day: date | None = Field(None, publish="out/{id}/day")
    price: Decimal | None = Field(None, publish="out/{id}/price")
    phases: list[Phase] | None = Field(None, publish="out/{id}/phases")
    got_none: bool = False
    is_done: bool = Field(False, publish="done/{id}")

    @on("in/number/{id}")
    def read_number(self, value: float) -> None:
        self.number = value

    @on("in/optional-number/{id}")
    def read_optional_number(self, value: float | None) -> None:
        self.number = value
        self.got_none = value is None

    @on("in/integer/{id}")
    def read_integer(self, value: int) -> None:
        self.integer = value

    @on("in/optional-integer/{id}")
    def read_optional_integer(self, value: int | None) -> None:
        self.integer = value
        self.got_none = value is None

    @on("in/flag/{id}")
    def read_flag(self, value: bool) -> None:
        self.flag = value

    @on("in/optional-flag/{id}")
    def read_optional_flag(self, value: bool | None) -> None:
        self.flag = value
        self.got_none = value is None

    @on("in/text/{id}")
    def read_text(self, value: str) -> None:
        self.text = value

    @on("in/mode/{id}")
    def read_mode(self, value: Mode) -> None:
        self.mode = value

    @on("in/time/{id}")
    def read_time(self, value: datetime) -> None:
        self.time = value

    @on("in/day/{id}")
    def read_day(self, value: date) -> None:
        self.day = value

    @on("in/price/{id}")
    def read_price(self, value: Decimal) -> None:
        self.price = value

    @on("in/phases/{id}")
    def read_phases(self, value: list[Phase]) -> None:
        self.phases = value

    @on("in/json-number/{id}")
    def read_json_number(self, *, v: float) -> None:
        self.number = v

    @on("in/json-optional-number/{id}")
    def read_json_optional_number(self, *, v: float | None = None) -> None:
        self.number = v
        self.got_none = v is None

    @on("in/json-integer/{id}")
    def read_json_integer(self, *, v: int) -> None:
        self.integer = v

    @on("in/json-flag/{id}")
    def read_json_flag(self, *, v: bool) -> None:
        self.flag = v

    @on("in/json-text/{id}")
    def read_json_text(self, *, v: str) -> None:
        self.text = v

    @on("in/json-optional-mode/{id}")
    def read_json_optional_mode(self, *, v: Mode | None = None) -> None:
        self.mode = v
        self.got_none = v is None

    @on("in/json-optional-price/{id}")
    def read_json_optional_price(self, *, v: Decimal | None = None) -> None:
        self.price = v
        self.got_none = v is None

    @on("in/json-time/{id}")
    def read_json_time(self, *, v: datetime) -> None:
        self.time = v

    @on("end/{id}")
    def end(self) -> None:
        self.is_done = True


class Meter(Function, app=app):
    report: str = Field("", publish="windows/{id}")

    @on("meter/{id}")
    def reading(self, *, time: str, watts: float) -> None:
        self.hours.add(watts, time)

    @on_window(3600, lateness=300, silence=86_400, weighted=True)
    def hours(self, hour: WeightedWindow) -> None:
        means = f"{hour.mean:.1f} {hour.weighted_mean:.1f}"
        self.report += f"[{hour.start:%H:%M%z} {hour.count} {hour.first:g} {hour.last:g} {means}]"


@dataclass
class Report:
    """What Zigbee2MQTT publishes for a radiator valve."""

    local_temperature: float | None = None
    current_heating_setpoint: float | None = None
    system_mode: Mode | None = None
    window_open: bool | None = None
    battery: int | None = None
    last_seen: datetime | None = None


class Thermostat(Function, app=app):
    celsius: float | None = Field(None, publish="room/{id}/celsius")
    target: float | None = Field(None, publish="room/{id}/target")
    mode: Mode = Field(Mode.OFF, publish="room/{id}/mode")
    is_window_open: bool = Field(False, publish="room/{id}/window")
    battery: int | None = Field(None, publish="room/{id}/battery")
    seen: int | None = Field(None, publish="room/{id}/seen")
    is_heating: bool = False
    reports: int = Field(0, publish="room/{id}/reports")
    boiler = Output("room/{id}/boiler", bool)

    @on("zigbee2mqtt/{id}")
    def report(self, report: Report) -> None:
        self.reports += 1
        if report.local_temperature is not None:
            self.celsius = report.local_temperature
        if report.current_heating_setpoint is not None:
            self.target = report.current_heating_setpoint
        if report.system_mode is not None:
            self.mode = report.system_mode
        if report.window_open is not None:
            self.is_window_open = report.window_open
        if report.battery is not None:
            self.battery = report.battery
        if report.last_seen is not None:
            self.seen = int(report.last_seen.timestamp())
        is_cold = self.celsius is not None and self.target is not None and self.celsius < self.target
        needs_heat = is_cold and self.mode is Mode.HEAT and not self.is_window_open
        if needs_heat != self.is_heating:
            self.is_heating = needs_heat
            self.boiler(needs_heat)
