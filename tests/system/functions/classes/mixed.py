"""Asks the `Stock` of tests/applications/objects.rs, which asks `Prices`."""

from __future__ import annotations

from fogfun import App, Failed, Function, Output, on

app = App("shop")


class Stock(Function, app=app):
    """Rust serves this function type."""

    def reserve(self, count: int) -> str:
        raise NotImplementedError


class Prices(Function, app=app, id="all"):
    def price(self, article: str, count: int) -> int:
        return 100 * len(article) * count


class Order(Function, app=app):
    report = Output("out/{id}", str)

    @on("order/{id}")
    def place(self, count: int) -> None:
        self.ask(Stock.of("tea").reserve, count, timeout=3600).then(self.reserved)

    def reserved(self, answer: str | Failed) -> None:
        self.report(f"rejected: {answer}" if isinstance(answer, Failed) and answer.rejected else str(answer))
