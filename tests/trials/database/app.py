"""Tills whose sales reach PostgreSQL as the guide says. tests/applications/tills.rs does the same in Rust."""

import os
import pathlib

import psycopg
from fogfun import App, Delivery, Function, Output, on_request

app = App("shop", port=int(os.environ["PORT"]))

INSERT = """
INSERT INTO sales (key, till, number)
    SELECT * FROM unnest(%s::text[], %s::text[], %s::integer[])
    ON CONFLICT (key) DO NOTHING
"""


def write(sales: list[Delivery[int]]) -> None:
    # The trial kills this process.
    pathlib.Path("writer.pid").write_text(str(os.getpid()))

    rows = [(sale.key, sale.id, sale.value) for sale in sales]
    with psycopg.connect(
        os.environ["DATABASE"],
        connect_timeout=10,
        keepalives_idle=10,
        keepalives_interval=5,
        tcp_user_timeout=20_000,
    ) as db:
        db.execute("SET LOCAL statement_timeout = '15s'")
        db.execute("SET LOCAL idle_in_transaction_session_timeout = '15s'")
        db.execute(INSERT, [list(column) for column in zip(*rows, strict=True)])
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
