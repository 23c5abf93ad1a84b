"""Ties a continuation that has failed to the object that has asked.

Such a continuation is a message of its own, which may run long after its object has ended. Its key `owner`
has a name that no other object of the id has. The entry `failed` of the open questions has that name too, and
counts the messages that are under way or dead letters. src/core/function/owner.rs has the node's part.

Invariants:
- A message is counted from the call that sends it until the call in which it succeeds, or hears of its drop.
- An ended object stays while a message that `holds` is counted.
"""

from __future__ import annotations

import zlib
from typing import Any

from .._calls.ended import enter_asker, other_tickets
from .._values.json import read_json
from .._values.plain import state_json
from .open_questions import FAILED_ENTRY, OpenQuestions

_KEY = state_json(FAILED_ENTRY)


def count_failed(context: Any, question: dict[str, Any], *, holds: bool) -> dict[str, Any]:
    """Returns the continuation with its `owner`, which the node expects before the other keys."""
    # Only a node says when a message is dropped, and an object in place must not keep its id for one.
    may_hold = context.node_takes_whole_endings and not (context.ended and context.ended.object.in_place)
    if context.waits_for_upgrade or (context.ended and not may_hold):
        return question

    questions = OpenQuestions(context)
    counts = _take(questions) or {"name": _new_name(context, question), "holding": 0, "others": 0}
    owner = {"name": counts["name"], "holds": holds and may_hold}
    counts[_kind(owner)] += 1
    _store(questions, counts)
    return {"owner": owner, **question}


def enter_owner(context: Any, owner: dict[str, Any]) -> bool:
    """Lets the call run on the object of a failed continuation, which no longer counts it.

    Returns whether that object is still there.
    """
    enter_asker(context, owner["name"])
    questions = OpenQuestions(context)
    counts = _take(questions)
    if not counts or counts["name"] != owner["name"]:
        return False

    counts[_kind(owner)] = max(counts[_kind(owner)] - 1, 0)
    _store(questions, counts)
    return True


def has_open_questions(stored: bytes) -> bool:
    """Whether a state `_questions` has more than failed continuations."""
    return bool(stored) and (_KEY not in stored or len(read_json(stored).keys() - {FAILED_ENTRY}) > 0)


def is_held(stored: bytes) -> bool:
    """Whether a state `_questions` counts a continuation for which an ending waits."""
    entry = read_json(stored).get(FAILED_ENTRY) if _KEY in stored else None
    return entry is not None and entry["then"]["args"][0]["holding"] > 0


def _kind(owner: dict[str, Any]) -> str:
    return "holding" if owner["holds"] else "others"


def _new_name(context: Any, question: dict[str, Any]) -> str:
    checksum = zlib.crc32(state_json(question), zlib.crc32(other_tickets(context)))
    return f"{round(context.unix_seconds * 1e6):x}-{checksum:x}"


def _take(questions: OpenQuestions) -> dict[str, Any] | None:
    entry = questions.take(FAILED_ENTRY)
    return entry["then"]["args"][0] if entry else None


def _store(questions: OpenQuestions, counts: dict[str, Any]) -> None:
    if counts["holding"] or counts["others"]:
        questions.add(FAILED_ENTRY, {"then": {"method": FAILED_ENTRY, "args": [counts]}, "answers": []})
    questions.store()
