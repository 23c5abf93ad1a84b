"""A real PostgreSQL with its default durability, and a pooler. It needs Debian's packages, and psycopg."""

from __future__ import annotations

import contextlib
import os
import pathlib
import shutil
import signal
import textwrap
from collections.abc import Iterator
from typing import Any

import psycopg
from processes import Bed, until

# PostgreSQL refuses to run as root.
OWNER = {"user": "nobody"} if os.getuid() == 0 else {}


class Postgres:
    """A new database in the bed's directory, which runs within a `with` block.

    It trusts the whole subnet of `host`, so another address than loopback must be in a network namespace.
    """

    def __init__(self, bed: Bed, host: str = "127.0.0.1") -> None:
        self.bed = bed
        self.host = host
        self.port = bed.port()
        self.address = f"postgresql://trial@{host}:{self.port}/postgres"

    def __enter__(self) -> Postgres:
        data = self.bed.directory / "postgres"
        data.mkdir(0o700)
        if OWNER:
            self.bed.directory.chmod(0o711)
            shutil.chown(data, OWNER["user"])

        options = ["--username=trial", "--auth=trust", "--locale=C", "--encoding=UTF8", "--no-sync"]
        initdb = self.bed.start("postgres", program("initdb"), data, *options, **OWNER)
        assert initdb.wait() == 0, "initdb has failed"
        (data / "pg_hba.conf").write_text("host all all samenet trust\n")
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.crash()

    def start(self) -> None:
        options = ["-D", "postgres", "-h", self.host, "-p", self.port, "-k", ""]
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


class PgBouncer:
    """A pooler that lends its one connection to a client for a transaction. It ends with the server's bed."""

    def __init__(self, server: Postgres) -> None:
        port = server.bed.port()
        self.address = f"postgresql://trial@{server.host}:{port}/postgres"
        settings = f"""
            [databases]
            postgres = host={server.host} port={server.port} user=trial
            [pgbouncer]
            listen_addr = {server.host}
            listen_port = {port}
            unix_socket_dir =
            auth_type = any
            pool_mode = transaction
            default_pool_size = 1
        """
        server.bed.write("pgbouncer.ini", textwrap.dedent(settings)).chmod(0o644)
        server.bed.start("pgbouncer", "pgbouncer", "pgbouncer.ini", **OWNER)
        until("PgBouncer answers", self.answers, transient=[psycopg.OperationalError])

    def answers(self) -> bool:
        with psycopg.connect(self.address):
            return True


def program(name: str) -> str:
    """Debian keeps the server's programs out of PATH."""
    found = shutil.which(name) or max(pathlib.Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=None)
    assert found, f"PostgreSQL's {name} is not installed"
    return str(found)
