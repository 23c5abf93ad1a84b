"""The codecs of records and of results. A record is read as its sender meant it.

A result is written as a field of its type is stored. Where it has no annotation, as in a `dict` or a reply,
the type of its value takes that place.
"""

from __future__ import annotations

import dataclasses
import enum
import json
import math
from collections import deque
from datetime import date, datetime, time, timedelta, timezone
from functools import cached_property
from typing import Any, Callable

from .._values.plain import to_plain
from .annotations import Attributes, Bound, Codecs, ModelType, add_attribute, is_decimal
from .codec import (
    ANY,
    BASE64,
    SCALARS,
    Codec,
    Convert,
    Mismatch,
    Missing,
    Shape,
    convert,
    either,
    in_stable_order,
    parse_text,
    read_datetime,
    spelled,
    unchanged,
    union,
    write_datetime,
)
from .keys import NOT_NUMBERS, KeyReader
from .models import Invalid, StrictCodecs, model_codec
from .stored import Constructor

_PLAIN = {str, float, int, bool, type(None)}
_UNIX_SECONDS_MAX = 253_402_300_799


class OutsideCodecs(Codecs):
    key_reader_type = KeyReader

    def __init__(
        self, names: dict[str, Any], localise: Convert = unchanged, *, respells: bool = True
    ) -> None:
        """`localise` gets each datetime that is loaded. With `respells`, rare spellings are read too."""
        super().__init__(names)
        self._respells = respells
        self._localise = localise
        self._strict = StrictCodecs(names)
        self._writers: dict[type, list[tuple[str, str, Convert]]] = {}

    def _of_any(self) -> Codec:
        return Codec("any value", ANY, object, unchanged, self.dump_any, is_optional=True)

    def _of_any_key(self) -> Codec:
        def dump(key: Any) -> Any:
            plain = self.dump_any(key)
            if not isinstance(plain, (str, int, float)):
                raise Mismatch("a string", key)
            return plain

        return self.of(str)._replace(dump=dump)

    def _of_scalar(self, cls: Any) -> Codec | None:
        if cls is datetime:
            codec = spelled(cls, str, lambda plain: self._localise(_read_moment(plain)), write_datetime)
            return self._respelled(codec, _from_finer_time)
        if is_decimal(cls):
            return spelled(cls, str, lambda plain: _read_decimal(cls, plain), str)
        if cls is bool:
            return self._respelled(_lenient(SCALARS[bool]), _without_fraction)
        scalar = SCALARS.get(cls)
        return _lenient(scalar) if scalar and cls is not bytes else scalar

    def _of_model(self, model: ModelType) -> Codec:
        return model_codec(model)

    def _of_optional(self, codec: Codec) -> Codec:
        return self._respelled(super()._of_optional(codec), lambda it: None if it in NOT_NUMBERS else it)

    def _of_collection(self, kind: type, item: Codec) -> Codec:
        """A record whose list fits in part is meant for the method, so it is not skipped."""
        codec = super()._of_collection(kind, item)

        def load(plain: Any) -> Any:
            try:
                return codec.load(plain)
            except Mismatch as mismatch:
                is_missing = isinstance(mismatch, Missing)
                lacks_value = is_missing or mismatch.value is None or mismatch.value in NOT_NUMBERS
                if not lacks_value or not isinstance(plain, list) or not any(_fits(item, it) for it in plain):
                    raise
                found = mismatch.value.get(mismatch.key) if isinstance(mismatch, Missing) else mismatch.value
                default = ", with the default `None`" if is_missing else ""
                partial = Mismatch(mismatch.expected, found, f"add `| None` to its type{default}")
                partial.path = mismatch.path
                raise partial from None

        return codec._replace(load=load)

    def _of_row(self, cls: Any, items: list[Codec]) -> Codec:
        """Also reads a JSON object by its names."""
        codec = super()._of_row(cls, items)
        attributes: Attributes = {}
        for name, item in zip(cls._fields, items):
            add_attribute(attributes, name, item, is_required=name not in cls._field_defaults)
        keys = self.key_reader_type(cls.__name__, attributes)

        def load(plain: Any) -> Any:
            return cls(**keys.read(plain)) if isinstance(plain, dict) else codec.load(plain)

        return codec._replace(load=load)

    def _respelled(self, codec: Codec, respell: Convert) -> Codec:
        """Gives a value that does not fit a second try in another spelling."""

        def load(plain: Any) -> Any:
            try:
                return codec.load(plain)
            except Mismatch as mismatch:
                if (other := respell(plain)) is plain:
                    raise
                try:
                    return codec.load(other)
                except Mismatch:
                    raise mismatch from None

        return codec._replace(load=load) if self._respells else codec

    @cached_property
    def _without_respelling(self) -> OutsideCodecs:
        return type(self)(self._names, self._localise, respells=False) if self._respells else self

    def _of_choice(self, values: dict[Any, Any]) -> Codec:
        return _lenient(super()._of_choice(values))

    def _of_union(self, hints: list[Any], bound: Bound) -> Codec:
        """An option that fits as it is comes before one that needs leniency: `"7"` is no `float | str`.

        A rare spelling comes last: `1.0` is a text for `bool | str`.
        """
        options = [self.of(hint, bound) for hint in hints]
        strict = [self._strict.of(hint, bound) for hint in hints]
        description = either(options)
        usual = [self._without_respelling.of(hint, bound) for hint in hints]
        load = _first_fitting(description, [it.load for it in strict], [it.load for it in usual + options])
        dump = _first_fitting(description, [it.dump for it in strict], [it.dump for it in options])
        return union(options, load, dump)

    def _of_attributes(self, cls: Any, attributes: Attributes) -> Codec:
        description = f"a `{cls.__name__}`"
        construct = Constructor(cls)
        keys = self.key_reader_type(cls.__name__, attributes)

        def load(plain: Any) -> Any:
            if not isinstance(plain, dict):
                raise Mismatch(description, plain)
            return construct(keys.read(plain))

        def dump(value: Any) -> dict[str, Any]:
            if not isinstance(value, cls):
                raise Mismatch(description, value)
            parts = attributes.values()
            return {
                key: convert(codec.dump, getattr(value, name), f".{name}") for name, key, codec, _ in parts
            }

        return Codec(description, ("dataclass", cls, attributes), dict, load, dump)

    def dump_any(self, value: Any) -> Any:
        """Returns the plain form of a value by its own type. One that has none stays as it is."""
        if type(value) in _PLAIN:
            return value
        if isinstance(value, dict):
            return {self.dump_any(key): self.dump_any(item) for key, item in value.items()}
        if isinstance(value, (list, tuple, deque)):
            return list(map(self.dump_any, value))
        if isinstance(value, (set, frozenset)):
            return in_stable_order(map(self.dump_any, value))
        if isinstance(value, enum.Enum):
            return self.dump_any(value.value)
        if isinstance(value, (datetime, date, time)):
            return value.isoformat()
        if isinstance(value, timedelta):
            return value.total_seconds()
        if isinstance(value, (bytes, bytearray)):
            return value.hex()
        if is_decimal(type(value)):
            return str(value)
        if dataclasses.is_dataclass(value) and not isinstance(value, type):
            return {key: dump(getattr(value, name)) for name, key, dump in self._writers_of(type(value))}
        plain = to_plain(value)
        return value if plain is value else self.dump_any(plain)

    def _writers_of(self, cls: Any) -> list[tuple[str, str, Convert]]:
        """Returns the name, the key and the `dump` of each attribute. Of its type, only a `Key` counts."""
        if cls not in self._writers:
            self._writers[cls] = [self._writer(cls, field.name) for field in dataclasses.fields(cls)]
        return self._writers[cls]

    def _writer(self, cls: Any, name: str) -> tuple[str, str, Convert]:
        try:
            codec = OutsideCodecs(self._names).of_attribute(cls, name, {})
        except TypeError:
            return name, name, self.dump_any
        dump = codec.dump if _has_base64(codec.shape) else self.dump_any
        return name, name if codec.key is None else codec.key, dump


