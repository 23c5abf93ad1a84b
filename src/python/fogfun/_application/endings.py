"""Ends an object. Its id is free at once, and its remaining methods run on its own fields.

    forget() ─▶ open questions ─▶ the shortest windows ─▶ their questions ─▶ … ─▶ `on_forget` ─▶ gone

Each closed window is a step, which travels as a message with a copy of the fields. A marker behind it begins
the next step, so its dead letter holds nothing up. An object that is too large for `_ended` ends in place,
and frees the id last. docs/internals/protocols/endings.md has the schedules, and src/objects/endings.rs is
the twin.
"""

from __future__ import annotations

import dataclasses
import zlib
from contextlib import suppress
from typing import Any, Callable

from statefun import Message

from .._calls.context import END, ENDED, FORGET, CallContext
from .._calls.effects import Effect, encode_message
from .._calls.ended import (
    Ended,
    Entered,
    decode,
    each_object,
    enter,
    enter_new,
    is_ending_in_place,
    states_of,
    stored_objects,
    time_of,
    with_note,
)
from .._calls.errors import Reject, Skipped
from .._classes.members import Members
from .._questions.asking import ANSWER, CONTINUATION, TIMEOUT
from .._questions.carried import open_tickets
from .._questions.open_questions import QUESTIONS
from .._questions.owners import has_open_questions, is_held
from .._values.json import read_json
from .._values.typed import (
    CONTENT,
    ENDED_TYPE,
    TYPENAME,
    WINDOWS_MESSAGE,
    LazyMessage,
    Value,
    ValueParts,
)
from .._windows import handle_windows_message, removal_delay
from .built_in import forget
from .ended_effects import drop_effects_on_id, timer_reason

# In how many calls an ended object may ask. Chosen: enough for a chain of lookups behind each open question
# and each window, and for reading many pages.
_ASKS = 100
_ASKS_PER_MESSAGE = 10
# The room that `_ended` keeps for its note, and for the role of a message.
_SPARE_BYTES = 200
# What an object's line of JSON needs beside the list of its values.
_HEAD_BYTES = 150

# The messages that find an ended object by themselves.
_OF_ENDED = frozenset({ENDED_TYPE, ANSWER, TIMEOUT, CONTINUATION})


def handle_removal(members: Members, instance: Any, call: dict[str, Any]) -> None:
    """The object's own timer waits for windows that an outage delays, since the object can cancel it."""
    context = instance.context
    if context.caller == context.address and (delay := removal_delay(context, members.windows)):
        instance.after(delay, key=call.get("key", "")).forget()
    else:
        instance.forget()


def handle_ended(members: Members, context: CallContext, run: Callable[..., Any]) -> Any:
    """Handles a message of an ended object. `run` is the dispatcher's `handle`."""
    sent, _ = decode(context.argument[CONTENT])
    if sent.letter:
        # A node makes the dead letter itself.
        if sent.letter["is_quiet"]:
            return Skipped(sent.letter["reason"])
        raise Reject(sent.letter["reason"])

    role, sent.role = sent.role, ""
    if not role:
        enter_new(context, sent)
        if sent.waiting or _awaits_answers(sent) or not sent.calls_last or _has_turns(members, sent):
            return None
        sent.calls_last = False
        return _run_last_method(members, context, run)

    ended = enter(context, lambda it: it.name == sent.name)
    if role == "marker":
        if ended:
            ended.awaits = ""
        return None

    if not ended and sent.in_place:
        raise Reject(
            "this object has ended, and was too large to leave a copy of its fields. Enter the result by"
            " hand, and drop this dead letter"
        )
    if not sent.waiting:
        return _run_last_method(members, context, run)

    context.argument = sent.waiting.pop()
    if not ended:
        # This is a dead letter that has outlasted its object.
        enter_new(context, sent)
    if context.argument[TYPENAME] == WINDOWS_MESSAGE:
        return handle_windows_message(list(members.windows.values()), context, context.new_message(), None)
    return run(context)


