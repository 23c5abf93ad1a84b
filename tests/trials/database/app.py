"""Tills that write sales to PostgreSQL and look up customers. tests/applications/tills.rs does so in Rust."""

import os
import pathlib
from dataclasses import dataclass

import psycopg
from fogfun import App, Delivery, Failed, Function, Output, Reject, on_request

app = App("shop", port=int(os.environ["PORT"]))

INSERT = """
INSERT INTO sales (key, till, number)
    SELECT * FROM unnest(%s::text[], %s::text[], %s::integer[])
    ON CONFLICT (key) DO NOTHING
"""


@dataclass
class Customer:
    name: str
    till: str


def connect() -> psycopg.Connection:
    # The trial kills this process.
    pathlib.Path("writer.pid").write_text(str(os.getpid()))

    return psycopg.connect(
        os.environ["DATABASE"],
        connect_timeout=10,
        keepalives_idle=10,
        keepalives_interval=5,
        tcp_user_timeout=20_000,
    )


def write(sales: list[Delivery[int]]) -> None:
    rows = [(sale.key, sale.id, sale.value) for sale in sales]
    with connect() as db:
        db.execute("SET LOCAL statement_timeout = '15s'")
        db.execute("SET LOCAL idle_in_transaction_session_timeout = '15s'")
        db.execute(INSERT, [list(column) for column in zip(*rows, strict=True)])
        db.commit()
        # The trial locks this table to stop a call after its commit.
        db.execute("SELECT FROM gate")


def find_customer(card: Delivery[int]) -> Customer | None:
    with connect() as db:
        db.execute("INSERT INTO lookups VALUES (%s, %s, %s)", [card.key, card.id, card.value])
        db.commit()
        row = db.execute("SELECT name, is_blocked FROM customers WHERE card = %s", [card.value]).fetchone()

    if row is None:
        return None
    name, is_blocked = row
    if is_blocked:
        raise Reject("the card is blocked")
    return Customer(name, card.id)


class Till(Function, app=app):
    count: int = 0
    last_card: int = 0
    answers: list[str] = []  # noqa: RUF012
    lookup = Output(find_customer, int, answer=Customer | None)
    books = Output(write, int, name="books", batch=50, refused=[psycopg.DataError, psycopg.IntegrityError])

    @on_request
    def sell(self, *, sales: int) -> None:
        for _ in range(sales):
            self.count += 1
            self.books(self.count)

    @on_request
    def refund(self, *, cents: int) -> None:
        self.books(-cents)

    @on_request
    def scan(self, *, cards: int) -> None:
        for _ in range(cards):
            self.last_card += 1
            self.ask(self.lookup, self.last_card, timeout=3600).then(self.found, self.last_card)

    def found(self, customer: Customer | Failed | None, card: int) -> None:
        if isinstance(customer, Failed):
            answer = customer.reason
        else:
            answer = f"{customer.name} at {customer.till}" if customer else "unknown"
        self.answers.append(f"{card}: {answer}")

    @on_request
    def show_answers(self) -> list[str]:
        return self.answers
