"""Writes a row for each reading: as an output. Like the guide, it keeps only a connection to SQLite."""

import functools
import itertools
import os
from contextlib import closing

from database_table import Table
from fogfun import App, Delivery, Function, Output, on

app = App("bench")
calls = itertools.count()


@functools.cache
def kept_table(file: str) -> Table:
    return Table(file)


def write(readings: list[Delivery[float]]) -> None:
    call = next(calls)
    rows = [(it.key, it.id, it.value, call) for it in readings]
    address = os.environ["DATABASE"]
    if address.startswith("postgresql:"):
        with closing(Table(address)) as table:
            table.commit_rows(rows)
    else:
        kept_table(address).commit_rows(rows)


class Sensor(Function, app=app):
    book = Output(write, float, batch=500)

    @on("in/{id}")
    def reading(self, *, celsius: float) -> None:
        self.book(celsius)
