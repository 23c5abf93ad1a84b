"""Exports objects in Python and in Rust, lets LibreOffice open and save the table, and imports it again.

Numbers, times and bools must be unchanged, or the import must be refused with the cause. A dry run must show
what the spreadsheet has done to a text of digits.
"""

from __future__ import annotations

import json
import random
import subprocess
from typing import Any, Dict, List, NamedTuple

import pytest
from processes import Bed, Node, claim, until

Rows = List[Dict[str, Any]]

APP = """
from __future__ import annotations
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from fogfun import App, Function, on

app = App("city", zone="Europe/Berlin")

class Meter(Function, app=app):
    litres: int = 0
    is_open: bool = True
    tariff: Decimal = Decimal("0.30")
    note: str = ""
    checked: date | None = None
    mean: float | None = None
    seen: datetime | None = None
    opens: time | None = None
    pause: timedelta = timedelta()
    limit: float | str = "none"

    @on("in/{id}")
    def reading(self, litres: int):
        self.litres = litres
"""
PYTHON_APP = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n"
LISTENER = 'kind: fogfun.mqtt.v1/listener\nspec: {address: 127.0.0.1, port: "${PORT}"}\n'

DRAWN = random.Random(1)
METERS: Rows = [
    {"litres": 12_000, "tariff": 0.004, "mean": 1.25, "is_open": False, "checked": "2026-02-03"},
    {"litres": -5, "tariff": 1.234, "mean": -1234.567, "note": "ok;=1+1;low"},
    {"litres": 123_456_789_012_345, "tariff": 1e21, "mean": 0.1 + 0.2, "note": '=1\t=2, "Straße"\nend'},
    *({"mean": DRAWN.uniform(-1, 1) * 10**exponent} for exponent in range(-20, 21) for _ in range(5)),
]
PYTHON_METERS: Rows = [
    {"seen": "2026-12-31T10:00:00+01:00", "opens": "07:30:00", "pause": 1.125, "limit": 0.004},
    {"seen": "2026-12-31T10:00:00", "tariff": "12.50", "limit": 1.125},
    {"seen": "2026-12-31T10:00:00.123656", "tariff": "0.12345678901234567890", "opens": "17:30:00.123456"},
    {"seen": "2026-12-31T23:59:59.999999", "pause": 86_400.000001},
]
VISITS: Rows = [{"seen": "2026-12-31T09:00:00Z"}, {"seen": "2026-07-01T09:00:00.123456789Z"}]

SETTINGS = """<?xml version="1.0" encoding="UTF-8"?>
<oor:items xmlns:oor="http://openoffice.org/2001/registry">
<item oor:path="/org.openoffice.Setup/L10N">
<prop oor:name="ooSetupSystemLocale" oor:op="fuse"><value>LOCALE</value></prop>
</item>
</oor:items>
"""


class Spreadsheet(NamedTuple):
    """LibreOffice in one locale, with the option of `state export` and the separator that fit it."""

    locale: str
    options: list[str]
    separator: str

    def open_and_save(self, bed: Bed, table: str, separator: str | None = None) -> str:
        profile = bed.directory / self.locale
        if not profile.exists():
            (profile / "user").mkdir(parents=True)
            (profile / "user/registrymodifications.xcu").write_text(SETTINGS.replace("LOCALE", self.locale))
        bed.write("table.csv", table)
        saved = bed.directory / "saved/table.csv"
        saved.unlink(missing_ok=True)
        # As its dialog proposes, LibreOffice splits at commas, semicolons and tabs, and saves cells as shown.
        # 34 is the quote, and 76 is UTF-8. Without further options, it also detects times and bools.
        opening = "--infilter=CSV:44/59/9,34,76,1"
        saving = (
            f"csv:Text - txt - csv (StarCalc):{ord(separator or self.separator)},34,76,1,,0,false,true,true"
        )
        program = ["soffice", f"-env:UserInstallation={profile.as_uri()}", "--headless"]
        bed.run(
            *program, opening, "--convert-to", saving, "--outdir", "saved", "table.csv"
        ).check_returncode()
        return saved.read_text()


ENGLISH = Spreadsheet("en-US", [], ",")
GERMAN = Spreadsheet("de-DE", ["--decimal-comma"], ";")
FRENCH = Spreadsheet("fr-FR", ["--decimal-comma"], ";")