def _run_last_method(members: Members, context: CallContext, run: Callable[..., Any]) -> Any:
    method = members.last_method
    context.ended.needs_timers = True
    return run(context, None, lambda instance, _: method.function(instance)) if method else None


def check_id_is_free(context: CallContext) -> None:
    """Keeps a message from joining an object that ends in place. It can come only while that has asked."""
    if not context.ended and context.argument[TYPENAME] not in _OF_ENDED and is_ending_in_place(context):
        raise Reject(
            "the previous object of this id is too large to make room, and still waits for an answer. Try"
            " again when that has come. A retried record goes to the object that the id has then, so do not"
            " retry it after its session has ended. To avoid this, empty large fields before `forget()`"
        )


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
    ended = Ended("", states_of(context), _take_own_messages(context))
    content = ended.encode()
    checksum = zlib.crc32(content, zlib.crc32(others))
    ended.in_place = context.node_takes_whole_endings and not _fits(context, len(content) + _HEAD_BYTES)
    ended.name = f"{round(context.unix_seconds * 1e6):x}-{checksum:x}"
    ended.calls_last = bool(members.last_method and ended.states)
    # A repeated end must not clear what the `on_forget` of the first one has published.
    is_repeat = bool(members.last_method) and not ended.states
    ended.asks_left = _ASKS + _ASKS_PER_MESSAGE * open_tickets(ended.questions())[1]

    follows_windows = not context.node_takes_window_stop and any(map(ended.states.get, members.windows))
    objects = _advance(members, context, ended, others, b"", follows_windows=follows_windows)
    forget(members, context, END if objects else FORGET, clears_plain=not is_repeat)
    if ended.in_place:
        # The node deletes each state that this call does not write.
        context.written.update(ended.states)
    if objects != others:
        context.written[ENDED] = (ENDED_TYPE, True, objects)


def _leave(members: Members, context: CallContext) -> None:
    entered: Entered = context.ended
    ended = entered.object
    ended.states = states_of(context)
    ended.waiting += _take_own_messages(context)
    context.states_before = entered.live_states
    context.written = {}

    timers = drop_effects_on_id(members, context, ended)
    for timer in () if context.waits_for_upgrade else timers:
        letter = {"reason": timer_reason(timer), "is_quiet": not entered.needs_timers}
        _send(context, dataclasses.replace(_step(members, ended, [timer]), letter=letter))

    before = entered.before
    if _has_come_back(context, ended) and _awaits_answers(ended):
        before = with_note(before, -1, _times(ended))
    objects = _advance(members, context, ended, before, entered.after)
    if objects != stored_objects(context):
        context.written[ENDED] = (ENDED_TYPE, True, objects) if objects else None

    if ended.in_place:
        stored = states_of(context)
        changed = (name for name in context.state_names if ended.states.get(name) != stored.get(name))
        context.written.update({name: ended.states.get(name) for name in changed})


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
    may_go_on = is_idle and not _awaits_answers(ended)
    while may_go_on and not ended.waiting and _has_turns(members, ended):
        _close_windows(members, ended)

    has_last_step = ended.in_place and ended.calls_last
    if may_go_on and not ended.waiting and not has_last_step:
        if ended.calls_last:
            ended.asks_left = _ASKS
            _send(context, ended)
        ended.states = {}
        return before + after

    size = len(ended.encode())
    if not _fits(context, len(before) + size + len(after)):
        before = _make_room(context, ended, before + after, size)
        after = b""
        if not _fits(context, len(before) + size):
            return _send_away(context, ended, before)

    if is_idle and ended.waiting:
        _send(context, _step(members, ended, [ended.waiting.pop(0)]))
        _send_marker(context, ended, "step")
    elif may_go_on:
        # The object ends in place, so `on_forget` is a step too.
        ended.calls_last = False
        ended.asks_left = _ASKS
        _send(context, _step(members, ended, []))
        _send_marker(context, ended, "step")
    elif follows_windows:
        _send_marker(context, ended, "windows")
    return before + ended.encode() + after


