"""Writes a row for each reading: as an output, which connects for each call as the guide does."""

import itertools
import os
from contextlib import closing

from database_table import Table
from fogfun import App, Delivery, Function, Output, on

app = App("bench")
calls = itertools.count()


def write(readings: list[Delivery[float]]) -> None:
    call = next(calls)
    with closing(Table(os.environ["DATABASE"])) as table:
        table.commit_rows([(it.key, it.id, it.value, call) for it in readings])


class Sensor(Function, app=app):
    book = Output(write, float, batch=500)

    @on("in/{id}")
    def reading(self, *, celsius: float) -> None:
        self.book(celsius)
