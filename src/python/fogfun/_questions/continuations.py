"""The types of an answer: as a method returns it, and as a continuation takes it.

In a message and in the state, an answer is a JSON object with one of these sets of keys:

    value                              what a method has returned
    egress, status, body or base64     what a web service has said
    egress, body or base64             the JSON that an asked function has returned
    failure, rejected                  why there is no result, with the above if the service has answered
    failure, bytes                     the size of an answer for which the state had no room
"""

from __future__ import annotations

import base64
import dataclasses
import json
from collections import abc, deque
from contextlib import suppress
from functools import cached_property, lru_cache
from inspect import Parameter
from typing import Any, Dict, Union, get_args, get_origin

from .._calls.context import LostAnswer
from .._calls.errors import Refuse, Reject
from .._classes.members import Members
from .._classes.methods import Method
from .._classes.readers import localise
from .._codecs.annotations import UNIONS
from .._codecs.codec import ANY, Codec, Mismatch, convert, from_text
from .._codecs.garbled_keys import read_with_garbled_keys
from .._codecs.hints import evaluate, signature
from .._codecs.models import StrictCodecs
from .._codecs.outside import OutsideCodecs
from .._codecs.packing import payload_format
from .._codecs.stored import StoredCodecs
from .._values.json import read_json
from .._values.plain import is_model
from .failed import Failed
from .found import Found
from .open_questions import reason_of

Answer = Dict[str, Any]

# How much of a body a `Failed` has. Chosen: room for an error message, and small enough for a field.
_BODY_CHARACTERS_MAX = 4096
_LISTS = (list, abc.Sequence)


class Continuation(Method):
    """A method whose first parameter takes an answer. A stored call has only the further arguments."""

    def __init__(self, method: Method) -> None:
        owner, _, attribute = method.title.partition(".")
        super().__init__(owner, attribute, method.function, method.marks)
        self._method = method
        first = _answer_parameter(method.parameters)
        if first is None:
            raise TypeError(f"{self.title} needs a first parameter such as `answer: bool | Failed`")
        self._answer = first.name
        hint = _resolved(first.annotation, self.globals)
        self._is_list = get_origin(hint) in _LISTS
        self._takes_any = hint in (Any, object)
        options = _answer_options(hint, self.globals)
        if not _takes_failed(options):
            raise TypeError(
                f"a question can fail, so {self.title} must take that too: write `{first.name}: … | Failed`,"
                f" or after `ask_all` `{first.name}: list[… | Failed]`"
            )
        self._hint = _without_failed(options)
        self._codec = StrictCodecs(self.globals).of(self._hint)

    @cached_property
    def parameters(self) -> list[Parameter]:
        return self._method.parameters[1:]

    def check_form(self, *, is_list: bool) -> None:
        if is_list != self._is_list and not self._takes_any:
            asked = "ask_all" if is_list else "ask"
            wanted = "list[… | Failed]" if is_list else "… | Failed"
            raise TypeError(f"after `{asked}`, {self.title} must take `{self._answer}: {wanted}`")

    def read(self, context: Any, question: dict[str, Any], members: Members) -> Any:
        """Returns the first argument for a question that has all its answers."""
        try:
            self.check_form(is_list="is_list" in question)
            answers = [self._read_one(context, answer, members) for answer in question["answers"]]
        except TypeError as error:
            raise Reject(
                f"the answer does not fit {self.title}: {error}. Correct its type, and retry the dead letter"
            ) from None
        return answers if "is_list" in question else answers[0]

    def _read_one(self, context: Any, answer: Answer, members: Members) -> Any:
        if "failure" in answer:
            return _failed(answer, reason_of(answer))
        if "egress" not in answer:
            return convert(self._codec.load, answer.get("value"), self._answer)
        is_of_function = "status" not in answer
        declared = (it.answer_codec for it in members.outputs if it.id == answer["egress"])
        codec = next(filter(None, declared), None)
        if codec is None:
            # An edit has removed the output.
            codecs = StoredCodecs(self.globals) if is_of_function else OutsideCodecs(self.globals, localise)
            codec = codecs.of(self._hint)
        try:
            plain = read_json(_body(answer)) if is_of_function else _plain_body(codec, answer)
            return convert(codec.load, plain, "answer")
        except (Mismatch, ValueError) as error:
            reason = f"the body of the answer does not fit its type: {error}"
            context.unread += (LostAnswer(answer["egress"], reason),)
            return _failed(answer, reason)


@lru_cache(maxsize=1024)
def continuation_of(method: Method) -> Continuation:
    return Continuation(method)


def may_continue(method: Method) -> bool:
    """Whether the type of the first parameter admits a `Failed`, as `then` demands."""
    first = _answer_parameter(list(signature(method.function).parameters.values())[1:])
    try:
        return first is not None and _takes_failed(_answer_options(first.annotation, method.globals))
    except Exception:
        # The file may define the type after the class, and a mere helper may have any annotation.
        return True


def is_continuation(method: Method) -> bool:
    """Whether the first parameter names `Failed`, so that only an answer is meant to fill it."""
    first = _answer_parameter(method.parameters)
    return first is not None and Failed in _answer_options(first.annotation, method.globals)


