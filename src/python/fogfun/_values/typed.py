"""Values, messages and states that act like the SDK's, but need no protobuf object.

Only common values take the short way. All others go to the SDK, which so decides what is valid.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import Any, Tuple

from statefun import (
    BoolType,
    DoubleType,
    EgressMessage,
    FloatType,
    IntType,
    LongType,
    Message,
    StringType,
    Type,
    simple_type,
)
from statefun.kafka_egress_pb2 import KafkaProducerRecord
from statefun.request_reply_pb2 import TypedValue

from .json import read_json
from .plain import refusal_by_state, state_json, to_builtin_scalar
from .states import JSON_TYPE
from .wire import checked, field, fields, text_field, varint
from .zones import Zone

JSON: Type = simple_type(JSON_TYPE, state_json, read_json)
"""The type of a state with any JSON value: `ValueSpec("rooms", fogfun.JSON)`. Changes in place are kept."""
BYTES: Type = simple_type("fogfun.types/bytes", lambda value: memoryview(value).tobytes(), bytes)
"""The type of bytes: of a state, and the `valueType` for `format: raw`."""
RECORD_TYPE = "fogfun.types/record"
"""The `valueType` with which an ingress passes whole records, including their topic."""
BUILT_IN = {it.typename: it for it in (BoolType, IntType, LongType, FloatType, DoubleType, StringType, BYTES)}
NOTHING_AT = "fogfun.types/nothing-at"
WINDOWS_MESSAGE = "fogfun.types/windows-message"
ENDED_TYPE = "fogfun.types/ended"
KAFKA_RECORD = "type.googleapis.com/io.statefun.sdk.egress.KafkaProducerRecord"

# A built-in number is a tag and a fixed number of bytes, and zero has no bytes. The keys are
# identities, because a program's own type need not be hashable.
_NUMBERS = {
    id(IntType): (int, 0x0D, struct.Struct("<Bi")),
    id(LongType): (int, 0x09, struct.Struct("<Bq")),
    id(DoubleType): (float, 0x09, struct.Struct("<Bd")),
}


class Value:
    """Stands in for a `TypedValue`: 1 typename, 2 has_value, 3 value. Its bytes keep any other fields."""

    __slots__ = ("_encoded", "has_value", "typename", "value")

    def __init__(self, typename: str, has_value: bool, value: bytes, encoded: bytes = b"") -> None:
        self.typename = typename
        self.has_value = has_value
        self.value = value
        self._encoded = encoded

    def SerializeToString(self) -> bytes:
        return self._encoded or value_head(self.typename, self.has_value, len(self.value)) + self.value

    encoded = property(SerializeToString)


ValueParts = Tuple[Any, ...]
"""The arguments of `Value`, as a frame has them. States keep this form, since an object for each is slow."""
TYPENAME, HAS_VALUE, CONTENT = range(3)


def value_parts(encoded: bytes) -> ValueParts:
    known = dict(fields(encoded))
    return known.get(1, b"").decode(), bool(known.get(2)), known.get(3, b""), encoded


def to_value(kind: Type, value: Any) -> Value:
    return Value(kind.typename, True, _serialize(kind, value))


def kafka_record(topic: str, key: str, payload: str | bytes | bytearray) -> Value:
    """A `KafkaProducerRecord`: 1 key, 2 value_bytes, 3 topic."""
    if not topic:
        raise ValueError("A destination Kafka topic is missing")
    topic = checked(topic, str, KafkaProducerRecord, "topic")
    content = payload.encode() if isinstance(payload, str) else bytes(payload)
    value = field(b"\x12", content) if content else b""
    return Value(KAFKA_RECORD, True, text_field(b"\x0a", key) + value + text_field(b"\x1a", topic))


@lru_cache(maxsize=1024)
def value_head(typename: str, has_value: bool, length: int) -> bytes:
    """Returns all bytes of a `TypedValue` before its value."""
    head = text_field(b"\x0a", typename) + (b"\x10\x01" if has_value else b"")
    return head + b"\x1a" + varint(length) if length else head


def _serialize(kind: Type, value: Any) -> bytes:
    if kind is StringType and type(value) is str:
        return text_field(b"\x0a", value)
    if id(kind) in _NUMBERS:
        python, tag, layout = _NUMBERS[id(kind)]
        if type(value) is python and value:
            try:
                return layout.pack(tag, value)
            except struct.error:
                pass
    content = kind.serializer().serialize(value)
    return content if type(content) is bytes else bytes(checked(content, bytes, TypedValue, "value"))


def _deserialize(kind: Type, content: bytes) -> Any:
    if kind is StringType and 2 <= len(content) < 128 and content[:2] == b"\x0a%c" % (len(content) - 2):
        try:
            return content[2:].decode()
        except UnicodeDecodeError:
            pass
    if id(kind) in _NUMBERS:
        _, tag, layout = _NUMBERS[id(kind)]
        if len(content) == layout.size and content[0] == tag:
            return layout.unpack(content)[1]
    return kind.serializer().deserialize(content)


class OtherType(TypeError):
    """A state's stored value is not of its declared type. The handler adds the remedy."""

    def __init__(self, spec: Any, typename: str) -> None:
        super().__init__(f"Type mismatch: the stored value has the type {typename}")
        self.spec = spec
        self.typename = typename