def _has_base64(shape: Shape) -> bool:
    parts = () if shape[0] in ("choice", "enum", "dataclass", "model") else shape[1:]
    return shape == BASE64.shape or any(map(_has_base64, parts))


def _read_moment(plain: Any) -> datetime:
    """A number that as seconds would lie beyond the year 9999 counts milliseconds."""
    number = parse_text([float], plain) if isinstance(plain, str) else plain
    is_milliseconds = type(number) in (int, float) and number > _UNIX_SECONDS_MAX
    return read_datetime(number / 1000 if is_milliseconds else plain)


def _from_finer_time(plain: Any) -> Any:
    """A number that as milliseconds would lie beyond the year 9999 counts microseconds, or nanoseconds."""
    number = parse_text([int, float], plain) if isinstance(plain, str) else plain
    if type(number) not in (int, float) or not 1000 * _UNIX_SECONDS_MAX < number < 2**64:
        return plain
    microseconds = number if number <= 1_000_000 * _UNIX_SECONDS_MAX else number // 1000
    return (datetime.fromtimestamp(0, timezone.utc) + timedelta(microseconds=microseconds)).isoformat()


def _without_fraction(plain: Any) -> Any:
    number = parse_text([float], plain) if isinstance(plain, str) else plain
    return int(number) if type(number) is float and number.is_integer() else plain


def _fits(codec: Codec, plain: Any) -> bool:
    try:
        codec.load(plain)
    except Mismatch:
        return False
    return True


def _read_decimal(cls: Any, plain: Any) -> Any:
    number = cls(str(plain))
    if not math.isfinite(number):
        raise ValueError
    return number


def _lenient(codec: Codec) -> Codec:
    """Takes in JSON what a whole payload takes, such as `"21.5"` for a number or `1` for a bool."""
    kinds = (int, float) if codec.plain is int else (codec.plain,)

    def load(plain: Any) -> Any:
        try:
            return codec.load(plain)
        except Mismatch as mismatch:
            if not isinstance(plain, (str, int, float)):
                raise
            try:
                return codec.load(parse_text(kinds, plain if isinstance(plain, str) else json.dumps(plain)))
            except Mismatch:
                raise mismatch from None

    return codec._replace(load=load)


def _first_fitting(description: str, strict: list[Convert], lenient: list[Convert]) -> Callable[[Any], Any]:
    def first(value: Any) -> Any:
        for check, function in zip(strict, lenient):
            try:
                check(value)
                return function(value)
            except Mismatch:
                continue
        missing = None
        refusals: dict[str, str] = {}
        for function in lenient:
            try:
                return function(value)
            except Missing as error:
                missing = missing or error
            except Invalid as error:
                refusals[error.expected] = error.remedy
            except Mismatch:
                continue
        if refusals:
            raise Invalid(description, value, "; ".join(refusals.values()))
        raise missing or Mismatch(description, value)

    return first
