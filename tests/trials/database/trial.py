"""Tests that a table in PostgreSQL gets each result once and in order, while nodes and the database fail.

`run` beside it starts it. A lock stops a call before or after its commit, and the fault comes at that moment.
"""

from __future__ import annotations

import argparse
import os
import pathlib
import random
import shutil
import sys
import time
from collections.abc import Callable
from functools import partial

from lookups import try_lookups
from postgres import Postgres
from processes import Bed, claim, crash_leader, freeze_leader, serving, until
from shop import AFTER_COMMIT, BEFORE_COMMIT, TILLS, Shop

OUTAGE_SECONDS = 60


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
    boards = 3 if part.endswith(("-boards", "-lookups")) else 1
    if part.startswith("python"):
        shutil.copy(pathlib.Path(__file__).with_name("app.py"), bed.directory)
        bed.write("module.yaml", "kind: fogfun.python.v1/app\nspec: {file: app.py}\n")
        shop = Shop(bed, database, arguments.fogfun, boards)
        crashes = [shop.crash_python, shop.crash_database]
    else:
        bed.write("module.yaml", "")
        shop = Shop(bed, database, arguments.tills, boards)
        crashes = [shop.crash_database]

    if part.endswith("-lookups"):
        try_lookups(shop, crashes)
    elif boards == 1:
        try_one_board(shop, [shop.crash_node, *crashes])
    else:
        try_boards(shop)


def main() -> None:
    parts = ["python", "rust", "python-boards", "rust-boards", "python-lookups", "rust-lookups"]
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
