"""Recurring billing: a subscription charges every 30 days, and tries a failed payment again."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal

from fogfun import App, Function, Output, on, on_request

PERIOD = timedelta(days=30)
RETRIES = [timedelta(days=1), timedelta(days=3)]

app = App("billing")


@dataclass
class Charge:
    number: int
    amount: Decimal


class Subscription(Function, app=app):
    price: Decimal | None = None
    paid_until: datetime | None = None
    charges: int = 0
    is_charging: bool = False
    failures: int = 0

    processor = Output("payments/{id}/charge", Charge)
    customer = Output("customers/{id}/notice", str)

    @on_request
    def start(self, *, price: Decimal) -> str:
        if self.price is not None:
            return "running already"
        self.price = price
        self.failures = 0
        self.paid_until = max(self.paid_until or self.now, self.now)
        self.at(self.paid_until).charge()
        return "started"

    @on_request
    def stop(self) -> str:
        self.price = None
        self.cancel(self.charge)
        return "stopped"

    def charge(self) -> None:
        if self.price is not None and not self.is_charging:
            self.is_charging = True
            self.charges += 1
            self.processor(Charge(self.charges, self.price))

    @on("payments/{id}/result")
    def result(self, *, number: int, paid: bool) -> None:
        # The processor may repeat an answer.
        if number != self.charges or not self.is_charging:
            return
        self.is_charging = False
        if paid:
            self.failures = 0
            # A late payment does not shift the following ones.
            self.paid_until = (self.paid_until or self.now) + PERIOD
            self.at(self.paid_until).charge()
            self.customer(f"paid until {self.paid_until:%Y-%m-%d}")
        elif self.failures < len(RETRIES):
            self.after(RETRIES[self.failures]).charge()
            self.failures += 1
            self.customer("the payment has failed")
        else:
            self.stop()
            self.customer("the subscription has ended")