def _awaits_answers(ended: Ended) -> bool:
    """An object in place waits for no dead letter, because it keeps its id meanwhile."""
    return has_open_questions(ended.questions()) or (is_held(ended.questions()) and not ended.in_place)


def _step(members: Members, ended: Ended, waiting: list[ValueParts]) -> Ended:
    steps = (spec.name for windows in members.windows.values() for spec in windows.step_specs)
    left_out = {*members.windows, *steps, QUESTIONS.name}
    copy = {name: it for name, it in ended.states.items() if name not in left_out}
    return Ended(ended.name, copy, waiting, asks_left=_ASKS, role="step", in_place=ended.in_place)


def _has_turns(members: Members, ended: Ended) -> bool:
    return ended.turn < len(members.windows)


def _close_windows(members: Members, ended: Ended) -> None:
    """Each `Windows` gets one turn, so a method that adds to its own windows cannot hold the ending up."""
    windows = members.windows_by_size()[ended.turn]
    ended.turn += 1
    # An unreadable state must not prevent its own removal.
    with suppress(TypeError, ValueError, LookupError):
        ended.waiting += windows.last_messages(ended.states)
    ended.asks_left = max(ended.asks_left, _ASKS + _ASKS_PER_MESSAGE * len(ended.waiting))


def _make_room(context: CallContext, ended: Ended, others: bytes, size: int) -> bytes:
    """Sends away the oldest objects that wait for a dead letter, until `size` more bytes fit."""
    if _has_come_back(context, ended) or not _fits(context, size):
        return others

    while not _fits(context, len(others) + size):
        found = next((it for it in each_object(others) if is_held(it[0].questions())), None)
        if not found:
            break
        held, start, end = found
        others = _leave_as_message(context, held, others[:start] + others[end:])
    return others


def _send_away(context: CallContext, ended: Ended, others: bytes) -> bytes:
    """Lets an object for which `_ended` has no room become a dead letter."""
    if ended.in_place or _has_come_back(context, ended):
        raise Reject(
            "too many ended objects of this id wait at once. Retry this dead letter when they have finished,"
            " and give each session its own id"
        )
    return _leave_as_message(context, ended, others)


def _leave_as_message(context: CallContext, ended: Ended, others: bytes) -> bytes:
    ended.awaits = ""
    _send(context, ended)
    return with_note(others, 1, _times(ended)) if _awaits_answers(ended) else others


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
            f"this object cannot end, because it takes {len(content)} bytes with its open questions and"
            f" windows; the limit is {context.limits.value_bytes}. Empty its large fields before `forget()`"
        )
    own = context.address
    context.sent.append((encode_message, LazyMessage(own.typename, own.id, Value(ENDED_TYPE, True, content))))
    context.must_overtake = True


def _fits(context: CallContext, size: int) -> bool:
    return not context.limits or size + _SPARE_BYTES <= context.limits.value_bytes


def _take_own_messages(context: CallContext) -> list[Any]:
    """Takes back the call's closed windows, and its failed continuations that do not name their object."""
    taken = []
    others: list[Effect] = []
    for effect in context.sent:
        sent = None if isinstance(effect, bytes) else effect[1]
        if isinstance(sent, Message) and _is_own_step(sent.value_typename(), sent.raw_value() or b""):
            taken.append((sent.value_typename(), True, sent.raw_value()))
        elif not isinstance(sent, Message) or sent.value_typename() != WINDOWS_MESSAGE:
            others.append(effect)
    context.sent[:] = others
    return taken


def _is_own_step(typename: str, content: bytes) -> bool:
    if typename == CONTINUATION:
        return "owner" not in read_json(content)
    return typename == WINDOWS_MESSAGE and content.endswith(b"}}")
