"""Ends an object. Its id is free at once, and its remaining methods run on its own fields.

    forget() ─▶ open questions ─▶ the shortest windows ─▶ their questions ─▶ … ─▶ `on_forget` ─▶ gone

Each closed window is a step, which travels as a message with a copy of the fields. A marker behind it begins
the next step, so a dead letter holds nothing up. docs/internals/protocols/endings.md has the schedules, and
src/objects/endings.rs is the twin.
"""

from __future__ import annotations

import zlib
from contextlib import suppress
from typing import Any, Callable

from statefun import Message

from .._calls.context import END, ENDED, FORGET, CallContext
from .._calls.effects import Effect, encode_message, encoded
from .._calls.ended import Ended, decode, enter, enter_new, stored_objects, time_of, with_note
from .._calls.errors import Reject
from .._classes.members import Members
from .._questions.asking import CONTINUATION, TOKEN_PREFIX
from .._questions.carried import open_tickets
from .._questions.open_questions import QUESTIONS
from .._values.typed import CONTENT, ENDED_TYPE, HAS_VALUE, TYPENAME, WINDOWS_MESSAGE, LazyMessage, Value
from .._values.wire import fields
from .._windows import handle_windows_message, removal_delay
from .built_in import clearing, forget

# In how many calls an ended object may ask. Chosen: enough for a chain of lookups behind each open question
# and each window, and for reading many pages.
_ASKS = 100
_ASKS_PER_MESSAGE = 10
# The room that `_ended` keeps for its note, and for the role of a message.
_SPARE_BYTES = 200

# The numbers of these effects in a reply.
_TIMER, _RECORD = 3, 4


def handle_removal(members: Members, instance: Any, call: dict[str, Any]) -> None:
    """The object's own timer waits for windows that an outage delays, since the object can cancel it."""
    context = instance.context
    if context.caller == context.address and (delay := removal_delay(context, members.windows)):
        instance.after(delay, key=call.get("key", "")).forget()
    else:
        instance.forget()


def handle_ended(
    members: Members, context: CallContext, run: Callable[..., Any], continue_: Callable[[Any], Any]
) -> Any:
    """Handles a message of an ended object. `run` calls a method, and `continue_` takes a continuation."""
    sent, _ = decode(context.argument[CONTENT])
    role, sent.role = sent.role, ""
    if not role:
        enter_new(context, sent)
        if sent.waiting or sent.questions() or not sent.calls_last or _has_turns(members, sent):
            return None
        sent.calls_last = False
        method = members.last_method
        return run(context, None, lambda instance, _: method.function(instance)) if method else None

    ended = enter(context, lambda it: it.name == sent.name)
    if role == "marker":
        if ended:
            ended.awaits = ""
        return None

    context.argument = sent.waiting.pop()
    if not ended:
        # This is a dead letter that has outlasted its object.
        enter_new(context, sent)
    if context.argument[TYPENAME] == CONTINUATION:
        return continue_(context)
    return handle_windows_message(list(members.windows.values()), context, context.new_message(), None)


def finish_ending(members: Members, context: CallContext) -> None:
    """Ends a call that has asked for the end of its object, or has run on an ended one."""
    if context.ended:
        _leave(members, context)
    elif context.is_last_window:
        del context.written[FORGET]
    elif not members.has_endings:
        forget(members, context, FORGET)
    else:
        _begin(members, context)


def _begin(members: Members, context: CallContext) -> None:
    others = stored_objects(context)
    ended = Ended("", _states_of(context), _take_own_messages(context))
    checksum = zlib.crc32(ended.encode(), zlib.crc32(others))
    ended.name = f"{round(context.unix_seconds * 1e6):x}-{checksum:x}"
    ended.calls_last = bool(members.last_method and ended.states)
    # A repeated end must not clear what the `on_forget` of the first one has published.
    is_repeat = bool(members.last_method) and not ended.states
    ended.asks_left = _ASKS + _ASKS_PER_MESSAGE * open_tickets(ended.questions())[1]

    follows_windows = not context.node_takes_window_stop and any(map(ended.states.get, members.windows))
    objects = _advance(members, context, ended, others, b"", follows_windows=follows_windows)
    forget(members, context, END if objects else FORGET, clears_plain=not is_repeat)
    if objects != others:
        context.written[ENDED] = (ENDED_TYPE, True, objects)


def _leave(members: Members, context: CallContext) -> None:
    ended, before, after, live_states = context.ended
    ended.states = _states_of(context)
    ended.waiting += _take_own_messages(context)
    context.states_before = live_states
    context.written = {}
    _drop_effects_on_id(members, context, ended)

    if _has_come_back(context, ended) and ended.questions():
        before = with_note(before, -1, _times(ended))
    objects = _advance(members, context, ended, before, after)
    if objects != stored_objects(context):
        context.written[ENDED] = (ENDED_TYPE, True, objects) if objects else None


