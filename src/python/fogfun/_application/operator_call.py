"""Runs the method that an operator has called, as if another object had asked it.

docs/internals/protocols/objects.md#calls is the protocol. The operator waits, so a mistake or an exception is
an answer at once, and never a dead letter.
"""

from __future__ import annotations

import inspect
import json
from contextlib import suppress
from typing import Any

from .._calls.context import CallContext
from .._classes.members import Members
from .._classes.methods import Method
from .._classes.readers import annotation_of, localise
from .._codecs.codec import Codec, convert, from_text
from .._codecs.outside import OutsideCodecs
from .._questions.answers import Answers, operator_of, send_to_operator
from .._questions.continuations import is_continuation
from .built_in import is_new

OPERATOR_CALL = "fogfun.call"


def callable_methods(members: Members) -> dict[str, Method]:
    """Returns the methods that an operator can call, by their names in the code."""
    return {
        name: method
        for name, method in members.methods.items()
        if not name.startswith("_") and name not in members.built_in and _takes_arguments(method)
    }


def _takes_arguments(method: Method) -> bool:
    """Whether a message can fill the parameters. A mere helper may have any annotation."""
    try:
        method.codecs  # noqa: B018
    except TypeError:
        return False
    return not is_continuation(method)


def run_call(
    members: Members, answers: Answers, context: CallContext, ticket: str, call: dict[str, Any]
) -> Any:
    reply = operator_of(context, ticket)
    try:
        method = _method(members, call["name"])
        bound = _bind(method, call["arguments"])
    except Exception as error:
        return send_to_operator(context, reply, {"error": str(error), "is_invalid": True})
    if is_new(context) and not call["may_create"]:
        return send_to_operator(context, reply, {"error": "the object has no state", "is_new": True})
    return answers.run_for_operator(context, method, (bound.args, bound.kwargs), reply)


def _method(members: Members, name: str) -> Method:
    method = callable_methods(members).get(name)
    if method is None:
        raise LookupError(f"{members.cls.__name__} has no method `{name}` that an operator can call")
    return method


def _bind(method: Method, texts: dict[str, str]) -> inspect.BoundArguments:
    signature = inspect.Signature(method.parameters)
    codecs = OutsideCodecs(method.globals, localise)
    bound = signature.bind_partial()
    for name, text in texts.items():
        if name not in signature.parameters:
            raise LookupError(f"{method.title} has no parameter `{name}`")
        codec = codecs.of(annotation_of(signature.parameters[name]))
        bound.arguments[name] = convert(codec.load, _plain(codec, text), name)
    bound.apply_defaults()
    for name in signature.parameters:
        if name not in bound.arguments:
            raise LookupError(f"{method.title} needs a value for `{name}`")
    return bound


def _plain(codec: Codec, text: str) -> Any:
    """Reads an argument as a payload of its type is read. A text needs no quotes."""
    if codec.exact is str:
        return text
    if codec.is_optional and text in ("", "null", "None"):
        return None
    if codec.plain not in (str, bytes):
        with suppress(ValueError):
            return json.loads(text)
    return from_text(codec, text)
