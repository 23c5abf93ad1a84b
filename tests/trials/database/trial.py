"""Tests that a table in PostgreSQL gets each result once and in order, while nodes and the database fail.

`run` beside it starts it. A lock stops a call before or after its commit, and the fault comes at that moment.
"""

from __future__ import annotations

import argparse
import json
import os
import pathlib
import random
import shutil
import signal
import sys
import time
import urllib.error
import urllib.parse
from collections.abc import Callable
from functools import partial

from postgres import Postgres
from processes import Bed, Node, claim, cluster_options, crash_leader, freeze_leader, serving, until
from web_servers import fetch

TILLS = ["plain", "o'clock", 'the "kiosk"', "Küche", "up\\stairs"]
OUTPUT = "shop/books"
OUTAGE_SECONDS = 60
# The trigger notes each row of a committed transaction, also one that the unique key then drops.
SCHEMA = """
CREATE TABLE sales (
    line bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    key text NOT NULL UNIQUE,
    till text NOT NULL,
    number integer NOT NULL CHECK (number > 0)
);
CREATE TABLE gate ();
CREATE TABLE deliveries (key text, till text, number integer);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO deliveries VALUES (NEW.key, NEW.till, NEW.number); RETURN NEW; END
$$;
CREATE TRIGGER note BEFORE INSERT ON sales FOR EACH ROW EXECUTE FUNCTION note();
"""
# A call waits for the first of these tables before its commit, and for the second after it.
BEFORE_COMMIT = "sales"
AFTER_COMMIT = "gate"


class Shop:
    """One board or three, whose tills number their sales 1, 2, 3 and so on."""

    def __init__(self, bed: Bed, database: Postgres, program: str, boards: int) -> None:
        self.bed = bed
        self.database = database
        self.requests = 0
        self.sales_per_till = 0
        self.refunds = 0
        database.run(SCHEMA)

        through = ["env", f"DATABASE={database.address}"]
        self.nodes = [
            Node(bed, program, f"node{number}", "module.yaml", *options, through=through, ports=["PORT"])
            for number, options in enumerate(cluster_options(bed, program, boards))
        ]

    def sell(self, sales: int) -> None:
        self.sales_per_till += sales
        self.post([(till, "sell", {"sales": sales}) for till in TILLS])

    def sell_with_refund(self) -> None:
        """The table refuses a refund. The lock makes it wait with sales, so that it shares their batch."""
        with self.database.locking(BEFORE_COMMIT):
            self.sell(15)
            self.refunds += 1
            self.post([(TILLS[0], "refund", {"cents": 5})])
            self.sell(15)

    def post(self, requests: list[tuple[str, str, dict[str, int]]]) -> None:
        node = serving(self.nodes)
        for till, method, body in requests:
            self.requests += 1
            while not self.is_accepted(node, f"/shop/till/{urllib.parse.quote(till)}/{method}", body):
                node = serving(self.nodes)

    def is_accepted(self, node: Node, path: str, body: dict[str, int]) -> bool:
        headers = {"content-type": "application/json", "idempotency-key": str(self.requests)}
        try:
            fetch(node.ports["PORT"], path, json.dumps(body).encode(), headers)
        except (ConnectionError, urllib.error.URLError) as error:
            if getattr(error, "code", 503) != 503:
                raise
            return False
        return True

    def interrupt_call(self, table: str, fault: Callable[[], None]) -> None:
        """Causes the fault while a call waits for the table."""
        with self.database.locking(table):
            self.sell(40)
            until("a call waits for the lock", self.database.has_waiting_statement)
            fault()

    def crash_node(self) -> None:
        serving(self.nodes).crash()

    def crash_python(self) -> None:
        os.kill(int((self.bed.directory / "writer.pid").read_text()), signal.SIGKILL)

    def crash_database(self) -> None:
        self.database.crash()
        self.database.start()

    def waiting_results(self) -> int | None:
        return serving(self.nodes).sessions().get(OUTPUT, {}).get("outbox_entries")

    def check_books(self) -> int:
        """Returns the number of rows."""
        last_rows = f"SELECT DISTINCT till FROM sales WHERE number = {self.sales_per_till}"
        until("each till's last sale has arrived", lambda: len(self.database.run(last_rows)) == len(TILLS))
        until("the outbox is empty", lambda: self.waiting_results() == 0, pause=0.3)

        rows = self.database.run("SELECT till, number FROM sales ORDER BY line")
        for till in TILLS:
            found = [number for owner, number in rows if owner == till]
            wrong = next((at for at, number in enumerate(found) if number != at + 1), None)
            assert wrong is None, f"{till}: the rows from number {wrong + 1} on are {found[wrong:][:10]}"
        assert len(rows) == self.sales_per_till * len(TILLS), f"{len(rows)} rows"

        letters = serving(self.nodes).ask("dlq", "list")
        assert letters.count(OUTPUT) == self.refunds, letters
        return len(rows)

    def check_repeats(self, calls_min: int) -> None:
        """At least `calls_min` calls were interrupted after their commit."""
        changed = self.database.run("SELECT * FROM deliveries EXCEPT SELECT key, till, number FROM sales")
        assert not changed, f"these repeats differ from the row with their key: {changed[:10]}"
        [(repeats,)] = self.database.run("SELECT count(*) - count(DISTINCT key) FROM deliveries")
        assert repeats >= calls_min, f"only {repeats} deliveries were repeated"
        claim(f"each of {repeats} repeated deliveries has the key, the id and the value of its row")


