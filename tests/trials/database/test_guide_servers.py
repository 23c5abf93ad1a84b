"""Tests the guide's code for PostgreSQL and MariaDB: refused rows, a cut cable, a dead board, and PgBouncer.

The node runs on a board of the rack, and reaches the server through the switch.
"""

from __future__ import annotations

import os
import time

import pages
import pytest
import rack
from garage import (
    PAGE,
    Garage,
    code_for_server,
    code_with_lookup_at_server,
    insert_before,
    try_new_customers,
    use_zone_other_than_utc,
)
from mariadb_server import MariaDb
from postgres import PgBouncer, Postgres
from processes import Bed, claim, until
from runner.namespaces import isolated
from runner.shell import TARGET, prepare

Server = Postgres | MariaDb

# The page's timeouts are 20 s. With Linux's own interval between keep-alives, a call fails after 85 s.
NOTICE_SECONDS_MAX = 60
# These lines stop a call between its INSERT and its commit, or make it fail once after its commit.
BEFORE_COMMIT = """\
        while os.path.exists("hold"):
            open("holding", "w").close()
            __import__("time").sleep(0.1)
        if os.path.exists("repeat"):
            os.remove("repeat")
            db.commit()
            raise ConnectionError("the answer to the commit is lost")"""


def start_garage(bed: Bed, program: str, heading: str, variables: list[str], board: int) -> Garage:
    code = insert_before(code_for_server(heading), "        db.commit()", BEFORE_COMMIT)
    return Garage(bed, program, code, variables, host=["nsenter", f"--net=/run/netns/board{board}"])


def await_one_row(server: Server, car: str) -> None:
    query = f"SELECT count(*) FROM events WHERE car = '{car}'"
    until(f"the table has one row of {car}", lambda: server.run(query)[0][0] == 1)


def try_rows(garage: Garage, server: Server, utc_now: str) -> None:
    repeat = garage.bed.write("repeat", "")
    garage.enter("ab")
    garage.enter("AB")
    garage.leave("ab", -5)
    garage.leave("ab", 2**63)
    garage.leave("AB", 350)
    garage.enter("Küche 🚗")
    garage.await_dead_letters(2)
    until("the other rows arrive", lambda: server.run("SELECT count(*) FROM events")[0][0] >= 4)
    garage.await_empty_outbox()

    assert not repeat.exists()
    rows = server.run("SELECT car, cents FROM events ORDER BY car, number")
    assert rows == [("AB", 0), ("AB", 350), ("Küche 🚗", 0), ("ab", 0)], rows
    inside = server.run("SELECT car FROM cars WHERE kind = 'entered' ORDER BY car")
    assert inside == [("Küche 🚗",), ("ab",)], inside
    query = f"SELECT count(*) FROM events WHERE time BETWEEN {utc_now} - INTERVAL '1' HOUR AND {utc_now}"
    assert server.run(query) == [(len(rows),)], server.run("SELECT time FROM events")
    claim("each event is one row with the right time, despite a repeat, and two bad numbers are dead letters")


def try_cut_cable(garage: Garage, server: Server) -> None:
    """The cut comes while the call waits for an answer, so it has nothing to send that could time out."""
    with server.locking("events"):
        garage.enter("cut")
        until("the call waits for the lock", server.has_waiting_statement)
        # The server's kernel may delay its acknowledgement of the statement.
        time.sleep(1)
        log_before = garage.log()
        rack.drop_at_switch(["input", "output"], rack.ADDRESSES[0])
        cut = time.monotonic()

    def has_failed() -> bool:
        return "OperationalError" in garage.log().removeprefix(log_before)

    until("the call fails", has_failed, seconds=NOTICE_SECONDS_MAX)
    seconds = time.monotonic() - cut
    rack.drop_at_switch([], rack.ADDRESSES[0])
    await_one_row(server, "cut")
    claim(f"a call fails {seconds:.0f} s after its cable is cut, and its row arrives when the cable is back")


def cut_power_before_commit(garage: Garage, board: int, car: str) -> None:
    """The server keeps the open transaction and its lock on the key, since no packet tells it of the cut."""
    hold = garage.bed.write("hold", "")
    holding = garage.bed.directory / "holding"
    holding.unlink(missing_ok=True)
    garage.enter(car)
    until("the call has inserted its row", holding.exists)

    garage.bed.run("ip", "link", "set", f"to-board{board}", "down").check_returncode()
    garage.cut_power()
    hold.unlink()


def try_server(
    bed: Bed, program: str, heading: str, server: Server, variables: list[str], now: str
) -> Garage:
    server.run(pages.block(PAGE, heading, "sql", 1))
    with Bed() as own_bed:
        host = ["nsenter", "--net=/run/netns/board0"]
        try_new_customers(
            Garage(own_bed, program, code_with_lookup_at_server(heading), variables, host), server.run
        )
    server.run("DELETE FROM events")

    garage = start_garage(bed, program, heading, variables, board=0)
    try_rows(garage, server, now)
    try_cut_cable(garage, server)

    cut_power_before_commit(garage, 0, "orphan")
    garage = start_garage(bed, program, heading, variables, board=1)
    await_one_row(server, "orphan")
    claim("the open transaction of a board without power does not hold up its successor")
    return garage


def try_postgresql(bed: Bed, program: str) -> None:
    with Postgres(bed, rack.CLIENTS_ADDRESS) as server:
        try_server(bed, program, "PostgreSQL", server, [f"DATABASE={server.address}"], "now()").kill()

        pooled = [f"DATABASE={PgBouncer(server).address}"]
        garage = start_garage(bed, program, "PostgreSQL", pooled, board=1)
        for number in range(5):
            garage.enter(f"pooled-{number}")
            await_one_row(server, f"pooled-{number}")

        cut_power_before_commit(garage, 1, "pooled-orphan")
        start_garage(bed, program, "PostgreSQL", pooled, board=2)
        await_one_row(server, "pooled-orphan")
        claim("rows arrive through PgBouncer, which pools transactions, also after a board's power cut")


def try_mariadb(bed: Bed, program: str) -> None:
    server = MariaDb(bed, rack.CLIENTS_ADDRESS, name="garage", password="secret")
    variables = [f"DATABASE={server.host}", "DATABASE_PASSWORD=secret"]
    try_server(bed, program, "MariaDB", server, variables, "UTC_TIMESTAMP(3)")


@pytest.fixture(params=["pinned", "newest"])
def drivers(request, bed: Bed) -> None:
    """Gives the node's Python the drivers of requirements.txt, or those that `pip install` brings today."""
    if request.param == "newest":
        prepare("python_with_newest guide-database 'psycopg[binary]' pymysql >/dev/null")
        os.environ["PATH"] = f"{TARGET}/guide-database-newest/bin:{os.environ['PATH']}"


@pytest.mark.guide_database
@pytest.mark.root
@pytest.mark.needs("iproute2", "nftables", "postgresql", "pgbouncer", "mariadb-server")
@pytest.mark.usefixtures("drivers")
@pytest.mark.parametrize("trial", [try_postgresql, try_mariadb])
@isolated
def test_the_guides_code_for_a_server(bed: Bed, fogfun: str, trial) -> None:
    use_zone_other_than_utc()
    rack.build_network()
    trial(bed, fogfun)