def _advance(
    members: Members,
    context: CallContext,
    ended: Ended,
    before: bytes,
    after: bytes,
    *,
    follows_windows: bool = False,
) -> bytes:
    """Begins the object's next step, if it can. Returns the new content of `_ended`."""
    is_idle = not ended.awaits and not follows_windows
    while is_idle and not ended.waiting and not ended.questions() and _has_turns(members, ended):
        _close_windows(members, ended)

    if is_idle and not ended.waiting and not ended.questions():
        if ended.calls_last:
            ended.asks_left = _ASKS
            _send(context, ended)
        return before + after

    if not _fits(context, len(before) + len(ended.encode()) + len(after)):
        return _send_away(context, ended, before + after)

    if is_idle and ended.waiting:
        copy = {name: it for name, it in ended.states.items() if name not in members.windows}
        copy.pop(QUESTIONS.name, None)
        _send(context, Ended(ended.name, copy, [ended.waiting.pop(0)], asks_left=_ASKS, role="step"))
        _send_marker(context, ended, "step")
    elif follows_windows:
        _send_marker(context, ended, "windows")
    return before + ended.encode() + after


def _has_turns(members: Members, ended: Ended) -> bool:
    return ended.turn < len(members.windows)


def _close_windows(members: Members, ended: Ended) -> None:
    """Each `Windows` gets one turn, so a method that adds to its own windows cannot hold the ending up."""
    windows = members.windows_by_size()[ended.turn]
    ended.turn += 1
    if stored := ended.states.pop(windows.name, None):
        # An unreadable state must not prevent its own removal.
        with suppress(TypeError, ValueError, LookupError):
            ended.waiting += windows.last_messages(stored[CONTENT])
    ended.asks_left = max(ended.asks_left, _ASKS + _ASKS_PER_MESSAGE * len(ended.waiting))


def _send_away(context: CallContext, ended: Ended, others: bytes) -> bytes:
    """Lets an object for which `_ended` has no room become a dead letter."""
    if _has_come_back(context, ended):
        raise Reject(
            "too many ended objects of this id wait at once. Retry this dead letter when they have finished,"
            " and give each session its own id"
        )
    ended.awaits = ""
    _send(context, ended)
    return with_note(others, 1, _times(ended)) if ended.questions() else others


def _has_come_back(context: CallContext, ended: Ended) -> bool:
    """Whether the message is the whole object, and no method has run on it."""
    if context.argument[TYPENAME] != ENDED_TYPE:
        return False
    sent, _ = decode(context.argument[CONTENT])
    return not sent.role and sent.calls_last == ended.calls_last


def _times(ended: Ended) -> list[int]:
    return [time_of(ticket) for ticket in open_tickets(ended.questions())[0]]


def _send_marker(context: CallContext, ended: Ended, follows: str) -> None:
    ended.awaits = follows
    _send(context, Ended(ended.name, role="marker"))


def _send(context: CallContext, ended: Ended) -> None:
    content = ended.encode()
    if context.limits and len(ENDED_TYPE) + len(content) > context.limits.value_bytes:
        raise Reject(
            f"this object cannot end, because it has {len(content)} bytes with its open questions and"
            f" windows; the limit is {context.limits.value_bytes}. Empty its large fields before `forget()`"
        )
    own = context.address
    context.sent.append((encode_message, LazyMessage(own.typename, own.id, Value(ENDED_TYPE, True, content))))
    context.must_overtake = True


def _fits(context: CallContext, size: int) -> bool:
    return not context.limits or size + _SPARE_BYTES <= context.limits.value_bytes


def _states_of(context: CallContext) -> dict[str, Any]:
    stored = ((name, context.stored(name)) for name in sorted(context.state_names))
    return {name: value for name, value in stored if value and value[HAS_VALUE]}


def _take_own_messages(context: CallContext) -> list[Any]:
    """Takes back the call's closed windows and failed continuations, which must run on the ended object."""
    taken = []
    others: list[Effect] = []
    for effect in context.sent:
        sent = None if isinstance(effect, bytes) else effect[1]
        if not isinstance(sent, Message) or sent.value_typename() not in (WINDOWS_MESSAGE, CONTINUATION):
            others.append(effect)
        elif sent.value_typename() == CONTINUATION or (sent.raw_value() or b"").endswith(b"}}"):
            taken.append((sent.value_typename(), True, sent.raw_value()))
    context.sent[:] = others
    return taken


def _drop_effects_on_id(members: Members, context: CallContext, ended: Ended) -> None:
    """The id's own timers, the topics of its fields and its entities belong to the next object."""
    own = context.address
    of_fields = {field.output.id for field in members.fields.values() if field.output}
    kept: list[Effect] = []
    egresses = set()
    has_asked = False
    for effect in context.sent:
        for number, content in fields(encoded(effect)):
            parts = dict(fields(content))
            if number == _RECORD:
                egress = f"{parts[1].decode()}/{parts[2].decode()}"
                egresses.add(egress)
                if egress in of_fields:
                    break
            elif number == _TIMER:
                token = parts.get(11, b"").decode()
                target = [part.decode() for _, part in fields(parts.get(2, b""))]
                if token.startswith(TOKEN_PREFIX):
                    has_asked |= bool(target)
                elif target == [own.namespace, own.name, own.id] or (
                    not target and not token.startswith(f"{own.typename}>")
                ):
                    break
        else:
            kept.append(effect)

    context.sent[:] = kept
    ended.asks_left -= has_asked
    if not _states_of(context):
        # A result leaves, but must not bring the entity of a removed object back.
        announced = [it for it in members.own_outputs(own.id) if it.entities() and it.id in egresses]
        context.sent += [clearing(output) for output in announced if output.id not in of_fields]
