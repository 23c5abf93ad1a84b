"""Counts as functions.py does, with each feature of classes that a move must keep."""

from __future__ import annotations

from fogfun import App, Failed, Field, Function, Output, Reject, on, on_kafka, on_request

app = App("counting")


class Count(Function, app=app):
    texts: list[str] = Field([])
    is_lit: bool = Field(False, expires=2, publish="lit/{id}")
    out = Output.egress("counting/out", str)

    @on_kafka("in")
    def count(self, text: str) -> None:
        self.texts.append(text)
        self.out(f"{len(self.texts)} {text}")

    @on("room/{id}_motion")
    async def motion(self, *, occupancy: bool) -> None:
        self.is_lit = occupancy
        Count.of("house").count(self.record.topic)

    @on_request
    def remind(self, *, seconds: int) -> int:
        if seconds < 0:
            raise Reject("that time has passed")
        self.after(seconds, key="kept").count("timer")
        self.after(seconds / 2).count("cancelled")
        self.cancel(self.count)
        return seconds


class Order(Function, app=app):
    bank = Output("${BANK}/{id}", int, answer=str)
    closed = Output("${CLOSED}", method="GET", answer=str)

    @on_request
    def place(self, *, seconds: int) -> str:
        return self.ask_all([Order.of(id).check for id in "ab"], timeout=60).then(self.checked, seconds)

    def check(self) -> str:
        if self.id == "b":
            raise Reject("rejected")
        return "fine"

    def checked(self, answers: list[str | Failed], seconds: int) -> str:
        self.ask(self.closed, timeout=seconds).then(self.ended, "timeout")
        self.ask(self.bank, seconds, timeout=600).then(self.ended, "bank")
        return " ".join(map(str, answers))

    def ended(self, answer: str | Failed, what: str) -> None:
        Count.of("orders").count(f"{what} {'failed' if isinstance(answer, Failed) else 'answered'}")
