"""The program of the sample `carried`, which was written with the variable `STALL`."""

from __future__ import annotations

import os
import time
from datetime import timedelta

from fogfun import App, Failed, Function, Window, on_schedule, on_window

app = App("shop", zone="UTC")
FIFTY_YEARS = timedelta(days=50 * 365)


def stall():
    if "STALL" in os.environ:
        time.sleep(600)


class Supplier(Function, app=app, id="north"):
    def price(self, count: int) -> int:
        stall()
        return 2 * count


class Article(Function, app=app):
    def price(self, count: int):
        return self.ask(Supplier.of("north").price, count, timeout=FIFTY_YEARS).then(self.quoted, 1)

    def quoted(self, cents: int | Failed, margin: int):
        return cents if isinstance(cents, Failed) else cents + margin


class Till(Function, app=app):
    lines: list[str] = []  # noqa: RUF012

    def fill_mailbox(self):
        for count in range(300):
            Till.of(self.id).scanned("tea" if count < 150 else "rum", count)

    def scanned(self, name: str, count: int):
        self.ask(Article.of(name).price, count, timeout=FIFTY_YEARS).then(self.priced, name, count)

    def priced(self, cents: int | Failed, name: str, count: int):
        self.lines.append(f"{count} {name} {cents}")


class Charger(Function, app=app):
    user: str = ""
    kwh: float = 0

    def begin(self, user: str):
        self.user = user

    def reading(self, kwh: float):
        self.kwh += kwh
        self.seconds.add(kwh, self.now - timedelta(seconds=2))

    @on_window(1, silence=3)
    def seconds(self, second: Window):
        stall()
        Desk.of("main").note(f"{self.id} {second.sum:g}")


class Desk(Function, app=app, id="main"):
    notes: list[str] = []  # noqa: RUF012

    def charge(self, charger: str, kwh: float):
        Charger.of(charger).reading(kwh)
        Charger.of(charger).after(10).forget()

    def admit(self, charger: str, user: str):
        Charger.of(charger).begin(user)

    def note(self, text: str):
        self.notes.append(text)

    @on_schedule(cron="0 0 1 1 *")
    def new_year(self):
        """A module needs an ingress."""
