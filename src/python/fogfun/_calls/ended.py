"""The state `_ended`, which keeps the ended objects of an id until their last methods have run.

Each object is a line of JSON, followed by the contents of its values. The messages that an ended object sends
to itself have the same form. docs/internals/protocols/endings.md describes both, and
src/core/admin/ended.rs is the twin.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass, field
from typing import Any, Callable, Iterator

from statefun import ValueSpec, simple_type

from .._values.json import read_json
from .._values.plain import state_json
from .._values.typed import CONTENT, ENDED_TYPE, HAS_VALUE, TYPENAME, ValueParts
from .context import ENDED, FORGET, CallContext, States
from .errors import Reject

SPEC = ValueSpec(ENDED, simple_type(ENDED_TYPE, bytes, bytes))

_QUESTIONS = "_questions"


@dataclass
class Ended:
    name: str
    """Begins with the time of the ending. The note about objects in dead letters has no name."""
    states: dict[str, ValueParts] = field(default_factory=dict)
    waiting: list[ValueParts] = field(default_factory=list)
    """The closed windows and the failed continuations that have yet to run."""
    turn: int = 0
    """How many of its `Windows` have had their turn."""
    asks_left: int = 0
    calls_last: bool = False
    """Whether `on_forget` has yet to run."""
    awaits: str = ""
    """What the marker that is under way follows: a `step`, or the `windows` that closed before the ending."""
    role: str = ""
    """A message is a `step`, a `marker`, or else the whole object."""
    in_place: bool = False
    """Whether the object is too large for `_ended`. Its states then stay where they were."""
    letter: dict[str, Any] = field(default_factory=dict)
    """In a step that stands for a timer and must not run: `reason` and `is_quiet` of its dead letter."""
    away: int = 0
    """In the note, how many objects with open questions are dead letters."""
    asked: list[int] = field(default_factory=list)
    """In the note, the times of their first and their last question."""

    def questions(self) -> bytes:
        return self.states[_QUESTIONS][CONTENT] if _QUESTIONS in self.states else b""

    def encode(self) -> bytes:
        states = {} if self.in_place else self.states
        values = [*states.items(), *(("", message) for message in self.waiting)]
        head = {key: value for key, value in vars(self).items() if value and key not in ("states", "waiting")}
        head["values"] = [[name, value[TYPENAME], len(value[CONTENT])] for name, value in values]
        return b"".join([state_json(head), b"\n", *(value[CONTENT] for _, value in values)])


@dataclass
class Entered:
    """The ended object on which a call runs, between the other contents of `_ended`."""

    object: Ended
    before: bytes
    after: bytes
    live_states: States
    needs_timers: bool = False
    """Whether a timer of this call is probably a last action or a retry, so that its loss needs an alarm."""


def decode(content: bytes, start: int = 0) -> tuple[Ended, int]:
    """Returns the object at `start`, and the position behind it."""
    position = content.index(b"\n", start) + 1
    head = read_json(content[start : position - 1])
    values = head.pop("values")
    ended = Ended(**{"name": "", **head})
    for name, typename, length in values:
        value = (typename, True, content[position : position + length])
        position += length
        if name:
            ended.states[name] = value
        else:
            ended.waiting.append(value)
    return ended, position


def each_object(content: bytes) -> Iterator[tuple[Ended, int, int]]:
    """Yields the objects in the content of `_ended`, each with its start and its end."""
    start = 0
    while start < len(content):
        ended, end = decode(content, start)
        yield ended, start, end
        start = end


def stored_objects(context: CallContext) -> bytes:
    stored = context.states_before.get(ENDED)
    return stored[CONTENT] if stored else b""


def enter(context: CallContext, is_wanted: Callable[[Ended], bool]) -> Ended | None:
    """Lets the rest of the call run on the oldest ended object that is wanted, if there is one."""
    content = stored_objects(context)
    for ended, start, end in each_object(content):
        if is_wanted(ended):
            return _enter(context, ended, content[:start], content[end:])
    return None


def is_ending_in_place(context: CallContext) -> bool:
    """Whether the id's own states are those of an ended object."""
    content = stored_objects(context)
    return b'"in_place"' in content and any(ended.in_place for ended, _, _ in each_object(content))


def enter_new(context: CallContext, ended: Ended) -> Ended:
    """Lets the rest of the call run on an object that its message has brought."""
    return _enter(context, ended, stored_objects(context), b"")


def _enter(context: CallContext, ended: Ended, before: bytes, after: bytes) -> Ended:
    if ended.in_place:
        ended.states = states_of(context)
    context.ended = Entered(ended, before, after, context.states_before)
    context.states_before = {**dict.fromkeys(context.state_names), **ended.states}
    context.written[FORGET] = None
    return ended


def states_of(context: CallContext) -> dict[str, Any]:
    stored = ((name, context.stored(name)) for name in sorted(context.state_names))
    return {name: value for name, value in stored if value and value[HAS_VALUE]}


def enter_asker(context: CallContext, name: str) -> None:
    """Finds the object that has a stored question, a series of carried ones, or failed continuations."""
    content = stored_objects(context)
    if not content:
        return
    key = state_json(name)
    if key in content and enter(context, lambda ended: key in ended.questions()):
        return

    live = context.states_before[_QUESTIONS]
    note, _ = decode(content)
    if note.away and note.asked[0] <= time_of(name) <= note.asked[1] and not (live and key in live[CONTENT]):
        raise Reject("the ended object that has asked is a dead letter: retry that one, and then this one")
    if is_ending_in_place(context):
        enter(context, lambda ended: ended.in_place)


def with_note(content: bytes, change: int, times: list[int]) -> bytes:
    """Counts an object with open questions that leaves `_ended` or comes back. The note stands first."""
    note, end = decode(content) if content else (Ended(""), 0)
    if note.name:
        note, end = Ended(""), 0
    asked = [*note.asked, *times]
    note = dataclasses.replace(note, away=note.away + change, asked=[min(asked), max(asked)])
    return (note.encode() if note.away > 0 else b"") + content[end:]


def time_of(ticket: str) -> int:
    return int(ticket.partition("-")[0], 16)


def other_tickets(context: Any) -> bytes:
    """Returns bytes that contain each open ticket of the id's other objects, since they share the tokens."""
    if not context.ended:
        return stored_objects(context)
    entered: Entered = context.ended
    live = entered.live_states[_QUESTIONS]
    return b"".join([entered.before, entered.after, live[CONTENT] if live else b""])
