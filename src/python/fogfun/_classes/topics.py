"""Fills the variables and placeholders of a topic, and matches it against a filter, as the node does."""

from __future__ import annotations

import os
import re
from typing import Mapping

_VARIABLE = re.compile(r"(?<!\$)\$\{(\w+)(?::-([^}]*))?\}")


def expand(text: str) -> str:
    """Replaces `${NAME}` and `${NAME:-default}`. A variable that is not set stays, for the node to report."""

    def value_of(variable: re.Match[str]) -> str:
        name, default = variable.groups()
        if default is None:
            return os.environ.get(name, variable[0])
        return os.environ.get(name) or default

    return _VARIABLE.sub(value_of, text)


def leading_variable(text: str) -> str | None:
    variable = _VARIABLE.match(text)
    return variable[1] if variable else None


def url_variable(text: str) -> str | None:
    """Returns the name of the variable with which the text begins, if that name says that it is a URL."""
    name = leading_variable(text)
    return name if name and name.upper().endswith("URL") else None


def fill(topic: str, values: Mapping[str, object]) -> str:
    """Fills the placeholders of an expanded topic. In a test, a missing variable stands for its own name."""
    return _VARIABLE.sub(r"\1", topic).format_map(values)


def placeholders(text: str) -> list[str]:
    """Returns the names in braces. `${NAME}` is a variable of the environment."""
    return re.findall(r"(?<!\$)\{(\w+)(?:\.\.\.)?\}", text)


def match_topic(pattern: str, topic: str) -> dict[str, str] | None:
    """Returns the captures, or `None` if the topic does not match."""
    levels = pattern.split("/")[2 * pattern.startswith("$share/") :]
    parts = topic.split("/")
    if topic.startswith("$") and levels[0] != parts[0]:
        return None
    captures: dict[str, str] = {}
    for at, level in enumerate(levels):
        if level == "#":
            return captures
        if level.endswith("...}"):
            return {**captures, level[1:-4]: "/".join(parts[at:])}
        if at == len(parts):
            return None
        if capture := re.fullmatch(r"(.*)\{(.+)\}(.*)", level):
            prefix, name, suffix = capture.groups()
            middle = "(.+)" if prefix or suffix else "(.*)"
            found = re.fullmatch(re.escape(prefix) + middle + re.escape(suffix), parts[at])
            if not found:
                return None
            captures[name] = found[1]
        elif level not in ("+", parts[at]):
            return None
    return captures if len(levels) == len(parts) else None
