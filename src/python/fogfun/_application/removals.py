"""Lets the removal of an object follow its open windows.

The call that removes an object closes its windows, and sends the removal as a message that overtakes as they
do. So the windows' methods find the old fields, and the next record finds a new object.

A timer for `forget` may find windows that a downtime or an outage has delayed. The object's own timer waits
for them, and can still be cancelled. Another object could not cancel such a timer, which would then remove
the next session. So its timer closes the windows at once.

docs/internals/protocols/python.md has the table of outcomes, and src/objects/removals.rs is the twin.
"""

from __future__ import annotations

from typing import Any

from .._calls.context import FORGET, CallContext
from .._classes.members import Members
from .._questions.open_questions import QUESTIONS
from .._values.json import read_json
from .._values.typed import CONTENT, HAS_VALUE
from .._windows import REMOVAL_MARGIN, close_for_removal, removal_delay
from .built_in import forget

# The key of the timer that removes the object if the message behind its windows does not.
_FALLBACK_KEY = "windows"


def handle_removal(members: Members, instance: Any, call: dict[str, Any]) -> None:
    """Handles a call of `forget`, which has a `key` if it is a timer of another object."""
    context = instance.context
    windows = members.windows.values()
    delay = removal_delay(context, members.windows)
    if delay and context.caller == context.address:
        instance.after(delay, key=call.get("key", "")).forget()
    elif delay and "key" in call and close_for_removal(context, windows, {"rounds": len(windows)}):
        # This timer acts if a question is open.
        instance.after(REMOVAL_MARGIN, key=_FALLBACK_KEY).forget()
    else:
        instance.forget()


def finish_removal(members: Members, context: CallContext) -> None:
    """Ends a call that has asked for the removal of its object: removes it now, or behind its windows."""
    if context.is_last_window or _close_windows(members, context):
        del context.written[FORGET]
    else:
        forget(members, context)


def follow_windows(members: Members, instance: Any) -> None:
    """Handles the message behind the closed windows. Unless it `is_decided`, a timer has sent it."""
    context = instance.context
    removal = read_json(context.argument[CONTENT])["removal"]
    if close_for_removal(context, members.windows.values(), removal):
        return

    if removal.get("is_decided"):
        forget(members, context)
    elif not _has_open_question(members, context):
        instance.forget()


def _close_windows(members: Members, context: CallContext) -> bool:
    # A removal that cannot overtake would remove the next session.
    if not members.windows or not context.node_takes_window_stop:
        return False

    # The class's code has ended, but the call's effects have not been read yet.
    context.has_ended = False
    try:
        removal = {"rounds": len(members.windows), "is_decided": True}
        return close_for_removal(context, members.windows.values(), removal)
    finally:
        context.has_ended = True


def _has_open_question(members: Members, context: Any) -> bool:
    stored = context.stored(QUESTIONS.name) if members.has_questions else None
    return bool(stored and stored[HAS_VALUE])
