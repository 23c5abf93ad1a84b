"""The program of the sample `tills`. Its lookup fails while the variable `DOWN` is set."""

import os
from typing import Union

from fogfun import App, Delivery, Failed, Function, Output, Reject, on

app = App("shop")


def find_price(article: Delivery[str]) -> int:
    if "DOWN" in os.environ:
        raise OSError("the database is down")
    return 100 * len(article.value)


class Till(Function, app=app):
    total: int = 0

    @on("sale/{id}", message_id="uuid")
    def sale(self, *, cents: int) -> None:
        self.total += cents


class Scale(Function, app=app):
    @on("weight/{id}")
    def weigh(self, grams: int) -> None:
        raise Reject(f"{grams} g are too many")


class Gate(Function, app=app):
    opened: int = 0

    @on("gate/{id}")
    def open(self, times: int) -> None:
        self.opened += times


class Cart(Function, app=app):
    cents: int = 0
    lookup = Output(find_price, str, answer=int)

    @on("cart/{id}")
    def add(self, article: str) -> None:
        self.ask(self.lookup, article, timeout=50 * 365 * 86400).then(self.priced, 3)

    def priced(self, price: Union[int, Failed], count: int) -> None:
        self.cents = -1 if isinstance(price, Failed) else price * count
