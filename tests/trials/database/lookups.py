"""Tests that each lookup in PostgreSQL is continued once, while three boards and the database fail.

A call notes its key in the table `lookups`, and then reads `customers`. A lock on that table stops the call,
and the fault comes at that moment.
"""

from __future__ import annotations

import json
import time
import urllib.error
import urllib.parse
from collections.abc import Callable
from functools import partial

from processes import claim, crash_leader, freeze_leader, serving, until
from shop import TILLS, Shop
from web_servers import fetch

CARDS_PER_SCAN = 8
OUTAGE_SECONDS = 20
# Every seventh card is unknown, and the function rejects every fifth of the others.
SCHEMA = """
CREATE TABLE lookups (key text NOT NULL, till text NOT NULL, card integer NOT NULL);
CREATE TABLE customers AS
    SELECT card, 'customer ' || card AS name, card % 5 = 0 AS is_blocked
    FROM generate_series(1, 1000) AS card WHERE card % 7 <> 0;
"""


class Lookups:
    """Each till scans the cards 1, 2, 3 and so on, and notes what each continuation gets."""

    def __init__(self, shop: Shop) -> None:
        self.shop = shop
        self.database = shop.database
        self.cards_per_till = 0
        self.database.run(SCHEMA)

    def scan(self) -> None:
        self.cards_per_till += CARDS_PER_SCAN
        self.shop.post([(till, "scan", {"cards": CARDS_PER_SCAN}) for till in TILLS])

    def interrupt_call(self, fault: Callable[[], None]) -> None:
        with self.database.locking("customers"):
            self.scan()
            until("a call waits for the lock", self.database.has_waiting_statement)
            fault()

    def answers_of(self, till: str) -> list[str]:
        port = serving(self.shop.nodes).ports["PORT"]
        headers = {"content-type": "application/json", "prefer": "wait=30"}
        reply = fetch(port, f"/shop/till/{urllib.parse.quote(till)}/show_answers", b"{}", headers)
        return list(json.loads(reply or "[]"))

    def complete_answers_of(self, till: str) -> list[str]:
        answers = self.answers_of(till)
        return answers if len(answers) >= self.cards_per_till else []

    def check_answers(self) -> None:
        for till in TILLS:
            complete = partial(self.complete_answers_of, till)
            transient = [ConnectionError, urllib.error.URLError]
            answers = until(f"{till} has its answers", complete, pause=0.3, transient=transient)
            expected = [expected_answer(till, card) for card in range(1, self.cards_per_till + 1)]
            assert answers == expected, f"{till} has got {answers}"

        letters = json.loads(serving(self.shop.nodes).ask("dlq", "list", "--json"))["letters"]
        assert not letters, letters

    def check_keys(self, repeats_min: int) -> None:
        [(calls, keys, pairs)] = self.database.run(
            "SELECT count(*), count(DISTINCT key), count(DISTINCT (key, till, card)) FROM lookups"
        )
        questions = self.cards_per_till * len(TILLS)
        assert keys == pairs == questions, f"{questions} questions have {keys} keys, in {pairs} combinations"
        assert calls - questions >= repeats_min, f"only {calls - questions} calls were repeated"
        claim(f"each of {calls - questions} repeated calls has the key of its question")


def expected_answer(till: str, card: int) -> str:
    if card % 7 == 0:
        return f"{card}: unknown"
    if card % 5 == 0:
        return f"{card}: the card is blocked"
    return f"{card}: customer {card} at {till}"


def try_lookups(shop: Shop, crashes: list[Callable[[], None]]) -> None:
    """`crashes` end the processes that a call needs besides its node."""
    lookups = Lookups(shop)
    takeovers = [partial(crash_leader, shop.nodes), partial(freeze_leader, shop.nodes)]
    faults = [*takeovers, *crashes, *takeovers]
    for fault in faults:
        lookups.interrupt_call(fault)
        lookups.check_answers()
    claim(f"each lookup is continued once and in order, with its own answer, through {len(faults)} faults")

    try_outage(lookups)
    lookups.check_answers()
    claim(f"all {lookups.cards_per_till * len(TILLS)} lookups have their answers, and none is a dead letter")
    lookups.check_keys(repeats_min=len(faults))


def try_outage(lookups: Lookups) -> None:
    nodes = lookups.shop.nodes
    lookups.database.crash()
    end = time.monotonic() + OUTAGE_SECONDS
    lookups.scan()
    crash_leader(nodes)
    lookups.scan()

    until("`status` quotes the error", lambda: "refused" in serving(nodes).ask("status"), pause=0.5)
    time.sleep(max(0, end - time.monotonic()))
    claim(f"lookups wait through a takeover and {OUTAGE_SECONDS} s without the database; `status` says why")
    lookups.database.start()
