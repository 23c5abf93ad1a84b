"""Encodes the effects of a batch as the result in a `FromFunction`.

    FromFunction         100 result: 1 mutation, 2 message, 3 delayed message, 4 egress message
    mutation             1 is a change and no deletion, 2 name, 3 value
    message              1 target, 2 argument
    delayed message      1 delay in ms, 2 target, 3 argument, 10 is a cancellation, 11 token
    egress message       1 namespace, 2 type, 3 argument
    target               1 namespace, 2 type, 3 id

Protobuf merges the repeats of a field. So a result for each message has the effects of one for the whole
batch, and also tells `fogfun why` which message has caused what.
"""

from __future__ import annotations

from functools import lru_cache
from operator import itemgetter
from typing import Any, Callable, Iterable, Sequence, Tuple, Union

from statefun import EgressMessage, Message
from statefun.core import parse_typename
from statefun.request_reply_pb2 import Address, FromFunction

from .._values.typed import CONTENT, TYPENAME, WINDOWS_MESSAGE, ValueParts, encoded_value, value_head
from .._values.wire import checked, field, fields, text_field, varint

AddressParts = Tuple[str, str, str]
"""The namespace, the name and the id."""
Effect = Union[bytes, Tuple[Callable[[Any], bytes], Any]]
"""An encoded effect, or an encoder and its object, which may change until the function has returned."""

# A reply has at most this many bytes of states that a later message has overwritten. Beyond that it has one
# result for the whole batch, or else a large state would travel once for each message.
_OVERWRITTEN_BYTES_MAX = 64 * 1024

# Only the last result of a batch has this state, because each question would repeat all open ones.
_QUESTIONS = "_questions"

_RESULT = b"\xa2\x06"
_FIRST_BYTE = itemgetter(0)


def lone_result(context: Any, states: Sequence[str]) -> bytes:
    """Returns the `FromFunction` of a call in a frame that has only this message."""
    parts = _sent_by(context)
    written = context.written
    for name in states:
        if name in written:
            parts.append(_mutation(name, written[name]))
    return field(_RESULT, b"".join(parts))


def in_order_of_results(states: Iterable[str]) -> list[str]:
    """Returns the names of a function's states in the order in which the result of a message has them."""
    return sorted(states, key=lambda name: name == _QUESTIONS)


def _sent_by(context: Any) -> list[bytes]:
    """Ends a call, and returns its messages, timers and records. Raises an error if one is invalid."""
    context.finish()
    sent = [effect if type(effect) is bytes else effect[0](effect[1]) for effect in context.sent]
    if context.must_overtake and context.limits:
        _check_closed_windows(context, sent)
    return sent


def _mutation(name: str, value: ValueParts | None) -> bytes:
    if value is None:
        return field(b"\x0a", text_field(b"\x12", name))
    content: bytes = value[CONTENT]
    return _change_head(name, value[TYPENAME], len(content)) + content


class Effects:
    """The effects of those messages of a batch that have succeeded."""

    __slots__ = ("_mutations", "_results", "_room", "_sent", "_states")

    def __init__(self, specs: list[Any], by_message: bool) -> None:
        self._states = [spec.name for spec in specs]
        self._mutations: dict[str, bytes] = {}
        self._sent: list[bytes] = []
        self._results: list[bytes] = []
        # The results of single messages are kept while this is positive.
        self._room = _OVERWRITTEN_BYTES_MAX if by_message else 0

    def add(self, context: Any) -> None:
        """Adds all effects of a call and updates the states, or does nothing if one of them is invalid."""
        parts = _sent_by(context)
        self._sent += parts
        written = context.written
        for name in self._states:
            if name not in written:
                continue
            value = context.states_before[name] = written[name]
            mutation = _mutation(name, value)
            if name != _QUESTIONS:
                self._room -= len(self._mutations.get(name, b""))
                parts.append(mutation)
            self._mutations[name] = mutation
        if self._room > 0:
            self._results.append(b"".join(parts))

    def encode(self) -> bytes:
        if self._room > 0:
            last = [result + self._mutations.get(_QUESTIONS, b"") for result in self._results[-1:]]
            return b"".join([field(_RESULT, result) for result in self._results[:-1] + last])
        parts = [self._mutations[name] for name in self._states if name in self._mutations]
        # Protobuf writes its fields by their number, which is in the first byte. The sort is stable.
        # A timer that its own call has replaced is empty.
        parts += sorted(filter(None, self._sent), key=_FIRST_BYTE)
        return field(_RESULT, b"".join(parts)) if parts else b""


def encoded(effect: Effect) -> bytes:
    return effect if isinstance(effect, bytes) else effect[0](effect[1])


def is_message_to_other(effect: Effect, own: Any) -> bool:
    """Whether an effect is a message that does not go to the address `own`."""
    head = field(b"\x0a", _typename(own.typename) + text_field(b"\x1a", own.id))
    return any(number == 2 and not content.startswith(head) for number, content in fields(encoded(effect)))


