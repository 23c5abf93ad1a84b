"""A real PostgreSQL on loopback, with its default durability. It needs Debian's `postgresql`, and psycopg."""

from __future__ import annotations

import contextlib
import os
import pathlib
import shutil
import signal
from collections.abc import Iterator
from typing import Any

import psycopg
from processes import Bed, until

# PostgreSQL refuses to run as root.
OWNER = {"user": "nobody"} if os.getuid() == 0 else {}


class Postgres:
    """A new database in the bed's directory, which runs within a `with` block."""

    def __init__(self, bed: Bed) -> None:
        self.bed = bed
        self.port = bed.port()
        self.address = f"postgresql://trial@127.0.0.1:{self.port}/postgres"

    def __enter__(self) -> Postgres:
        data = self.bed.directory / "postgres"
        data.mkdir(0o700)
        if OWNER:
            self.bed.directory.chmod(0o711)
            shutil.chown(data, OWNER["user"])

        options = ["--username=trial", "--auth=trust", "--locale=C", "--encoding=UTF8", "--no-sync"]
        initdb = self.bed.start("postgres", program("initdb"), data, *options, **OWNER)
        assert initdb.wait() == 0, "initdb has failed"
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.crash()

    def start(self) -> None:
        options = ["-D", "postgres", "-h", "127.0.0.1", "-p", self.port, "-k", ""]
        self.process = self.bed.start("postgres", program("postgres"), *options, **OWNER)
        until("PostgreSQL answers", lambda: self.run("SELECT 1"), transient=[psycopg.OperationalError])

    def crash(self) -> None:
        """Ends all of the server's processes at once. Its next start recovers from its log."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def run(self, statements: str) -> list[tuple[Any, ...]]:
        """Returns the rows of a query, or none for other statements."""
        with psycopg.connect(self.address) as connection:
            cursor = connection.execute(statements)
            return cursor.fetchall() if cursor.description else []

    @contextlib.contextmanager
    def locking(self, table: str) -> Iterator[None]:
        """Within this block, each statement that uses the table waits."""
        with contextlib.closing(psycopg.connect(self.address)) as connection:
            connection.execute(f"LOCK TABLE {table}")
            yield

    def has_waiting_statement(self) -> bool:
        return bool(self.run("SELECT pid FROM pg_locks WHERE NOT granted"))


def program(name: str) -> str:
    """Debian keeps the server's programs out of PATH."""
    found = shutil.which(name) or max(pathlib.Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=None)
    assert found, f"PostgreSQL's {name} is not installed"
    return str(found)
