"""Writes each sale to SQLite. The files `down` and `hang` stand for an outage and for a hung driver."""

import os
import sqlite3
import time
from contextlib import closing

from fogfun import App, Delivery, Function, Output, on_request

app = App("home", processes=2)

TABLE = "CREATE TABLE IF NOT EXISTS sales (key TEXT UNIQUE, till TEXT, cents INTEGER CHECK (cents >= 0))"


def write(sales: list[Delivery[int]]) -> None:
    if os.path.exists("down"):
        raise ConnectionError("the database is down")
    with closing(sqlite3.connect("books.db")) as db:
        db.execute(TABLE)
        rows = [(sale.key, sale.id, sale.value) for sale in sales]
        db.executemany("INSERT INTO sales VALUES (?, ?, ?) ON CONFLICT (key) DO NOTHING", rows)
        db.commit()
        stored = db.execute("SELECT till, cents FROM sales ORDER BY rowid").fetchall()

    # The test reads this copy of the table.
    with open("table", "w") as file:
        file.write(" ".join(f"{till}:{cents}" for till, cents in stored))
    while os.path.exists("hang"):
        time.sleep(0.05)


def note(sales: list[Delivery[int]]) -> None:
    with open("last", "w") as file:
        file.write(str(sales[-1].value))


class Till(Function, app=app):
    book = Output(write, int, batch=50, refused=[sqlite3.IntegrityError], timeout=1)
    last = Output(note, int)

    @on_request
    def sell(self, sales: str) -> str:
        for cents in map(int, sales.split()):
            self.book(cents)
            self.last(cents)
        return "sold"
