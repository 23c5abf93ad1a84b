"""Loads applications from text, in this process or in one of their own."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).absolute().parents[3]
SOURCES = ROOT / "src/python"
DOOR = """from fogfun import *
app = App("home")
class Door(Function, app=app):
    count: int = 0
    alert = Output("alert/{id}", str)
    @on("door/{id}")
    def moved(self, event: str):
        if event == "open":
            self.count += 1
            self.after(10).still_open()
        else:
            self.cancel(self.still_open)
    def still_open(self):
        self.alert(f"opening {self.count}")
"""


def quick_or_thorough(quick: int, thorough: int) -> int:
    """Returns the number of rounds of a seeded test: `thorough` with FOGFUN_THOROUGH=1."""
    return thorough if os.environ.get("FOGFUN_THOROUGH") == "1" else quick


def load(source: str, *edits: tuple[str, str], postponed: bool = True) -> Any:
    """With `postponed`, the source runs as with `from __future__ import annotations`."""
    for old, new in edits:
        assert old in source, old
        source = source.replace(old, new)
    names: dict[str, Any] = {}
    exec(compile(source, __file__, "exec", dont_inherit=not postponed), names)
    return names["app"]


def python(folder: Path | str, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONPATH": str(SOURCES)}
    command = [sys.executable, "-B", *arguments]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)


def run_in(files: dict[str, str], code: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        for name, text in files.items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_text(text)
        result = python(folder, "-c", code)
    return result.stdout + result.stderr


class Case(NamedTuple):
    claim: str
    events: list[str]
    results: list[str]


def read_cases(file: Path) -> list[Case]:
    """Reads a table of cases that Rust runs too."""
    text = file.read_text()
    lines = [line.strip() for line in text.splitlines() if line and not line.startswith("#")]
    scripts = (line.split(" => ") for line in lines[1::2])
    return [Case(claim, it[0].split("; "), it[1].split(", ")) for claim, it in zip(lines[::2], scripts)]
