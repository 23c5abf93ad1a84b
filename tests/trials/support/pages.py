"""Reads the code blocks of the guide, for trials that follow a page."""

import re
from dataclasses import dataclass
from pathlib import Path

GUIDE = Path(__file__).resolve().parents[3] / "docs/guide"


@dataclass
class Command:
    line: str
    shown: list[str]
    """The output that the page shows below the command."""


def commands(page: str, heading: str, number: int) -> list[Command]:
    """The commands of that `console` block of the section, counted from 1."""
    found = []
    for command in re.split(r"^\$ ", block(page, heading, "console", number), flags=re.MULTILINE)[1:]:
        line, *shown = command.replace("\\\n", "").splitlines()
        found.append(Command(line, shown))
    return found


def block(page: str, heading: str, language: str, number: int) -> str:
    """The text of that block among the section's blocks in this language, counted from 1."""
    text = "\n" + (GUIDE / page).read_text(encoding="utf-8")
    level = next((level for level in ("#", "##") if f"\n{level} {heading}\n" in text), "###")
    rest = text.partition(f"\n{level} {heading}\n")[2]
    section = rest.partition("\n## ")[0].partition(f"\n{level} ")[0]
    blocks = re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    assert number <= len(blocks), f'{page} has no block {number} under "{heading}"'
    return blocks[number - 1]


def apply_diff(diff: str, code: str) -> str:
    """Applies a `diff` block of a page, whose lines are adjacent in the code."""
    lines = diff.splitlines(keepends=True)
    old = "".join(line[1:] for line in lines if not line.startswith("+"))
    new = "".join(line[1:] for line in lines if not line.startswith("-"))
    assert old in code, f"the page's code lacks {old}"
    return code.replace(old, new)
