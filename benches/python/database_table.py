"""The table that both peers of database.py fill. An address is PostgreSQL's URL or SQLite's file."""

from __future__ import annotations

import sqlite3
from typing import Any

import psycopg

# `call` numbers the transactions, so that the benchmark can count them.
CREATE = """CREATE TABLE readings (
    line {line} PRIMARY KEY, key text NOT NULL UNIQUE, sensor text, celsius real, call integer
)"""
INSERT = "INSERT INTO readings (key, sensor, celsius, call) VALUES (?, ?, ?, ?) ON CONFLICT (key) DO NOTHING"
INSERT_COLUMNS = """INSERT INTO readings (key, sensor, celsius, call)
    SELECT * FROM unnest(%s::text[], %s::text[], %s::real[], %s::integer[]) ON CONFLICT (key) DO NOTHING"""


class Table:
    """A connection. Both databases sync their write-ahead log at each commit."""

    def __init__(self, address: str) -> None:
        self.is_postgres = address.startswith("postgresql:")
        self.connection: Any
        if self.is_postgres:
            self.connection = psycopg.connect(address, autocommit=True)
            self.insert_statement = INSERT.replace("?", "%s")
        else:
            self.connection = sqlite3.connect(address, isolation_level=None)
            self.connection.execute("PRAGMA synchronous = FULL")
            self.insert_statement = INSERT

    def create(self) -> None:
        if not self.is_postgres:
            self.connection.execute("PRAGMA journal_mode = WAL")
        self.connection.execute(CREATE.format(line="bigserial" if self.is_postgres else "integer"))

    def commit_row(self, row: tuple[str, str, float, int]) -> None:
        self.connection.execute(self.insert_statement, row)

    def commit_rows(self, rows: list[tuple[str, str, float, int]]) -> None:
        self.connection.execute("BEGIN")
        if self.is_postgres:
            self.connection.execute(INSERT_COLUMNS, [list(column) for column in zip(*rows, strict=True)])
        else:
            self.connection.executemany(INSERT, rows)
        self.connection.execute("COMMIT")

    def last_line(self) -> int:
        """Returns the number of rows while no insert has failed. It costs far less than counting them."""
        return self.number("max(line)")

    def number(self, expression: str) -> int:
        [(number,)] = self.connection.execute(f"SELECT {expression} FROM readings").fetchall()
        return int(number or 0)

    def close(self) -> None:
        self.connection.close()
