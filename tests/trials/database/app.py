"""Tills whose sales reach PostgreSQL as the guide says. tests/applications/tills.rs does the same in Rust."""

import os
import pathlib

import psycopg
from fogfun import App, Delivery, Function, Output, on_request

app = App("shop", port=int(os.environ["PORT"]))

INSERT = "INSERT INTO sales (key, till, number) VALUES (%s, %s, %s) ON CONFLICT (key) DO NOTHING"


def write(sales: list[Delivery[int]]) -> None:
    # The trial kills this process.
    pathlib.Path("writer.pid").write_text(str(os.getpid()))

    with psycopg.connect(
        os.environ["DATABASE"],
        connect_timeout=10,
        keepalives_idle=10,
        tcp_user_timeout=20_000,
        options="-c statement_timeout=15s",
    ) as db:
        db.cursor().executemany(INSERT, [(sale.key, sale.id, sale.value) for sale in sales])
        db.commit()
        # The trial locks this table to stop a call after its commit.
        db.execute("SELECT FROM gate")


class Till(Function, app=app):
    count: int = 0
    books = Output(write, int, name="books", batch=50, refused=[psycopg.DataError, psycopg.IntegrityError])

    @on_request
    def sell(self, *, sales: int) -> None:
        for _ in range(sales):
            self.count += 1
            self.books(self.count)

    @on_request
    def refund(self, *, cents: int) -> None:
        self.books(-cents)
