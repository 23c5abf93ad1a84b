"""The further readings of one step of sliding windows, which share a summary in a small state of their own.

All readings between two boundaries count in the same windows. So only the first rewrites the open windows.
The others change the *step*, which the next write of the open windows adds to them and deletes. It is this
object:

    span          the times of the readings that it takes
    grid          the fingerprint of the windows and the zone with which it began
    base_bytes    the size of the state of the open windows
    value         the summary of its readings
    head          that state with only its first window, and without readings

src/core/function/windows/steps.rs is the twin, and has the invariants.
"""

from __future__ import annotations

from typing import Any

from .._values.json import read_json
from .._values.typed import CONTENT, HAS_VALUE, ValueParts

NUMBER_MAX = 1e100
"""A step of numbers below this cannot make the sum of a window infinite."""

_NAME_BYTES_MAX = 64
# With fewer open windows than these, a step would save nothing.
_WINDOWS_MIN = 4
_CLOCKS = ("clock", "closed_until", "lag", "timer")

Step = dict[str, Any]


def step_name(windows: str) -> str:
    """Is empty for windows with a very long name, which have no step."""
    name = f"_step_{windows}"
    return name if len(name.encode()) <= _NAME_BYTES_MAX else ""


def read_step(stored: ValueParts | None, windows: ValueParts | None) -> Step | None:
    """Returns a stored step, unless the state of the open windows has been replaced since it began."""
    if not (stored and stored[HAS_VALUE] and windows):
        return None
    step: Step = read_json(stored[CONTENT])
    return step if step["base_bytes"] == len(windows[CONTENT]) else None


def begin_step(
    state: dict[str, Any], time: int, windows: list[tuple[int, int]], base_bytes: int
) -> Step | None:
    """Begins a step for a reading at `time` in these windows.

    Returns None unless those that have not closed are all open, and a step saves enough.
    """
    known = [(window["start"], window["end"]) for window in state["open"]]
    unclosed = [(start, end) for start, end in windows if end > state["closed_until"]]
    is_overdue = "overdue_until" in (state["timer"] or ())
    if len(known) < _WINDOWS_MIN or is_overdue or not unclosed or not set(known).issuperset(unclosed):
        return None

    # The reading's first window ends where the next step begins, even if that window has closed.
    bounds = [bound for window in known for bound in window] + [windows[0][1]]
    span = [max(it for it in bounds if it <= time), min(it for it in bounds if it > time)]
    first = {"start": known[0][0], "end": known[0][1], "value": None}
    return {
        "span": span,
        "base_bytes": base_bytes,
        "value": None,
        "head": {**clocks_of(state), "open": [first]},
    }


def clocks_of(state: dict[str, Any]) -> dict[str, Any]:
    return {name: state[name] for name in _CLOCKS}


def add_step(state: dict[str, Any], step: Step) -> None:
    state.update(clocks_of(step["head"]))
    for window in state["open"]:
        if window["start"] <= step["span"][0] < window["end"]:
            window["value"] = _joined(window["value"], step["value"])


def _joined(earlier: dict[str, Any], later: dict[str, Any]) -> dict[str, Any]:
    earliest = later if later["first_time"] < earlier["first_time"] else earlier
    latest = later if later["last_time"] >= earlier["last_time"] else earlier
    return {
        "count": earlier["count"] + later["count"],
        "sum": earlier["sum"] + later["sum"],
        "min": min(earlier["min"], later["min"]),
        "max": max(earlier["max"], later["max"]),
        "first": earliest["first"],
        "first_time": earliest["first_time"],
        "last": latest["last"],
        "last_time": latest["last_time"],
    }
