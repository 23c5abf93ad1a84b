"""Tests the guide's code for SQLite: power cuts, times, refused rows, stops, files, reports and lookups."""

from __future__ import annotations

import re
import sqlite3
import time
from contextlib import closing

import pytest
from card import Card
from garage import (
    OUTPUT,
    Garage,
    code_for_sqlite,
    insert_before,
    try_new_customers,
    use_zone_other_than_utc,
    with_section,
)
from processes import Bed, claim, until
from runner.namespaces import isolated

FILE = "card/garage.db"
POWER_CUTS = 3
REPORTED_CARS = 30
REJECT_WHILE_BROKEN = """\
        if os.path.exists("broken"):
            raise __import__("fogfun").Reject("broken")"""


def sql(bed: Bed, statement: str, file: str = FILE) -> list[str]:
    result = bed.run("sqlite3", "-cmd", ".timeout 60000", file, statement)
    assert result.returncode == 0, result.stderr
    return list(result.stdout.splitlines())


def cars(bed: Bed, file: str = FILE) -> list[str]:
    return sql(bed, "SELECT car FROM events ORDER BY number", file)


def book(garage: Garage, car: str) -> None:
    """Returns when the node has dropped the event. It does not open the database, which would change it."""
    garage.enter(car)
    until("the car has entered", lambda: "entered" in garage.ask("state", "get", "garage/car", car))
    garage.await_empty_outbox()


def try_power_cuts(garage: Garage, card: Card) -> None:
    """Only the database is on the card, so the node never repeats a row that the cut has lost."""
    booked = []
    for cut in range(POWER_CUTS):
        for number in range(cut + 1):
            booked.append(f"cut-{cut}-{number}")
            book(garage, booked[-1])

        card.cut_power(garage.cut_power)
        garage.start()
        assert cars(garage.bed) == booked, f"the table has {cars(garage.bed)} of {booked}"
    claim(f"the table has each row after {POWER_CUTS} power cuts")


def try_times(garage: Garage, _: Card) -> None:
    bed = garage.bed
    book(garage, "early")
    broken = bed.write("broken", "")
    garage.enter("retried")
    garage.leave("retried", 5)
    until("both records have failed", lambda: garage.ask("dlq", "list").count("gate/retried/") == 2)

    # `datetime` gives whole seconds.
    time.sleep(1)
    [limit] = sql(bed, "SELECT datetime('now')")
    time.sleep(1)
    broken.unlink()
    garage.ask("dlq", "retry", "garage/car/retried")
    book(garage, "late")
    until("the table has all rows", lambda: len(cars(bed)) == 4)

    is_recent = f"time > '{limit}' AND time < datetime('now', '+1 second')"
    recent = sql(bed, f"SELECT car FROM events WHERE {is_recent}")
    assert recent == ["late"], f"the events since {limit} are {recent}: {sql(bed, 'SELECT * FROM events')}"
    claim("times compare with those of SQLite's functions, and a retried record keeps its time")

    times = sql(bed, "SELECT time FROM events")
    assert all(re.fullmatch(r"[\d-]{10} [\d:]{8}\.\d{3}", it) for it in times), f"the times are {times}"
    claim("each time has milliseconds")


def try_huge_number(garage: Garage, _: Card) -> None:
    garage.leave("huge", 2**63)
    garage.enter("next")
    garage.await_dead_letters(1)
    until("the next row arrives", lambda: cars(garage.bed) == ["next"])
    claim("a number beyond 64 bits becomes one dead letter, and the next row arrives")


def try_other_files(garage: Garage, _: Card) -> None:
    bed = garage.bed
    book(garage, "saved")
    sql(bed, ".backup card/copy.db")

    for command, kept in [
        (f"sqlite3 {FILE} '.restore card/copy.db'", ["saved"]),
        (f"cp card/copy.db card/new.db && mv card/new.db {FILE}", ["saved"]),
        (f"rm {FILE}", []),
        (f"rm {FILE}*", []),
        (f"mv {FILE} card/archive.db", []),
    ]:
        book(garage, f"before-{time.monotonic_ns()}")
        rows_before = cars(bed)
        bed.run("sh", "-c", command).check_returncode()
        car = f"after-{time.monotonic_ns()}"
        book(garage, car)
        assert cars(bed) == [*kept, car], f"after `{command}`, the table has {cars(bed)}"
        assert sql(bed, "PRAGMA integrity_check") == ["ok"]

    assert cars(bed, "card/archive.db") == rows_before
    claim("the next row reaches a file that was restored, replaced or deleted; a moved file keeps its rows")


