"""Mistakes that mypy and pyright must find. `.ci/types` fails if one of these comments silences nothing."""

# mypy: warn-unused-ignores
# pyright: reportUnnecessaryTypeIgnoreComment=error

from __future__ import annotations

from functools import partial

from fogfun import App, Failed, Field, Function, Output, on, on_request

app = App("home")


class Door(Function, app=app):
    count: int = 0
    limit: int = Field("3", expires=60)  # type: ignore
    alert = Output("alert/{id}", str)

    @on("door/{id}", qos=3)  # type: ignore
    def moved(self, event: str) -> None:
        self.count = self.cuont + 1  # type: ignore
        self.count = event  # type: ignore
        self.alert(self.count)  # type: ignore
        self.after("10 s").moved(event)  # type: ignore
        self.after(10).move(event)  # type: ignore
        self.after(10).moved()  # type: ignore
        Door.of("back").moved(1)  # type: ignore
        self.cancel("moved")  # type: ignore
        self.after(10, key=17).moved(event)
        self.at(self.now, key=17).moved(event)
        self.cancel(self.moved, key=17)
        self.cancel(self.moved, key=[17])  # type: ignore


class Order(Function, app=app):
    bank = Output("https://bank.example/charges", int, answer=str)
    rate = Output("https://bank.example/rate", method="GET", answer=float)
    notice: Output[str] = Output("notice/{id}", str)

    def reserve(self, count: int) -> bool:
        return count > 0

    async def weigh(self) -> float:
        return 1.5

    @on_request
    def right(self) -> str:
        self.ask(Order.of("a").reserve, 1, timeout=5).then(self.reserved, 990)
        self.ask(Order.of("a").weigh, timeout=5).then(self.weighed)
        self.ask(self.rate, timeout=5).then(self.weighed)
        self.ask(self.rate, page=2, timeout=5).then(self.weighed)
        self.ask(self.bank, 990, token=None, timeout=5).then(self.charged)
        self.ask_all([Order.of(id).reserve for id in "ab"], 1, timeout=5).then(self.all_reserved)
        self.ask_all([partial(Order.of("a").reserve, 2)], timeout=5).then(self.all_reserved)
        return self.ask(self.bank, 990, timeout=5).then(self.charged)

    @on_request
    def wrong(self) -> int:
        self.ask(Order.of("a").reserve, "1", timeout=5)  # type: ignore
        self.ask(Order.of("a").reserve, timeout=5)  # type: ignore
        self.ask(Order.of("a").reserve, 1)  # type: ignore
        self.ask(Order.of("a").reserve, 1, timeout=5).then(self.reserved)  # type: ignore
        self.ask(Order.of("a").reserve, 1, timeout=5).then(self.reserved, "990")  # type: ignore
        self.ask(Order.of("a").reserve, 1, timeout=5).then(self.charged)  # type: ignore
        self.ask(Order.of("a").reserve, 1, timeout=5).then(self.reserve)  # type: ignore
        self.ask(Order.of("a").weigh, timeout=5).then(self.charged)  # type: ignore
        self.ask_all([Order.of("a").reserve], 1, timeout=5).then(self.reserved, 990)  # type: ignore
        self.ask(self.bank, "990", timeout=5)  # type: ignore
        self.ask(self.bank, timeout=5)  # type: ignore
        self.ask(self.rate, timeout=5).then(self.charged)  # type: ignore
        return self.ask(self.bank, 990, timeout=5).then(self.charged)  # type: ignore

    def reserved(self, answer: bool | Failed, cents: int) -> None: ...

    def all_reserved(self, answers: list[bool | Failed]) -> None: ...

    async def weighed(self, answer: float | Failed) -> None: ...

    def charged(self, answer: str | Failed) -> str:
        return answer.reason if isinstance(answer, Failed) else answer
