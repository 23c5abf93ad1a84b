"""Questions that carry their continuation in their ticket, so that each needs only one bit of state.

In a backlog, the answers wait behind the records of the id that asks, so its open questions would fill its
state. An answer repeats its question's ticket. An asked object that replies later stores only a short ticket,
or else its own state would fill. A question to a web service has a short ticket too. The node then restores
the continuation from the asker's timer.

    ticket         SERIES-NUMBER.CONTINUATION, the last as JSON in Base64
    short ticket   SERIES-NUMBER.0
    series         its `name`, the `count` of its questions, and in `open` one bit for each, in hexadecimal

The series are the arguments of the open question `carried`.

Invariants:
- Only the call that clears a question's bit continues it.
- Closing a question never enlarges the state. A series ends with its last open question.
"""

from __future__ import annotations

import base64
from typing import Any

from .._values.json import read_json
from .._values.plain import state_json
from .open_questions import FAILED_ENTRY, OpenQuestions

CARRIED_BYTES_MAX = 4096
"""The largest continuation in a ticket. The node's limit on a ticket has room for it."""

_ENTRY = "carried"
# Chosen: the bits then make up most of a series, which takes about 190 bytes.
_SERIES_QUESTIONS = 512
# Chosen: with its number, a short ticket is then no longer than the ticket of a stored question.
_NAME_CHARACTERS_MAX = 18
# The beginning of each continuation, `{"then`, in Base64.
_CONTINUATION_START = "eyJ0aGVu"


def open_carried(questions: OpenQuestions, new_name: str, others: bytes) -> str:
    """Returns `SERIES-NUMBER` for a new question. If it begins a series, that is named after `new_name`.

    `others` has the tickets of the id's other objects.
    """
    all_series = _take(questions)
    if not all_series or all_series[-1]["count"] == _SERIES_QUESTIONS:
        new_name = new_name[:_NAME_CHARACTERS_MAX]
        while any(series["name"] == new_name for series in all_series) or state_json(new_name) in others:
            new_name += "0"
        all_series.append({"name": new_name, "count": 0, "open": _hex(0)})

    series = all_series[-1]
    number = series["count"]
    series["count"] += 1
    series["open"] = _hex(_bits(series) | 1 << number)
    _put(questions, all_series)
    return f"{series['name']}-{number}"


def close_carried(questions: OpenQuestions, ticket: str) -> bool:
    """Closes the question `SERIES-NUMBER`, and returns whether it was open."""
    name, _, number = ticket.rpartition("-")
    bit = 1 << int(number)
    all_series = _take(questions)
    series = next((it for it in all_series if it["name"] == name and _bits(it) & bit), None)
    if series:
        series["open"] = _hex(_bits(series) ^ bit)
        if not _bits(series):
            all_series.remove(series)

    _put(questions, all_series)
    return series is not None


def series_of(ticket: str) -> str:
    return ticket.rpartition("-")[0]


def open_tickets(stored: bytes) -> tuple[list[str], int]:
    """Returns the tickets, series and owner in a state `_questions`, and how many questions it had."""
    questions = read_json(stored) if stored else {}
    all_series = questions.pop(_ENTRY)["then"]["args"] if _ENTRY in questions else []
    owners = questions.pop(FAILED_ENTRY)["then"]["args"] if FAILED_ENTRY in questions else []
    names = [it["name"] for it in all_series + owners]
    return [*questions, *names], len(questions) + sum(series["count"] for series in all_series)


def encode_carried(question: dict[str, Any]) -> str:
    return base64.b64encode(state_json(question)).decode()


def decode_carried(text: str) -> dict[str, Any]:
    question: dict[str, Any] = read_json(base64.b64decode(text))
    return question


def with_short_ticket(reply: dict[str, Any]) -> dict[str, Any]:
    """Returns a `reply` without the continuation that its ticket may carry."""
    question, dot, suffix = reply.get("ticket", "").rpartition(".")
    return {**reply, "ticket": f"{question}.0"} if dot and suffix.startswith(_CONTINUATION_START) else reply


def _take(questions: OpenQuestions) -> list[dict[str, Any]]:
    entry = questions.take(_ENTRY)
    return entry["then"]["args"] if entry else []


def _put(questions: OpenQuestions, all_series: list[dict[str, Any]]) -> None:
    if all_series:
        questions.add(_ENTRY, {"then": {"method": _ENTRY, "args": all_series}, "answers": []})


def _bits(series: dict[str, Any]) -> int:
    return int.from_bytes(bytes.fromhex(series["open"]), "little")


def _hex(bits: int) -> str:
    return bits.to_bytes(_SERIES_QUESTIONS // 8, "little").hex()