def try_one_board(shop: Shop, faults: list[Callable[[], None]]) -> None:
    for fault in faults:
        shop.interrupt_call(BEFORE_COMMIT, fault)
        shop.check_books()
        shop.interrupt_call(AFTER_COMMIT, fault)
        shop.check_books()
    names = ", ".join(fault.__name__.removeprefix("crash_") for fault in faults)
    claim(f"the table is exact after each of these has died before and after a call's commit: {names}")

    kills = 10
    for _ in range(kills):
        shop.sell(100)
        time.sleep(random.uniform(0, 0.2))
        shop.nodes[0].crash()
    shop.sell_with_refund()
    shop.check_books()
    claim(f"it is exact after {kills} kills at busy moments, and a refused row is the only dead letter")

    try_outage(shop)
    claim(f"the table has {shop.check_books()} rows, each once and in order, after the outage")
    shop.check_repeats(len(faults))


def try_outage(shop: Shop) -> None:
    sales_before = shop.sales_per_till
    shop.database.crash()
    end = time.monotonic() + OUTAGE_SECONDS
    shop.sell(100)
    shop.crash_node()
    while time.monotonic() < end:
        shop.sell(20)
        time.sleep(2)

    waiting = (shop.sales_per_till - sales_before) * len(TILLS)
    until("all sales wait in the outbox", lambda: shop.waiting_results() == waiting, pause=0.5)
    until("`status` quotes the error", lambda: "refused" in serving(shop.nodes).ask("status"), pause=0.5)
    claim(f"{waiting} results wait through {OUTAGE_SECONDS} s without the database, and `status` says why")
    shop.database.start()


def try_boards(shop: Shop) -> None:
    takeovers = 0
    for table in [AFTER_COMMIT, BEFORE_COMMIT, AFTER_COMMIT]:
        for fault in [crash_leader, freeze_leader]:
            shop.sell(40)
            shop.interrupt_call(table, partial(fault, shop.nodes))
            shop.check_books()
            takeovers += 1
    shop.sell_with_refund()
    rows = shop.check_books()
    claim(f"the table has {rows} rows, each once and in order, after {takeovers} takeovers")
    shop.check_repeats(4)


def try_part(part: str, bed: Bed, database: Postgres, arguments: argparse.Namespace) -> None:
    boards = 3 if part.endswith("-boards") else 1
    if part.startswith("python"):
        shutil.copy(pathlib.Path(__file__).with_name("app.py"), bed.directory)
        bed.write("module.yaml", "kind: fogfun.python.v1/app\nspec: {file: app.py}\n")
        shop = Shop(bed, database, arguments.fogfun, boards)
        faults = [shop.crash_node, shop.crash_python, shop.crash_database]
    else:
        bed.write("module.yaml", "")
        shop = Shop(bed, database, arguments.tills, boards)
        faults = [shop.crash_node, shop.crash_database]

    if boards == 1:
        try_one_board(shop, faults)
    else:
        try_boards(shop)


def main() -> None:
    parts = ["python", "rust", "python-boards", "rust-boards"]
    parser = argparse.ArgumentParser(prog="tests/trials/database/run")
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("tills", type=os.path.abspath, help="the example `tills`")
    parser.add_argument("parts", nargs="*", default=parts, help=f"some of {', '.join(parts)}")
    arguments = parser.parse_args()
    if not set(arguments.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")

    os.environ["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    for part in arguments.parts:
        print(part, flush=True)
        with Bed() as bed, Postgres(bed) as database:
            try_part(part, bed, database, arguments)


if __name__ == "__main__":
    main()
