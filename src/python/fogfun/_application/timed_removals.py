"""Keeps a timer for `forget` from dropping the windows that a downtime has delayed.

An object's own removal waits for those windows as a timer, which the object can still cancel. Another object
could not cancel such a timer, which would then remove the next session. So its removal closes the windows at
once, and follows them as a message that overtakes as they do.

docs/internals/protocols/python.md has the table of outcomes, and src/objects/timed_removals.rs is the twin.
"""

from __future__ import annotations

from typing import Any

from .._classes.members import Members
from .._questions.open_questions import QUESTIONS
from .._values.json import read_json
from .._values.typed import CONTENT, HAS_VALUE
from .._windows import REMOVAL_MARGIN, close_overdue, removal_delay, send_removal

# The key of the timer that removes the object if the message behind its windows does not.
_FALLBACK_KEY = "windows"


def handle_removal(members: Members, instance: Any, call: dict[str, Any]) -> None:
    """Handles a call of `forget`, which has a `key` if it is a timer of another object."""
    context = instance.context
    if context.caller == context.address:
        if delay := removal_delay(context, members.windows):
            instance.after(delay, key=call.get("key", "")).forget()
            return
    elif "key" in call and _close_next_windows(members, context):
        # This timer acts if a question is open, or if a board with version 0.1.3 ignores the message.
        instance.after(REMOVAL_MARGIN, key=_FALLBACK_KEY).forget()
        return

    instance.forget()


def follow_windows(members: Members, instance: Any) -> None:
    """Handles the message behind the closed windows.

    The method of one window may close another. So the message goes one round for each `Windows`, of which
    `rounds` are left.
    """
    context = instance.context
    if _close_next_windows(members, context):
        return

    rounds = read_json(context.argument[CONTENT])["removal"]["rounds"]
    if rounds > 0 and members.windows:
        send_removal(context, members.windows.values(), rounds - 1)
    elif not _has_open_question(members, context):
        instance.forget()


def _close_next_windows(members: Members, context: Any) -> bool:
    has_closed = close_overdue(context, members.windows.values())
    if has_closed:
        send_removal(context, members.windows.values(), len(members.windows) - 1)
    return has_closed


def _has_open_question(members: Members, context: Any) -> bool:
    stored = context.stored(QUESTIONS.name) if members.has_questions else None
    return bool(stored and stored[HAS_VALUE])
