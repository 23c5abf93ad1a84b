"""Compares an output to a function with a paho script that commits each row, in SQLite and in PostgreSQL.

Then a node with a small board's memory collects a backlog while PostgreSQL is down, and drains it. It needs
Debian's `postgresql`, and psycopg beside the packages of compare.py. TMPDIR must be on the measured disk.
"""

from __future__ import annotations

import argparse
import json
import os
import select
import shutil
import statistics
import sys
import time
from contextlib import closing
from typing import Any, NamedTuple

from compare import APP, HERE, LISTENER, await_line, start_broker, start_node
from database_table import Table
from load import Load
from postgres import Postgres
from processes import PATIENCE_SECONDS, Bed, attempts, figure_of, until, use_this_python

PEERS = {"script": "a paho script that commits each row", "output": "an output with `batch=500`"}
DATABASES = ["SQLite", "PostgreSQL"]
# The readings that may be without a row at a time. It is several batches, so that one is always ready.
WINDOW = 2_000
POLL_SECONDS = 0.005
WARM_UP_SECONDS = 0.5
PUBACK_BYTES = 4


class Figures(NamedTuple):
    """The syncs and the commits are those for one row."""

    rate: float
    node_syncs: float
    commits: float


class Readings(Load):
    """Its results are rows, so it receives only acknowledgements."""

    acknowledged_bytes = 0

    def fill(self, table: Table, seconds: float) -> float:
        """Keeps the window full for this time, and returns the rows a second.

        It measures from one change of the table to another, since rows arrive in batches.
        """
        rows = rows_before = self.await_new_rows(table, table.last_line())
        begin = time.monotonic()
        while time.monotonic() < begin + seconds:
            rows = self.await_new_rows(table, rows)
        return (rows - rows_before) / (time.monotonic() - begin)

    def await_new_rows(self, table: Table, rows: int) -> int:
        """Fills the window, and returns the number of rows as soon as it exceeds `rows`."""
        self.publish(WINDOW - (self.sent - rows))
        self.take_acknowledgements()
        time.sleep(POLL_SECONDS)
        return rows + until("a row arrives", lambda: table.last_line() - rows, pause=POLL_SECONDS)

    def publish_acknowledged(self, count: int) -> None:
        self.publish(count)
        while self.acknowledged_bytes < self.sent * PUBACK_BYTES:
            self.receive_acknowledgements()

    def take_acknowledgements(self) -> None:
        while select.select([self.socket], [], [], 0)[0]:
            self.receive_acknowledgements()

    def receive_acknowledgements(self) -> None:
        received = self.socket.recv(1 << 18)
        assert received, "the broker has closed the connection"
        self.acknowledged_bytes += len(received)

    def await_rows(self, table: Table) -> None:
        until("each reading has a row", lambda: table.last_line() >= self.sent, pause=POLL_SECONDS)
        assert table.number("count(*)") == self.sent, "the table has other rows than there were readings"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement")
    parser.add_argument("--backlog", type=int, default=100_000, help="its rows; 0 leaves it out")
    arguments = parser.parse_args()
    use_this_python()

    with Bed() as bed, Postgres(bed) as postgres:
        turns = [(database, peer) for database in DATABASES for peer in PEERS]
        rounds = []
        for _ in range(arguments.rounds):
            rounds.append({turn: measure(*turn, postgres, arguments) for turn in turns})
            # No peer always runs in the wake of the same other one.
            turns.reverse()
        if rounds:
            report(rounds)
        if arguments.backlog:
            measure_backlog(postgres, arguments.fogfun, arguments.backlog)


def measure(database: str, peer: str, postgres: Postgres, arguments: argparse.Namespace) -> Figures:
    with Bed() as bed:
        address = postgres.address if database == "PostgreSQL" else str(bed.directory / "readings.db")
        create_table(address)
        port = bed.port()
        if peer == "script":
            start_broker(bed, port)
            bed.start("script", sys.executable, HERE / "database_script.py", port, address)
            await_line(bed, "script", "is serving")
        else:
            start_output(bed, arguments.fogfun, port, address, "generic")

        def syncs() -> int:
            return int(status(bed, arguments.fogfun)["node"]["store"]["syncs"]) if peer == "output" else 0

        with closing(Table(address)) as table:
            load = Readings(port)
            syncs_before = syncs()
            load.fill(table, WARM_UP_SECONDS)
            rate = load.fill(table, arguments.seconds)
            load.await_rows(table)
            commits = table.number("count(DISTINCT call)")
        return Figures(rate, (syncs() - syncs_before) / load.sent, commits / load.sent)


