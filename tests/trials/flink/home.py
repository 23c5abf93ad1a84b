"""Uses each feature of classes that can move to Flink. twins.py runs it, and door.py comes from the guide.

Each topic has its object's id as the second level. No payload depends on the time of its call.
"""

from __future__ import annotations

import asyncio
import enum
import functools
import os
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal

import fogfun
import sessions  # noqa: F401
from door import app
from fogfun import (
    Failed,
    Field,
    Function,
    Key,
    Output,
    Refuse,
    Reject,
    on,
    on_kafka,
    on_message,
    on_request,
    on_schedule,
    on_window,
    stored,
)

HOUR = timedelta(hours=1)


class Reporter(Function):
    say = Output("said/{id}", str)


class Mode(enum.Enum):
    ECO = "eco"
    BOOST = "boost"


@dataclass
class Sample:
    dust: Annotated[float, Key("PM2.5")]
    raw: Annotated[bytes, Key("raw", base64=True)]
    price: Decimal
    at: datetime
    day: date
    wake: time
    span: timedelta
    mode: Mode
    side: Literal["left", "right"]
    pair: tuple[int, bool]
    level: float | str
    extra: Any = None


class Room(Reporter, app=app, name="chamber"):
    """Has each kind of field, input and output."""

    samples: list[Sample] = Field([], name="history")
    guests: set[str] = Field(set())
    visits: dict[str, int] = Field({}, publish="room/{id}/visits")
    target: float = Field(20.0, publish="room/{id}/target", settable=True, home_assistant={"unit": "°C"})
    count: int = Field(0, publish="hub/{id}/count", broker="hub")

    history = Output("room/{id}/history", list[Sample], retain=True)
    lamp = Output("room/{id}/lamp/{lamp}", bool, qos=1, give_up_after=HOUR)
    dust = Output("room/{id}/dust", float, qos=0, home_assistant={"deviceClass": "pm25"})
    paced = Output("paced/{id}", bytes, rate="10/s", name="paced")
    upstream = Output("hub/{id}/sample", Sample, broker="hub")
    form = Output("http://${WEB}/form/{id}?page={page}", dict, format="form")
    archive = Output.egress("home/archive", str)

    @on("in/{id}/sample")
    def sampled(self, sample: Sample) -> None:
        self.samples.append(sample)
        self.count += 1
        self.history(self.samples)
        self.dust(sample.dust)
        self.paced(sample.raw)
        self.upstream(sample)
        self.form({"price": sample.price}, page=self.count)
        self.say(f"sample {self.count} at {self.target} in {self.now.tzinfo}")

    @on("in/{id}/{lamp}_switch", qos=1, retained="ignored")
    async def switched(self, lamp: str, *, state: bool) -> None:
        await asyncio.sleep(0)
        record = self.record
        self.lamp(state, lamp=lamp)
        self.say(f"{record.topic} {record.captures} {record.properties} {record.retained}")
        self.say(f"switched within the hour: {abs(self.now - record.time) < HOUR}")

    @on("in/radio/badge", id="{/room}")
    @on("remote/{id}/badge", broker="hub")
    def entered(self, *, guest: str) -> None:
        self.guests.add(guest)
        self.visits[guest] = self.visits.get(guest, 0) + 1
        House.of().entered(self.id, guests=sorted(self.guests))

    @on("in/{id}/clean")
    def clean(self) -> None:
        del self.visits
        self.history(None)
        self.say("clean")

    @on("in/{id}/fail")
    def fail(self, how: str) -> None:
        self.count = -1
        self.say("this is undone")
        raise Reject(how) if how == "rejected" else ValueError(how)

    @on("in/{id}/archive")
    def store(self, text: str) -> None:
        self.archive(text)

    @on_kafka(os.environ["TOPIC"])
    def archived(self, text: str) -> None:
        self.say(f"Kafka has {text}, with a time: {self.record.timestamp is not None}")

    @on_request
    def total(self, *, factor: int) -> int:
        if factor < 0:
            raise Reject("negative")
        return self.count * factor


class Light(Function, app=app):
    is_lit: bool = Field(False, expires=2, publish="light/{id}/lit", home_assistant={})

    @on("in/{id}/motion")
    def motion(self) -> None:
        self.is_lit = True


class House(Reporter, app=app, id="house"):
    """Has a fixed id, messages and schedules."""

    awaits_tick: bool = False

    def entered(self, room: str, guests: list[str]) -> None:
        self.say(f"{self.context.caller.typename} {room} has {guests}")
        fogfun.send(self.context, "home/house", self.id, len(guests))

    @on_message
    def counted(self, guests: int) -> None:
        self.say(f"guests: {guests}")

    @on("in/{id}/await-tick")
    def await_tick(self) -> None:
        self.awaits_tick = True

    @on_schedule(every=3)
    def often(self, tick: fogfun.Tick) -> None:
        if self.awaits_tick:
            self.awaits_tick = False
            self.say(f"tick of {tick.schedule}: {tick.time == self.record.time}")

    @on_schedule(cron="* * * * *", id="clock")
    def each_minute(self, tick: fogfun.Tick) -> None:
        self.often(tick)

    @on_schedule(at="start", id="boot")
    def started(self) -> None:
        self.say("started")


