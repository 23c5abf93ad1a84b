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
from typing import Any, Callable, Iterable, Tuple, Union

from statefun import EgressMessage, Message
from statefun.core import parse_typename
from statefun.request_reply_pb2 import Address, FromFunction

from .._values.typed import CONTENT, TYPENAME, WINDOWS_MESSAGE, encoded_value, value_head
from .._values.wire import checked, field, fields, text_field, varint

Effect = Union[bytes, Tuple[Callable[[Any], bytes], Any]]
"""An encoded effect, or an encoder and its object, which may change until the function has returned."""

# A reply has at most this many bytes of states that a later message has overwritten. Beyond that it has one
# result for the whole batch, or else a large state would travel once for each message.
_OVERWRITTEN_BYTES_MAX = 64 * 1024

# Only the last result of a batch has this state, because each question would repeat all open ones.
_QUESTIONS = "_questions"

_RESULT = b"\xa2\x06"
_FIRST_BYTE = itemgetter(0)


class Effects:
    """The effects of those messages of a batch that have succeeded."""

    __slots__ = ("_mutations", "_results", "_room", "_sent")

    def __init__(self, by_message: bool) -> None:
        self._mutations: dict[str, bytes] = {}
        self._sent: list[bytes] = []
        self._results: list[bytes] = []
        # The results of single messages are kept while this is positive.
        self._room = _OVERWRITTEN_BYTES_MAX if by_message else 0

    def add(self, context: Any, specs: list[Any]) -> None:
        """Adds all effects of a call and updates the states, or does nothing if one of them is invalid."""
        context.finish()
        parts = []
        for effect in context.sent:
            if type(effect) is bytes:
                parts.append(effect)
            else:
                encode, content = effect
                parts.append(encode(content))
        if context.must_overtake and context.limits:
            _check_closed_windows(context, parts)
        self._sent += parts
        written = context.written
        for spec in specs:
            name = spec.name
            if name not in written:
                continue
            value = context.states_before[name] = written[name]
            if value is None:
                mutation = field(b"\x0a", text_field(b"\x12", name))
            else:
                mutation = _change_head(name, value[TYPENAME], len(value[CONTENT])) + value[CONTENT]
            if name != _QUESTIONS:
                self._room -= len(self._mutations.get(name, b""))
                parts.append(mutation)
            self._mutations[name] = mutation
        if self._room > 0:
            self._results.append(b"".join(parts))

    def encode(self, specs: list[Any]) -> bytes:
        if self._room > 0:
            last = [result + self._mutations.get(_QUESTIONS, b"") for result in self._results[-1:]]
            return b"".join([field(_RESULT, result) for result in self._results[:-1] + last])
        parts = [self._mutations[spec.name] for spec in specs if spec.name in self._mutations]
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
            f" endpoint's `payload_max_bytes`: the reply has {size} bytes; the limit is {limit}"
        )


def _content_bytes(values: Iterable[Any]) -> int:
    return sum(len(value[CONTENT]) for value in values if value)


@lru_cache(maxsize=1024)
def _change_head(name: str, typename: str, length: int) -> bytes:
    return _head(b"\x0a", b"\x08\x01" + text_field(b"\x12", name), typename, length)


def egress_head(egress: str, typename: str, length: int) -> bytes:
    """These bytes and the value's content are an encoded egress message."""
    return _head(b"\x22", _typename(egress), typename, length)


def _head(tag: bytes, first_fields: bytes, typename: str, length: int) -> bytes:
    """Returns all bytes of an effect before the content of its value, which has this type and length."""
    of_value = value_head(typename, True, length)
    before = first_fields + b"\x1a" + varint(len(of_value) + length) + of_value
    return tag + varint(len(before) + length) + before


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
