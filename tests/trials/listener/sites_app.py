"""One end of the links in sites.py. With the variable SITE it is that site, and without it the hub."""

import os

from fogfun import App, Field, Function, Output, on

app = App("trial")
SITE = os.environ.get("SITE")
BROKER = "hub" if SITE else None


class End(Function, app=app):
    sent: int = 0
    # The first and last number of each unbroken run that has arrived.
    runs: list[list[int]] = Field([])
    number = Output("up/{id}" if SITE else "down/{id}", int, broker=BROKER, name="out")
    books = Output("books/{id}", dict)

    @on("order/{id}")
    def order(self, last: int) -> None:
        """Sends the numbers up to `last`, so an order may be repeated."""
        while self.sent < last:
            self.sent += 1
            self.number(self.sent)
        self.books({"sent": self.sent, "runs": self.runs})

    @on(f"down/{SITE}" if SITE else "up/{id}", id=SITE, broker=BROKER)
    def receive(self, number: int) -> None:
        if self.runs and self.runs[-1][1] + 1 == number:
            self.runs[-1][1] = number
        else:
            self.runs.append([number, number])
