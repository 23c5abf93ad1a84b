"""Carts whose items are priced by another object. tests/applications/objects.rs has them in Rust."""

from __future__ import annotations

from fogfun import App, Failed, Function, Output, Window, on, on_forget, on_window

app = App("home", zone="UTC")


class Price(Function, app=app):
    def of_amount(self, amount: int) -> int:
        return amount


class Cart(Function, app=app):
    session: int = 0
    cents: int = 0
    bill = Output("bill/{id}", str)

    @on("carts", id="{/cart}")
    def step(self, *, verb: str, number: int) -> None:
        if verb == "buy":
            self.look_up(number)
        elif verb == "use":
            self.hours.add(number)
        else:
            self.session = number
            self.forget()

    @on_window(3600)
    def hours(self, hour: Window) -> None:
        self.look_up(int(hour.sum))

    def look_up(self, amount: int) -> None:
        self.ask(Price.of("list").of_amount, amount, timeout=3600).then(self.priced)

    def priced(self, cents: int | Failed) -> None:
        assert not isinstance(cents, Failed), cents
        self.cents += cents

    @on_forget
    def finish(self) -> None:
        self.bill(f"{self.session}: {self.cents}")
