"""Tests that a table in PostgreSQL gets each result once and in order, while nodes and the database fail.

A lock stops a call before or after its commit, and the fault comes at that moment.
"""

from __future__ import annotations

import pathlib
import random
import shutil
import time
from collections.abc import Callable
from functools import partial

import pytest
from lookups import try_lookups
from postgres import Postgres
from processes import Bed, claim, crash_leader, freeze_leader, serving, until
from shop import AFTER_COMMIT, BEFORE_COMMIT, TILLS, Shop

pytestmark = [pytest.mark.database, pytest.mark.needs("postgresql")]
in_both_languages = pytest.mark.parametrize("language", ["python", "rust"])

OUTAGE_SECONDS = 60


@pytest.fixture
def open_shop(request, bed: Bed, language: str):
    """`open_shop(boards)` returns the shop, and the crashes of the processes that serve its nodes."""

    def start(boards: int) -> tuple[Shop, list[Callable[[], None]]]:
        if language == "rust":
            bed.write("module.yaml", "")
            shop = Shop(bed, database, program, boards)
            return shop, [shop.crash_database]

        shutil.copy(pathlib.Path(__file__).with_name("app.py"), bed.directory)
        bed.write("module.yaml", "kind: fogfun.python.v1/app\nspec: {file: app.py}\n")
        shop = Shop(bed, database, program, boards)
        return shop, [shop.crash_python, shop.crash_database]

    program = request.getfixturevalue("tills" if language == "rust" else "fogfun")
    with Postgres(bed) as database:
        yield start


@in_both_languages
def test_the_table_is_exact_through_crashes_and_an_outage(open_shop) -> None:
    shop, crashes = open_shop(1)
    faults = [shop.crash_node, *crashes]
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


@in_both_languages
def test_the_table_is_exact_through_takeovers(open_shop) -> None:
    shop, _ = open_shop(3)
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


@in_both_languages
def test_each_lookup_is_continued_once(open_shop) -> None:
    try_lookups(*open_shop(3))