def read_state(spec: Any, stored: ValueParts | None) -> Any:
    if stored is None or not stored[HAS_VALUE]:
        return None
    if stored[TYPENAME] != spec.type.typename:
        raise OtherType(spec, stored[TYPENAME])
    return _deserialize(spec.type, stored[CONTENT])


def to_state(kind: Type, value: Any) -> Value:
    try:
        return to_value(kind, value)
    except TypeError:
        scalar = to_builtin_scalar(value)
        if scalar is not value:
            return to_value(kind, scalar)
        # A type of the program's own may well be meant for such values.
        refusal = refusal_by_state(value) if kind.typename.startswith("io.statefun.types/") else None
        if refusal:
            raise refusal from None
        raise


class _Lazy:
    """Makes a message's `typed_value` a real `TypedValue` only when a program or the SDK asks for it."""

    packed: Any
    """A `Value`, or else that `TypedValue`."""

    @property
    def typed_value(self) -> Any:
        if type(self.packed) is Value:
            self.packed = TypedValue.FromString(self.packed.encoded)
        return self.packed

    @typed_value.setter
    def typed_value(self, value: Any) -> None:
        self.packed = value

    def value_typename(self) -> Any:
        return self.packed.typename

    def raw_value(self) -> Any:
        return self.packed.value if self.packed.has_value else None


class LazyMessage(_Lazy, Message):
    encoded_headers = b""
    """Only a record has headers."""
    time_zone: Zone | None = None
    """The application's time zone, if module.yaml names one."""
    unix_seconds: float | None = None
    """When the call that handles this message began."""

    def __init__(self, target_typename: str, target_id: str, typed_value: Value) -> None:
        if not target_id:
            raise ValueError("target_id can not be missing")
        self.target_typename = target_typename
        self.target_id = target_id
        self.packed = typed_value

    def is_type(self, tpe: Type) -> Any:
        return self.packed.typename == tpe.typename

    def as_type(self, tpe: Type) -> Any:
        return _deserialize(tpe, self.packed.value) if self.packed.has_value else None


class LazyEgressMessage(_Lazy, EgressMessage):
    def __init__(self, typename: str, typed_value: Value) -> None:
        self.typename = typename
        self.packed = typed_value


def encoded_value(message: Message | EgressMessage) -> Any:
    """The bytes of a message's `TypedValue`."""
    return (message.packed if isinstance(message, _Lazy) else message.typed_value).SerializeToString()
