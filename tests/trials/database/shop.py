"""The tills of `app.py` or of the example `tills` on real nodes, with their table in PostgreSQL."""

from __future__ import annotations

import json
import os
import signal
import urllib.error
import urllib.parse
from collections.abc import Callable

from postgres import Postgres
from processes import Bed, Node, claim, cluster_options, serving, until
from web_servers import fetch

TILLS = ["plain", "o'clock", 'the "kiosk"', "Küche", "up\\stairs"]
OUTPUT = "shop/books"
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