@lru_cache(maxsize=1024)
def row_keys(method: Method) -> tuple[str, ...]:
    """The keys that the dataclass in the method's `Found[…]` reads. A `dict` has none."""
    first = _answer_parameter(method.parameters)
    options = _answer_options(first.annotation, method.globals) if first else []
    rows = [get_args(option)[0] for option in options if get_origin(option) is Found]
    if len(rows) != 1 or not dataclasses.is_dataclass(rows[0]):
        return ()
    return tuple(OutsideCodecs(method.globals).of(rows[0]).shape[2])


@lru_cache(maxsize=1024)
def takes_found(method: Method) -> bool:
    """Whether the first parameter names `Found`. So `flink move` knows which classes ask for lists."""
    try:
        first = _answer_parameter(method.parameters)
        options = _answer_options(first.annotation, method.globals) if first else []
    except Exception:
        # A mere helper may have any annotation.
        return False
    return any(Found in (option, get_origin(option)) for option in options)


def answer_of(method: Method, result: Any) -> Answer:
    """Encodes what an asked method, or its continuation, has returned."""
    if isinstance(result, Failed):
        more = {} if result.status is None else {"status": result.status, "body": result.body}
        return {"failure": result.reason, "rejected": result.rejected, **more}
    return {"value": convert(_result_codec(method).dump, method.own_result(result), "return")}


def reply_of(method: Method, result: Any) -> Any:
    """Encodes what a method, or its continuation, has returned for an HTTP client."""
    result = method.own_result(result)
    codec = _reply_codec(method)
    # A released program may declare a model, but return plain values that it has made itself.
    if codec is None or not _contains_model(result):
        return method.encode_reply(result)
    return convert(codec.dump, result, "return")


def _contains_model(value: Any) -> bool:
    if dataclasses.is_dataclass(value):
        return any(_contains_model(getattr(value, field.name)) for field in dataclasses.fields(value))
    if isinstance(value, abc.Mapping):
        return any(map(_contains_model, value.values()))
    if isinstance(value, (list, tuple, set, frozenset, deque)):
        return any(map(_contains_model, value))
    return is_model(type(value))


@lru_cache(maxsize=1024)
def _reply_codec(method: Method) -> Codec | None:
    """A return annotation applies to a reply only if it contains a Pydantic model."""
    codecs = OutsideCodecs(method.globals)
    try:
        codec = codecs.of(_result_hint(method))
    except Exception:
        # A released program may have any annotation here.
        return None
    return codec if codecs.has_model else None


@lru_cache(maxsize=1024)
def _result_codec(method: Method) -> Codec:
    """Without an annotation, the type of the value takes its place."""
    codec = StrictCodecs(method.globals).of(_result_hint(method))
    return OutsideCodecs(method.globals).of(Any) if codec.shape == ANY else codec


def _result_hint(method: Method) -> Any:
    annotation = signature(method.function).return_annotation
    return Any if annotation is Parameter.empty else _without_failed(_options(annotation, method.globals))


def _answer_parameter(parameters: list[Parameter]) -> Parameter | None:
    first = next((it for it in parameters if it.kind is not it.KEYWORD_ONLY), None)
    return first if first and first.annotation is not first.empty else None


def _answer_options(annotation: Any, names: dict[str, Any]) -> list[Any]:
    hint = _resolved(annotation, names)
    return _options(get_args(hint)[0] if get_origin(hint) in _LISTS else hint, names)


def _takes_failed(options: list[Any]) -> bool:
    return any(option in (Failed, Any, object) for option in options)


def _resolved(annotation: Any, names: dict[str, Any]) -> Any:
    hint = evaluate(annotation, names)
    return _resolved(hint.__value__, names) if type(hint).__name__ == "TypeAliasType" else hint


def _options(annotation: Any, names: dict[str, Any]) -> list[Any]:
    hint = _resolved(annotation, names)
    if get_origin(hint) in UNIONS:
        return [option for part in get_args(hint) for option in _options(part, names)]
    return [type(None) if hint is None else hint]


def _without_failed(options: list[Any]) -> Any:
    """`None` alone has no codec, and needs none."""
    rest = tuple(option for option in options if option not in (Failed, Refuse))
    return Any if rest in ((), (type(None),)) else Union[rest]


def _body(answer: Answer) -> bytes:
    return base64.b64decode(answer["base64"]) if "base64" in answer else str(answer.get("body", "")).encode()


def _plain_body(codec: Codec, answer: Answer) -> Any:
    """Reads a body as a whole payload of that type is read."""
    body = _body(answer)
    if codec.plain is bytes:
        return body
    try:
        text = body.decode("utf-8-sig")
    except UnicodeDecodeError:
        if payload_format(codec) == "json":
            with suppress(ValueError):
                return read_with_garbled_keys(body, codec.shape)
        raise ValueError("it is not UTF-8: ask for `bytes`, and decode them") from None
    if codec.exact is str:
        return text
    if not text.strip():
        return None
    try:
        return json.loads(text)
    except ValueError:
        return from_text(codec, text)


def _failed(answer: Answer, reason: str) -> Failed:
    body = _body(answer).decode(errors="replace")[:_BODY_CHARACTERS_MAX]
    return Failed(reason, answer.get("rejected", False), answer.get("status"), body)
