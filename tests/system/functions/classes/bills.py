"""Asks for the owner of each bill. A test moves that job from `Charger` to `Ledger`."""

from __future__ import annotations

from fogfun import App, Delivery, Failed, Function, Output, on_request

app = App("home")


def find(tag: Delivery[str]) -> str:
    return f"the owner of {tag.value}"


def write(bills: list[Delivery[str]]) -> None:
    with open("bills", "a") as file:
        file.writelines(f"{it.value}\n" for it in bills)


class Billing(Function):
    lookup = Output(find, str, answer=str)
    book = Output(write, str)

    def bill(self, kwh: int) -> None:
        self.ask(self.lookup, self.id, timeout=600).then(self.found, kwh)

    def found(self, owner: str | Failed, kwh: int) -> None:
        self.book(f"{kwh} kWh for {owner}")


class Charger(Billing, app=app):
    @on_request
    def stop(self, kwh: int) -> None:
        self.bill(kwh)


class Ledger(Billing, app=app):
    pass