def measure_backlog(postgres: Postgres, fogfun: str, rows: int) -> None:
    create_table(postgres.address)
    postgres.crash()
    with Bed() as bed:
        port = bed.port()
        (node, *_), (python,) = start_output(bed, fogfun, port, postgres.address, "rpi3bplus")
        memory = MemoryPeaks(bed, fogfun, node)
        load = Readings(port)
        while load.sent < rows:
            load.publish_acknowledged(min(WINDOW, rows - load.sent))
            memory.sample()

        postgres.start()
        with closing(Table(postgres.address)) as table:
            # The time begins with the first row, since the output may wait 30 s before its next attempt.
            until("the first row arrives", table.last_line, pause=POLL_SECONDS)
            begin = time.monotonic()
            for _ in attempts("the backlog has drained", PATIENCE_SECONDS):
                if table.last_line() >= rows:
                    break
                memory.sample()
                time.sleep(0.2)
            seconds = time.monotonic() - begin
            load.await_rows(table)

        print(
            f"\nA backlog of {rows:,} rows drains in {seconds:.1f} s. The peaks of memory:"
            f"\n  a worker's share of its account: {memory.account_share:.0%}"
            f"\n  the node's own: {memory.own_megabytes:.0f} MB"
            f"\n  the node's resident, with mapped files: {megabytes(node, 'VmHWM'):.0f} MB"
            f"\n  Python's resident: {megabytes(python, 'VmHWM'):.0f} MB"
        )
        assert memory.account_share <= 1, "a worker has exceeded its memory account"


class MemoryPeaks:
    """The highest samples of a worker's share of its memory account, and of the node's `RssAnon`."""

    def __init__(self, bed: Bed, fogfun: str, node: int) -> None:
        self.bed = bed
        self.fogfun = fogfun
        self.node = node
        self.account_share = 0.0
        self.own_megabytes = 0.0

    def sample(self) -> None:
        for worker in status(self.bed, self.fogfun)["workers"]:
            self.account_share = max(self.account_share, worker["memory_bytes"] / worker["memory_bytes_max"])
        self.own_megabytes = max(self.own_megabytes, megabytes(self.node, "RssAnon"))


def create_table(address: str) -> None:
    with closing(Table(address)) as table:
        table.connection.execute("DROP TABLE IF EXISTS readings")
        table.create()


def start_output(bed: Bed, fogfun: str, port: int, address: str, board: str) -> tuple[list[int], list[int]]:
    """Returns the node with its shim, and the process of Python."""
    shutil.copy(HERE / "database_app.py", bed.directory / "app.py")
    shutil.copy(HERE / "database_table.py", bed.directory)
    return start_node(bed, fogfun, LISTENER % port + APP, board, DATABASE=address)


def status(bed: Bed, fogfun: str) -> Any:
    # The exit code is not 0 while the database is down.
    return json.loads(bed.run(fogfun, "status", "--json", "--data", "data").stdout)


def megabytes(process: int, name: str) -> float:
    return figure_of(process, "status", name) / 1e6


def report(rounds: list[dict[tuple[str, str], Figures]]) -> None:
    print(
        f"| medians of {len(rounds)} rounds | rows/s | against the script, and its range"
        " | syncs a row: the node's + the database's commits |\n|---|---|---|---|"
    )
    for database in DATABASES:
        for peer, name in PEERS.items():
            own = [figures[database, peer] for figures in rounds]
            it = Figures(*map(statistics.median, zip(*own, strict=True)))
            ratios = [figures[database, peer].rate / figures[database, "script"].rate for figures in rounds]
            ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
            syncs = f"{it.node_syncs:.2g} + {it.commits:.2g}"
            cells = [f"{it.rate:,.0f}", ratio if peer == "output" else "", syncs]
            print(f"| {database}, {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