class Objects:
    """The objects of one function type on a running node."""

    def __init__(self, node: Node, function_type: str, rows: Rows) -> None:
        self.node = node
        self.function_type = function_type
        lines = "\n".join(json.dumps({"id": f"m{index}", **row}) for index, row in enumerate(rows))
        until("the class imports the rows", lambda: self.import_table(lines).returncode == 0, pause=1)

    def state(self, command: str, *words: str) -> subprocess.CompletedProcess[str]:
        node = self.node
        return node.bed.run(node.program, "state", command, self.function_type, *words, "--data", node.name)

    def export(self, *options: str) -> str:
        done = self.state("export", *options)
        done.check_returncode()
        return done.stdout

    def import_table(self, table: str, *options: str) -> subprocess.CompletedProcess[str]:
        return self.state("import", str(self.node.bed.write("imported", table)), *options)

    def through(self, sheet: Spreadsheet, separator: str | None = None) -> str:
        return sheet.open_and_save(self.node.bed, self.export(*sheet.options), separator)


def check_values(objects: Objects, sheet: Spreadsheet) -> None:
    before = objects.export("--json")
    table = objects.through(sheet)
    for options in [["--dry-run"], []]:
        done = objects.import_table(table, *options)
        assert done.returncode == 0, done.stderr
        assert len(done.stdout.splitlines()) == 1 + len(options), done.stdout
    assert objects.export("--json") == before
    claim(f"{objects.node.name}, {sheet.locale}: {len(before.splitlines())} objects are unchanged")


def check_refusal(objects: Objects, table: str, cause: str) -> None:
    before = objects.export("--json")
    done = objects.import_table(table)
    assert done.returncode == 1, done.stdout
    assert cause in done.stderr, done.stderr
    assert objects.export("--json") == before


def check_digits(meters: Objects, sheet: Spreadsheet) -> None:
    for field in ["litres", "note"]:
        meters.state("set", "serial", field, "8949020000012345678").check_returncode()
        check_refusal(meters, meters.through(sheet), f"column `{field}`: `8")
        meters.state("delete", "serial", "--yes").check_returncode()
    meters.state("set", "serial", "note", "007").check_returncode()
    preview = meters.import_table(meters.through(sheet), "--dry-run").stdout
    assert "would change: note of 1 object\n  serial: 007 -> 7\n" in preview, preview
    meters.state("delete", "serial", "--yes").check_returncode()
    claim(f"{meters.node.name}, {sheet.locale}: long numbers are refused, and a dry run shows lost zeros")


def check_mistakes(meters: Objects) -> None:
    check_refusal(meters, meters.through(GERMAN, ","), "is ambiguous, because its `,`")
    claim(f"{meters.node.name}: a German table that is saved with commas is refused as ambiguous")
    preview = meters.import_table(meters.through(GERMAN._replace(options=[])), "--dry-run").stdout
    assert "m0: 0.004 -> 4\n" in preview, preview
    claim(f"{meters.node.name}: without --decimal-comma, a dry run shows that 0.004 would become 4")


@pytest.mark.spreadsheets
@pytest.mark.needs("libreoffice-calc-nogui")
def test_tables_survive_a_spreadsheet(bed: Bed, fogfun: str, objects: str) -> None:
    bed.write("app.py", APP)
    with_app = bed.write("python.yaml", PYTHON_APP + LISTENER)
    listener = bed.write("rust.yaml", LISTENER)
    python = Node(bed, fogfun, "python", with_app, ports=["PORT"])
    rust = Node(bed, objects, "rust", listener, ports=["PORT"])
    times = Node(bed, objects, "rust-times", listener, through=["env", "OBJECTS=visits"], ports=["PORT"])
    for meters in [
        Objects(python, "city/meter", METERS + PYTHON_METERS),
        Objects(rust, "city/meter", METERS),
    ]:
        for sheet in [ENGLISH, GERMAN, FRENCH]:
            check_values(meters, sheet)
            check_digits(meters, sheet)
        check_mistakes(meters)
    visits = Objects(times, "city/visit", VISITS)
    for sheet in [ENGLISH, GERMAN, FRENCH]:
        check_values(visits, sheet)