def _check_closed_windows(context: Any, sent: list[bytes]) -> None:
    """Names the windows if they are most of a reply that is too long. The node would know only its size."""
    size = sum(map(len, sent)) + _content_bytes(context.written.values())
    limit = context.limits.states_bytes
    # The node also takes a reply that is as long as its request.
    if size <= limit or size <= _content_bytes([context.argument, *context.states_before.values()]):
        return

    windows = [part for part in sent if part.startswith(b"\x12") and WINDOWS_MESSAGE.encode() in part]
    if sum(map(len, windows)) > size / 2:
        raise ValueError(
            f"this call has closed {len(windows)} windows, and only about {len(windows) * limit // size} fit"
            " into its reply. Split the upload into smaller parts, or raise the board's `memory_bytes` or the"
            f" endpoint's `payload_max_bytes`: the reply is {size} bytes long; the limit is {limit}"
        )


def _content_bytes(values: Iterable[Any]) -> int:
    return sum(len(value[CONTENT]) for value in values if value)


@lru_cache(maxsize=1024)
def _change_head(name: str, typename: str, length: int) -> bytes:
    return _head(b"\x0a", b"\x08\x01" + text_field(b"\x12", name), typename, length)


@lru_cache(maxsize=4096)
def egress_head(egress: str, typename: str, length: int) -> bytes:
    """These bytes and the value's content are an encoded egress message."""
    return _head(b"\x22", _typename(egress), typename, length)


def _head(tag: bytes, first_fields: bytes, typename: str, length: int) -> bytes:
    """Returns all bytes of an effect before the content of its value, which has this type and length."""
    of_value = value_head(typename, True, length)
    before = first_fields + b"\x1a" + varint(len(of_value) + length) + of_value
    return tag + varint(len(before) + length) + before


def message_effect(to: AddressParts, typename: str, content: bytes) -> bytes:
    id = to[2].encode()
    head, middle = _around_id(to[0], to[1], len(id), typename, len(content), None, 0)
    return b"".join((head, id, middle, content))


def timer_effect(to: AddressParts, typename: str, content: bytes, delay_ms: int, token: str) -> bytes:
    id = to[2].encode()
    tail = field(b"\x5a", token.encode())
    head, middle = _around_id(to[0], to[1], len(id), typename, len(content), delay_ms, len(tail))
    return b"".join((head, id, middle, content, tail))


def cancellation_effect(token: str) -> bytes:
    return field(b"\x1a", b"\x50\x01" + text_field(b"\x5a", token))


@lru_cache(maxsize=1024)
def _around_id(
    namespace: str,
    name: str,
    id_length: int,
    typename: str,
    content_length: int,
    delay_ms: int | None,
    tail_length: int,
) -> tuple[bytes, bytes]:
    """Returns the bytes of a message or a timer before its id, and those between its id and its content."""
    if delay_ms is None:
        tag, target_tag, value_tag = b"\x12", b"\x0a", b"\x12"
    else:
        tag, target_tag, value_tag = b"\x1a", b"\x12", b"\x1a"

    delay = b"\x08" + varint(delay_ms) if delay_ms else b""
    target = _typename(f"{namespace}/{name}") + b"\x1a" + varint(id_length)
    head = delay + target_tag + varint(len(target) + id_length) + target

    value = value_head(typename, True, content_length)
    middle = value_tag + varint(len(value) + content_length) + value
    length = len(head) + id_length + len(middle) + content_length + tail_length
    return tag + varint(length) + head, middle


def encode_record(record: EgressMessage) -> bytes:
    return field(b"\x22", _typename(record.typename) + field(b"\x1a", encoded_value(record)))


def encode_message(message: Message) -> bytes:
    return field(b"\x12", field(b"\x0a", _target(message)) + field(b"\x12", encoded_value(message)))


def encode_timer(delayed: Any) -> bytes:
    return field(b"\x1a", _delayed(delayed))


def _delayed(delayed: Any) -> bytes:
    token, message = delayed.cancellation_token, delayed.message
    if delayed.is_cancellation:
        return b"\x50\x01" + _token(token)
    return (
        (b"\x08" + varint(delayed.duration) if delayed.duration else b"")
        + field(b"\x12", _target(message))
        + field(b"\x1a", encoded_value(message))
        + (b"" if token is None else _token(token))
    )


def _token(token: Any) -> bytes:
    return text_field(b"\x5a", checked(token, str, FromFunction.DelayedInvocation, "cancellation_token"))


def _target(message: Message) -> bytes:
    target_id = checked(message.target_id, str, Address, "id")
    return _typename(message.target_typename) + text_field(b"\x1a", target_id)


@lru_cache(maxsize=256)
def _typename(typename: str) -> bytes:
    namespace, name = parse_typename(typename)
    return text_field(b"\x0a", namespace) + text_field(b"\x12", name)