class Sensor(Reporter, app=app):
    """Has each kind of timer. tests/applications/objects.rs has its counterpart in Rust."""

    watches: int = Field(0, publish="sensor/{id}/watches", home_assistant={})

    @on("in/{id}/watch")
    def watch(self, seconds: int) -> None:
        self.watches += 1
        self.after(seconds).ring("plain")
        self.after(seconds + 3, key="second").ring("keyed")
        self.at(self.now + timedelta(seconds=seconds + 6), key="third").ring("last")
        Sensor.of(f"{self.id}-peer").after(seconds).ring("peer")
        self.say("watching")

    @stored(name="alarm")
    def ring(self, text: str) -> None:
        self.say(text)

    @on("in/{id}/calm")
    def calm(self) -> None:
        self.cancel(self.ring)
        self.cancel(self.ring, key="second")
        self.cancel(Sensor.of(f"{self.id}-peer").ring)
        self.say("calm")

    @on("in/{id}/retire")
    def retire(self) -> None:
        self.say("retired")
        self.forget()


class Guest(Reporter, app=app):
    """Has the timers that FogFun sets for a class: of a field, a window, a question and a removal."""

    is_here: bool = Field(False, expires=90, publish="guest/{id}/here")
    closed = Output("${CLOSED}", method="GET", answer=str, name="closed-desk")

    @on("in/{id}/visit")
    def visit(self, seconds: int) -> None:
        self.is_here = True
        self.stay.add(1)
        self.ask(self.closed, timeout=seconds).then(self.served)
        self.say("visiting")

    @on_window(1, lateness=60)
    def stay(self, window: fogfun.Window) -> None:
        self.say(f"stayed {window.count}")

    def served(self, answer: str | Failed) -> None:
        self.say(f"served: {bool(answer)}")

    @on("in/{id}/leave")
    def leave(self) -> None:
        self.after(1).forget()


class Meter(Function, app=app):
    """Has each kind of window."""

    window = Output("meter/{id}/{kind}", dict)
    say = Output("said/{id}", str)

    @on("in/{id}/reading")
    def reading(self, *, value: float, at: datetime) -> None:
        try:
            self.hours.add(value, time=at)
        except fogfun.Late:
            self.say("late")
            return
        self.sliding.add(value, time=at)
        self.listed.add(value, time=at)
        self.say("read")

    @on_window(HOUR, weighted=True, silence=HOUR)
    def hours(self, window: fogfun.WeightedWindow) -> None:
        self.window({"window": window}, kind="hours")

    @on_window(2 * HOUR, step=HOUR, offset=600, lateness=60, silence=HOUR)
    def sliding(self, window: fogfun.Window) -> None:
        self.window({"window": window}, kind="sliding")

    @on_window(HOUR, reduce=lambda values, value: [*values, value], initial=[], silence=HOUR)
    def listed(self, window: fogfun.ReducedWindow) -> None:
        self.window({"window": window}, kind="listed")


class Stock(Function, app=app):
    sold: int = 0

    def reserve(self, count: int) -> int:
        self.sold += count
        if self.id == "empty":
            raise Reject("sold out")
        if self.id == "broken":
            raise ValueError("broken")
        return self.sold


class Desk(Function, app=app):
    """Ends a request in each way. Each call that commits takes the next number."""

    number: int = 0

    @on_request
    def rent(self, *, ending: str) -> Any:
        if ending.startswith("later "):
            reserve = Stock.of("bikes").reserve
            return self.ask(reserve, 1, timeout=HOUR).then(self.reserved, ending.removeprefix("later "))
        return self.reserved(0, ending)

    def reserved(self, _sold: int | Failed, ending: str) -> Any:
        self.number += 1
        if ending == "failure":
            raise Reject("broken")
        return Refuse(f"not {self.number}", status=409) if ending == "refusal" else self.number


class Order(Reporter, app=app):
    """Has each kind of question."""

    bank = Output("http://${WEB}/bank/{id}", int, answer=str)
    closed = Output("${CLOSED}", method="GET", answer=str)

    @on_request
    def place(self, *, stocks: list[str]) -> list[str]:
        targets = [functools.partial(Stock.of(id).reserve, len(id)) for id in stocks]
        return self.ask_all(targets, timeout=HOUR).then(self.reserved)

    def reserved(self, answers: list[int | Failed]) -> list[str]:
        return [f"rejected: {it.rejected}" if isinstance(it, Failed) else str(it) for it in answers]

    @on("in/{id}/pay")
    def pay(self, timeout: int) -> None:
        self.ask(self.bank, 500, timeout=timeout).then(self.answered, "bank")

    @on("in/{id}/pay-later")
    def pay_later(self, seconds: int) -> None:
        self.after(seconds).pay(5)
        self.say("planned")

    @on("in/{id}/knock")
    def knock(self) -> None:
        self.ask(self.closed, timeout=3).then(self.answered, "closed")

    def answered(self, answer: str | Failed, who: str) -> None:
        self.say(f"{who} {'failed' if isinstance(answer, Failed) else 'answered'}")
