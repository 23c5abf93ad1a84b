"""A pump whose methods an operator calls. tests/applications/objects.rs has the same in Rust."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from datetime import datetime

from fogfun import App, Failed, Field, Function, Output, Reject, on, on_message, on_request

app = App("plant", zone="Europe/Berlin", port=int(os.environ["PORT"]))


@dataclass
class Step:
    litres: int


class Pump(Function, app=app):
    litres: int = Field(0, publish="out/{id}/litres")
    inputs: int = 0
    is_primed: bool = Field(False, expires=3600, publish="out/{id}/primed")
    depot = Output("${DEPOT}", str, answer=str)

    @on("in/{id}")
    def reading(self) -> None:
        self.inputs += 1

    @on("dose/{id}")
    def dose(self) -> None:
        if self.litres == 0:
            raise OSError("the pump is dry")
        self.litres -= 1

    @on_request
    def ping(self) -> None:
        self.inputs += 1

    @on_message
    def other(self) -> None:
        self.inputs += 1

    def refill(self, litres: int, note: str | None = None) -> str:
        self.litres += litres
        if self.litres > 100:
            raise Reject("it would overflow")
        return f"{self.litres}{note or ''}"

    def level(self) -> int:
        return self.litres

    async def plan(self, steps: list[Step], start: datetime, is_urgent: bool) -> tuple[int, int, bool]:
        return sum(step.litres for step in steps), int(start.timestamp()), is_urgent

    def share(self, parts: int) -> None:
        self.litres += 1
        self.litres //= parts

    def burst(self) -> None:
        self.litres += 1
        raise OSError("the pipe has burst")

    def lend(self, other: str, litres: int) -> str:
        self.litres += 1
        return self.ask(Pump.of(other).refill, litres, timeout=3600).then(self.answered)

    def order(self) -> str:
        self.litres += 1
        return self.ask(self.depot, "water", timeout=3600).then(self.answered)

    def answered(self, answer: str | Failed) -> str:
        if isinstance(answer, Failed):
            raise Reject(answer.reason)
        self.litres += 10
        return answer

    def refill_when(self, file: str) -> None:
        while not os.path.exists(file):
            time.sleep(0.02)
        self._add(1)

    def _add(self, litres: int) -> None:
        self.litres += litres
