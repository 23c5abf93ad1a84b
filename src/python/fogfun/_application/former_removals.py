"""Removes an object as 0.1.6 does, until every board knows `_ended`. It also finishes such a removal.

The call closes the windows, and sends the removal as a message that overtakes as they do. Open questions are
dropped. src/objects/former_removals.rs is the twin.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from statefun import Message

from .._calls.context import FORGET, CallContext
from .._calls.effects import Effect, encode_message
from .._classes.members import Members
from .._values.json import read_json
from .._values.plain import state_json
from .._values.typed import CONTENT, TYPENAME, WINDOWS_MESSAGE, LazyMessage, Value
from .built_in import exists, forget


def remove_as_before(members: Members, context: CallContext) -> None:
    """Ends a call that has asked for the removal of its object: removes it now, or behind its windows."""
    is_behind_windows = context.argument[TYPENAME] == WINDOWS_MESSAGE and "removal" in _said(context)
    if not is_behind_windows and _send_removal(members, context, len(members.windows), is_first=True):
        del context.written[FORGET]
    else:
        forget(members, context, FORGET)


def follow_windows(members: Members, instance: Any) -> Any:
    """Handles the message behind the closed windows."""
    context = instance.context
    if not context.must_end_as_before:
        return instance.forget()
    if _send_removal(members, context, _said(context)["removal"]["rounds"], is_first=False):
        return None

    context.written[FORGET] = None
    return members.last_method.function(instance) if members.last_method else None


def _send_removal(members: Members, context: CallContext, rounds: int, *, is_first: bool) -> bool:
    """Closes the next `Windows`, and sends the removal behind them. Returns whether it has."""
    closed = [window for window in map(_closed_window, context.sent) if window]
    by_size = members.windows_by_size()
    rounds = min(rounds, len(by_size))
    while rounds and not closed:
        windows = by_size[-rounds]
        rounds -= 1
        if stored := context.stored(windows.name):
            context.written[windows.name] = None
            with suppress(TypeError, ValueError, LookupError):
                closed = [message[CONTENT] for message in windows.last_messages(stored[CONTENT])]
    if not closed and not (is_first and members.last_method and exists(context)):
        return False

    # The node relies on the last key of each message.
    marked = [{"is_last": True, **read_json(window)} for window in closed]
    removal = {"windows": "", "due": 0, "removal": {"rounds": rounds, "is_decided": True}}
    others = [effect for effect in context.sent if not _closed_window(effect)]
    context.sent[:] = [*(_message(context, said) for said in [*marked, removal]), *others]
    context.must_overtake = True
    return True


def _said(context: CallContext) -> Any:
    return read_json(context.argument[CONTENT])


def _message(context: CallContext, said: dict[str, Any]) -> Effect:
    own = context.address
    return encode_message, LazyMessage(own.typename, own.id, Value(WINDOWS_MESSAGE, True, state_json(said)))


def _closed_window(effect: Effect) -> bytes | None:
    sent = None if isinstance(effect, bytes) else effect[1]
    is_of_windows = isinstance(sent, Message) and sent.value_typename() == WINDOWS_MESSAGE
    return sent.raw_value() if sent and is_of_windows and sent.raw_value().endswith(b"}}") else None