def try_clean_stops(garage: Garage, _: Card) -> None:
    bed = garage.bed

    def stop_and_run(command: str) -> None:
        garage.process.terminate()
        assert garage.process.wait() == 0
        files = [file.name for file in bed.directory.glob(f"{FILE}*")]
        assert files == ["garage.db"], f"a clean stop has left {files}"
        bed.run("sh", "-c", command).check_returncode()
        garage.start()

    book(garage, "archived")
    stop_and_run(f"mv {FILE} card/archive.db")
    assert cars(bed, "card/archive.db") == ["archived"]

    book(garage, "replaced")
    garage.leave("refused", -5)
    garage.await_dead_letters(1)
    stop_and_run(f"cp card/archive.db {FILE}")
    book(garage, "next")
    assert cars(bed) == ["archived", "next"], f"the table has {cars(bed)}"
    claim("after a clean stop, the file alone has all rows, and can be moved or replaced")


def try_report(garage: Garage, _: Card) -> None:
    def end_month() -> None:
        until("the node serves", garage.is_serving)
        garage.ask("call", "garage/office", "main", "month_end", "--yes")

    def reports() -> list[tuple[str, str]]:
        return re.findall(r"The report: (\d+) cars have paid (\d+) cents", garage.log())

    def await_waiting(count: int) -> None:
        until(
            f"{count} events wait", lambda: garage.sessions().get(OUTPUT, {}).get("outbox_entries") == count
        )

    book(garage, "first")
    with closing(sqlite3.connect(garage.bed.directory / FILE)) as locking:
        locking.execute("BEGIN EXCLUSIVE")
        for number in range(REPORTED_CARS):
            garage.leave(f"car-{number}", 100)
        await_waiting(REPORTED_CARS)
        end_month()
        garage.leave("late", 7)
        await_waiting(REPORTED_CARS + 2)
        garage.crash()

    end_month()
    until("both months are reported", lambda: len(reports()) >= 2)
    expected = [(str(REPORTED_CARS), str(100 * REPORTED_CARS)), ("1", "7")]
    assert reports() == expected, f"the reports are {reports()}"
    claim("each report counts exactly the rows of its month, behind a locked database and through a kill")


def try_lookups(garage: Garage, _: Card) -> None:
    """Until the table of customers exists, each call fails."""

    def bills() -> list[str]:
        return re.findall(r"to bill/.*", garage.ask("why", "garage/billing"))

    for car, cents in [("known", 1), ("other", 2), ("known", 3)]:
        garage.leave(car, cents)
    garage.crash()
    until("`status` quotes the error", lambda: "no such table" in garage.ask("status"), pause=0.5)

    sql(garage.bed, "CREATE TABLE customers AS SELECT 'known' AS car, 'Ada' AS name")
    until("all bills are written", lambda: len(bills()) >= 3)
    expected = ["known: 1 cents for Ada", "known: 3 cents for Ada", "other: 2 cents for a guest"]
    assert sorted(bills()) == [f"to bill/{it}" for it in expected], f"the bills are {bills()}"
    claim("each lookup gives one bill, after failed calls and a kill")


def try_later_rows(garage: Garage, _: Card) -> None:
    try_new_customers(garage, lambda statement: sql(garage.bed, statement))


@pytest.mark.guide_database
@pytest.mark.gate
@pytest.mark.root
@pytest.mark.needs("sqlite3", "iproute2", "e2fsprogs")
@pytest.mark.parametrize(
    "trial",
    [
        try_power_cuts,
        try_times,
        try_huge_number,
        try_other_files,
        try_clean_stops,
        try_report,
        try_lookups,
        try_later_rows,
    ],
)
@isolated
def test_the_guides_code_for_sqlite(bed: Bed, fogfun: str, trial) -> None:
    use_zone_other_than_utc()

    code = insert_before(code_for_sqlite(), "        self.book(", REJECT_WHILE_BROKEN)
    code = with_section(code, "A monthly report")
    if trial in (try_lookups, try_later_rows):
        code = with_section(code, "Look something up")
    with Card(bed, "card") as card:
        trial(Garage(bed, fogfun, code, [f"DATABASE={FILE}"]), card)
