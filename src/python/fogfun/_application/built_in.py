"""The built-in messages, by which an operator corrects, checks, refreshes and removes an object.

docs/internals/protocols/objects.md is the protocol. Each message gets one answer. One that fails changes
nothing, and none runs a method of the class. `operator_call` has the one message that does.
"""

from __future__ import annotations

import binascii
from typing import Any, Callable

from statefun.request_reply_v3 import DelayedMessage

from .._calls.context import END, FORGET, CallContext
from .._calls.effects import Effect, encode_record, encode_timer
from .._calls.ended import stored_objects
from .._classes.fields import StoredField
from .._classes.members import Members
from .._classes.operator_texts import assign_text, check_text
from .._classes.outputs import Egress
from .._questions.answers import operator_of, send_to_operator
from .._values.typed import CONTENT, HAS_VALUE, TYPENAME, LazyEgressMessage, Value, ValueParts

OPERATOR = "operator"
"""The header of a built-in message, which only the node writes. Its value is the ticket."""

_CLEAR_TOPIC = Value("fogfun.types/forget", False, b"")
# The default of `expected`, for which `None` means that the field must be `None`.
_ANY_VALUE: Any = object()
# Two values of this size fit into the answer in base64.
_REPORTED_BYTES_MAX = 64 * 1024


def exists(context: CallContext) -> bool:
    stored = map(context.stored, context.state_names)
    return any(state and state[HAS_VALUE] for state in stored)


def is_new(context: CallContext) -> bool:
    """Whether the object had no state before this call."""
    before = map(context.states_before.get, context.state_names)
    return not any(state and state[HAS_VALUE] for state in before)


def announce_controls(members: Members, instance: Any) -> None:
    """Announces each control that has no value, so that a user can give it one."""
    for field in members.fields.values():
        if field.is_control and not field.is_published(instance):
            field.announce(instance)


def forget(members: Members, context: CallContext, token: str, *, clears_plain: bool = True) -> None:
    """Frees the id at once. What the call has published to a plain output stays on its topic."""
    context.written.update(dict.fromkeys(context.state_names))
    of_fields = [field.output for field in members.fields.values()]
    for output in members.own_outputs(context.address.id):
        shows_object = output in of_fields or output.entities()
        if shows_object or clears_plain:
            context.sent.insert(len(context.sent) if shows_object else 0, clearing(output))
    context.sent.append((encode_timer, DelayedMessage(True, 0, None, token)))


def clearing(output: Egress) -> Effect:
    """Returns the record that clears a retained topic, and withdraws its entities."""
    return encode_record, LazyEgressMessage(output.id, _CLEAR_TOPIC)


class BuiltInCall:
    def __init__(self, members: Members, instance: Any, ticket: str) -> None:
        self._members = members
        self._instance = instance
        self._context: CallContext = instance.context
        self._operator = operator_of(self._context, ticket)
        self._answer: dict[str, Any] = {"is_new": is_new(self._context)}

    def run(self, call: dict[str, Any]) -> None:
        methods: dict[str, Callable[..., None]] = {
            "fogfun.correct": self._correct,
            "fogfun.import": self._import,
            "fogfun.check": self._check,
            "fogfun.refresh": self._refresh,
            "fogfun.announce": self._announce,
            "fogfun.remove": self._remove,
        }
        undo = self._context.prepare_undo()
        try:
            methods[call["method"]](**call["kwargs"])
            if self._answer["is_new"] and exists(self._context):
                announce_controls(self._members, self._instance)
        except Exception as error:
            undo()
            self._answer["error"] = str(error)
        send_to_operator(self._context, self._operator, self._answer)

    def _correct(self, state: str, text: str | None, expected: str | None = _ANY_VALUE) -> None:
        field = self._field(state)
        before = field.stored(self._instance) or field.default
        if expected not in (_ANY_VALUE, _base64(before)):
            self._answer["is_conflict"] = True
            self._report(before, before)
            raise ValueError(f"`{field.attribute}` has changed since it was read")

        assign_text(field, self._instance, text, before)
        if field.output:
            field.publish_change(self._instance, even_if_equal=True)
        self._report(before, field.stored(self._instance) or field.default)

    def _report(self, before: ValueParts | None, after: ValueParts | None) -> None:
        if all(len(value[CONTENT]) <= _REPORTED_BYTES_MAX for value in (before, after) if value):
            self._answer["corrected"] = {"before": _reported(before), "after": _reported(after)}

    def _import(self, values: dict[str, str | None]) -> None:
        self._answer["changed"] = []
        for state, text in values.items():
            field = self._field(state)
            stored = field.stored(self._instance)
            # An export must fill a new object as it was written, whatever zone the default has.
            held = None if self._answer["is_new"] else stored or field.default
            assign_text(field, self._instance, text, held)
            if _content(field.stored(self._instance)) != _content(stored or field.default):
                self._answer["changed"].append(state)
            elif not stored and not self._answer["is_new"]:
                # An export has the defaults too, and the field should go on following the one in the code.
                field.clear(self._instance)
                continue
            if field.output:
                field.publish_change(self._instance)

    def _check(self, rows: list[dict[str, str | None]]) -> None:
        for row, values in enumerate(rows):
            self._answer["row"] = row
            for state, text in values.items():
                field = self._field(state)
                # Only the first row is that of this object.
                check_text(field, text, field.stored(self._instance) if row == 0 else None)

    def _refresh(self, states: list[str]) -> None:
        if not self._answer["is_new"]:
            for state in states:
                self._field(state).publish_again(self._instance)

    def _announce(self, states: dict[str, list[str]]) -> None:
        if not self._answer["is_new"] or self._context.address.id == self._members.id:
            for state, replaced in states.items():
                self._field(state).announce(self._instance, replaced)

    def _remove(self) -> None:
        """The ended objects of the id are earlier sessions, which finish by themselves."""
        forget(self._members, self._context, END if stored_objects(self._context) else FORGET)

    def _field(self, state: str) -> StoredField:
        """An error from here on is about this field."""
        self._answer["state"] = state
        for field in self._members.fields.values():
            if field.spec.name == state:
                return field
        raise LookupError(f"{self._members.cls.__name__} has no field that is stored as `{state}`")


def _content(value: ValueParts | None) -> bytes | None:
    return value[CONTENT] if value else None


def _base64(value: ValueParts | None) -> str | None:
    return binascii.b2a_base64(value[CONTENT], newline=False).decode() if value else None


def _reported(value: ValueParts | None) -> dict[str, Any] | None:
    return {"typename": value[TYPENAME], "bytes": _base64(value)} if value else None
