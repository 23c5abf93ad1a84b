"""The classes of scenarios.rs. As a program, this file plays the records on standard input in the harness."""

from __future__ import annotations

import json
import sys
from typing import Any

from fogfun import App, Failed, Field, Function, Output, Reject, on, on_message
from fogfun.testing import Harness

app = App("home")


class Room(Function, app=app):
    rounds: int = 0
    brief: int | None = Field(None, expires=1)
    said = Output("said/{id}", str)
    again = Output("loop/{id}/again", str)
    alert = Output("meter/{id}/alert", str)
    sale = Output("till/{id}", str, qos=0)

    @on("resell/{id}")
    def resell(self, sale: str) -> None:
        self.sale(sale)
        self.sale(sale)

    @on("loop/{id}/+")
    def looped(self, text: str) -> None:
        self.rounds += 1
        if self.rounds < 3:
            self.again(text)
        else:
            self.said(f"round {self.rounds}")

    @on("meter/{id}/+")
    def measured(self, watts: float) -> None:
        self.alert("too high")

    @on("order/{id}")
    def ordered(self, text: str) -> None:
        self.after(0.2).say_later("second timer")
        self.after(0.1).say("first timer")
        Room.of(self.id).say("message")

    @on("ask/{id}")
    def asked(self, text: str) -> None:
        self.ask(Room.of("other").decline, timeout=600).then(self.answered)

    def decline(self) -> int:
        raise Reject("no")

    def answered(self, answer: int | Failed) -> None:
        self.said("failed" if isinstance(answer, Failed) else "answered")

    @on("size/{id}")
    def sized(self, text: str) -> None:
        self.said(str(len(text)))

    @on("expire/{id}")
    def remembered(self, number: int) -> None:
        self.brief = number
        self.after(2).recall()

    def recall(self) -> None:
        self.said(str(self.brief))

    @on("skip/{id}")
    def named(self, *, name: str) -> None:
        self.said(name)

    @on("fresh/{id}", retained="ignored")
    @on("any/{id}")
    def say(self, text: str) -> None:
        self.said(text)

    def say_later(self, text: str) -> None:
        self.said(text)


class Till(Function, app=app):
    sales: int = 0
    said = Output("said/{id}", str)

    @on_message
    def sold(self, sale: dict[str, Any]) -> None:
        self.sales += 1
        self.said(f"{sale['uuid']} is sale {self.sales}")


def play(records: list[tuple[str, str]], is_retained: bool) -> tuple[list[str], bool]:
    harness = Harness(app)
    published = []
    try:
        for topic, payload in records:
            published += harness.publish(topic, payload, retained=is_retained).published
        published += harness.advance(60).published
    except ValueError:
        return [], True
    return [text for topic, text in published if topic.startswith("said/")], False


if __name__ == "__main__":
    print(json.dumps([play(*scenario) for scenario in json.load(sys.stdin)]))
