"""A real MariaDB. It needs Debian's `mariadb-server`, PyMySQL, and a network namespace of its own."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pymysql
from processes import Bed, until


class MariaDb:
    """A new server at the standard port, with a database and a user of this name. It ends with the bed."""

    def __init__(self, bed: Bed, host: str, name: str, password: str) -> None:
        self.host = host
        self.login = {"user": name, "password": password, "database": name}

        options = ["--no-defaults", f"--datadir={bed.directory / 'mariadb'}", "--user=root"]
        bed.run("mariadb-install-db", *options, "--skip-test-db").check_returncode()
        grant = f"GRANT ALL ON *.* TO {name} IDENTIFIED BY '{password}'"
        setup = bed.write("setup.sql", f"CREATE DATABASE {name};\n{grant};\n")
        options += [
            f"--bind-address={host}",
            "--skip-name-resolve",
            "--socket=socket",
            f"--init-file={setup}",
        ]
        bed.start("mariadb", "mariadbd", *options)
        until("MariaDB answers", lambda: self.run("SELECT 1"), transient=[pymysql.OperationalError])

    def connect(self) -> pymysql.Connection:
        flags = pymysql.constants.CLIENT.MULTI_STATEMENTS
        return pymysql.connect(host=self.host, autocommit=True, client_flag=flags, **self.login)

    def run(self, statements: str) -> list[tuple[Any, ...]]:
        """Returns the rows of a query, or none for other statements."""
        with self.connect() as connection, connection.cursor() as cursor:
            cursor.execute(statements)
            return list(cursor.fetchall())

    @contextlib.contextmanager
    def locking(self, table: str) -> Iterator[None]:
        """Within this block, each statement that uses the table waits."""
        with self.connect() as connection:
            connection.cursor().execute(f"LOCK TABLES {table} WRITE")
            yield

    def has_waiting_statement(self) -> bool:
        return bool(self.run("SELECT id FROM information_schema.processlist WHERE state LIKE 'Waiting%lock'"))
