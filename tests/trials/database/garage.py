"""The garage of docs/guide/database.md on a real node. Its code is read from the page."""

from __future__ import annotations

import os
import re
import shlex
import time
from collections.abc import Callable, Sequence

import pages
from processes import Bed, Node, claim, until

PAGE = "database.md"
OUTPUT = "garage/write"
LOOKUP = "Look something up"
# The page lets a server close an idle connection or transaction after 15 s.
IDLE_SECONDS = 17
MODULE = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\nkind: fogfun.mqtt.v1/listener\nspec: {}\n"


def use_zone_other_than_utc() -> None:
    """Shows whether the tables get local time. It lasts, so call it only in a trial's own namespaces."""
    os.environ["TZ"] = "Asia/Tokyo"
    time.tzset()


def code_for_sqlite() -> str:
    return pages.block(PAGE, "A table of events in SQLite", "python", 1)


def code_for_server(heading: str) -> str:
    """Makes the changes that this section of the page asks for."""
    section = (pages.GUIDE / PAGE).read_text(encoding="utf-8").partition(f"\n## {heading}\n")[2]
    refused = re.findall(r"`(refused=\[.*?\])`", section)[0]
    code = re.sub(r"refused=\[.*?\]", refused, code_for_sqlite())
    return insert_before(code, "class Car(", pages.block(PAGE, heading, "py", 1))


def code_with_lookup_at_server(heading: str) -> str:
    # The report is for SQLite, but the lookup's imports continue from its imports.
    code = with_diff(code_for_server(heading), "A monthly report", 1)
    code = with_section(code, LOOKUP)
    return insert_before(code, "class Billing(", pages.block(PAGE, LOOKUP, "py", 1))


def try_new_customers(garage: Garage, run_sql: Callable[[str], object]) -> None:
    """The lookups must find each row that was committed before them."""
    [create] = pages.commands(PAGE, LOOKUP, 1)
    for statement in shlex.split(create.line)[-1].split(";"):
        run_sql(statement)

    garage.leave("AB-123", 1)
    garage.await_bill("AB-123: 1 cents for Ada")
    for name, idle_seconds in [("Bob", 0), ("Cleo", IDLE_SECONDS)]:
        time.sleep(idle_seconds)
        run_sql(f"INSERT INTO customers VALUES ('of-{name}', '{name}')")
        garage.leave(f"of-{name}", 2)
        garage.await_bill(f"of-{name}: 2 cents for {name}")
    assert "find_customer" not in garage.log(), garage.log()
    claim("a lookup finds a row that was added after the first one, also after an idle time")


def with_section(code: str, heading: str) -> str:
    """Applies both `diff` blocks of this section of the page: the one for the imports, and the code."""
    return with_diff(with_diff(code, heading, 1), heading, 2)


def with_diff(code: str, heading: str, number: int) -> str:
    return pages.apply_diff(pages.block(PAGE, heading, "diff", number), code)


def insert_before(code: str, place: str, lines: str) -> str:
    """Inserts the lines at each occurrence of `place`, which begins a line."""
    assert f"\n{place}" in code, f"the page's code has no line that begins with `{place}`"
    return code.replace(f"\n{place}", f"\n{lines}\n{place}")


class Garage(Node):
    """A node whose listener has the standard port. `host` is a command that enters its network namespace."""

    def __init__(self, bed: Bed, program: str, code: str, variables: list[str], host: Sequence[str] = ()):
        self.host = host
        bed.write("app.py", code)
        bed.write("module.yaml", MODULE)
        super().__init__(bed, program, "node", "module.yaml", through=[*host, "env", *variables])

    def publish(self, topic: str, payload: object) -> None:
        until("the node serves", self.is_serving)
        command = [*self.host, "mosquitto_pub", "-q", 1, "-t", topic, "-m", payload]
        self.bed.run(*command).check_returncode()

    def enter(self, car: str) -> None:
        self.publish(f"gate/{car}/in", "north")

    def leave(self, car: str, cents: int) -> None:
        self.publish(f"gate/{car}/out", cents)

    def await_empty_outbox(self) -> None:
        until("the outbox is empty", lambda: self.sessions().get(OUTPUT, {}).get("outbox_entries") == 0)

    def await_dead_letters(self, count: int) -> None:
        until(f"{count} dead letters exist", lambda: self.ask("dlq", "list").count(OUTPUT) == count)

    def await_bill(self, text: str) -> None:
        until(f"the bill says `{text}`", lambda: f"to bill/{text}" in self.ask("why", "garage/billing"))
