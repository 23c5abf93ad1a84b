"""The codecs of fields and of the arguments of calls.

Invariant: what `dump` accepts, `load` returns as an equal value. `dump` refuses a value that would lose data.
The exceptions are in a value that has no annotation of its own: there a tuple returns as a list.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from typing import Any, Callable

from .._windows import WeightedWindow, Window
from .annotations import Attribute, Attributes, Bound, Codecs, is_decimal
from .changes import Changed, find_change
from .codec import (
    ANY,
    SCALARS,
    Codec,
    Mismatch,
    Missing,
    convert,
    either,
    read_datetime,
    spelled,
    unchanged,
    union,
    write_datetime,
)
from .hints import signature
from .unused import UNUSED

ON_TIME: ContextVar[Callable[[str, datetime], datetime]] = ContextVar("fogfun.on_time")
"""If set, it gets the text and the value of each `datetime`, and returns the time to load."""


class StoredCodecs(Codecs):
    def _of_any(self) -> Codec:
        return Codec("any value", ANY, object, unchanged, _dump_any, is_optional=True)

    def _of_scalar(self, cls: Any) -> Codec | None:
        if is_decimal(cls):
            return spelled(cls, str, lambda plain: cls(str(plain)), str)
        return _SCALARS.get(cls)

    def _of_union(self, hints: list[Any], bound: Bound) -> Codec:
        options = [self.of(hint, bound) for hint in hints]
        return _union(options)

    def _of_attributes(self, cls: Any, attributes: Attributes) -> Codec:
        structure = _Structure(cls, attributes)
        return Codec(
            f"a `{cls.__name__}`", ("dataclass", cls, attributes), dict, structure.load, structure.dump
        )


class FieldCodecs(StoredCodecs):
    """JSON does not hold the `maxlen` of a deque, which would then grow without a bound."""

    def _of_collection(self, kind: type, item: Codec) -> Codec:
        codec = super()._of_collection(kind, item)

        def dump(items: Any) -> Any:
            if getattr(items, "maxlen", None) is not None:
                raise Mismatch("a deque without `maxlen`", items, "only a field's own default can set that")
            return codec.dump(items)

        return codec._replace(dump=dump) if kind is deque else codec


def with_maxlen(codec: Codec, maxlen: int) -> Codec:
    """Bounds the deque of a field. A longer stored one keeps its newest items."""

    def load(plain: Any) -> Any:
        items = codec.load(plain)
        return items if items is None else deque(items, maxlen)

    def dump(items: Any) -> Any:
        if getattr(items, "maxlen", None) not in (None, maxlen):
            raise Mismatch(f"a deque with `maxlen={maxlen}`", items, "only the field's default sets `maxlen`")
        return codec.dump(list(items) if isinstance(items, deque) else items)

    return codec._replace(load=load, dump=dump)


def _dump_any(value: Any) -> Any:
    """Refuses a key that would come back as a text."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise Mismatch("annotated as in `dict[int, …]`, or have only strings as keys", value)
            _dump_any(item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            _dump_any(item)
    return value


def _read_datetime(plain: Any) -> datetime:
    """An offset from before 1900 may have seconds, which only `fromisoformat` reads."""
    try:
        loaded = read_datetime(plain)
    except TypeError:
        loaded = datetime.fromisoformat(plain)
    if on_time := ON_TIME.get(None):
        return on_time(plain, loaded)
    return loaded


def _refusing(kind: Any, loses_data: Callable[[Any], bool], remedy: str) -> Codec:
    codec = SCALARS[kind]

    def dump(value: Any) -> Any:
        plain = codec.dump(value)
        if loses_data(value):
            raise Mismatch(codec.description, value, remedy)
        return plain

    return codec._replace(dump=dump)


def _is_too_long(duration: timedelta) -> bool:
    """Whether a float of seconds loses its microseconds."""
    return abs(duration.days) > 36_500 and duration.microseconds > 0


_SCALARS = {
    **SCALARS,
    datetime: spelled(datetime, str, _read_datetime, write_datetime),
    date: _refusing(
        date, lambda day: isinstance(day, datetime), "it would lose its time, so write `.date()`"
    ),
    time: _refusing(
        time,
        lambda value: value.tzinfo is not None and value.utcoffset() is None,
        "it would lose its zone, so write `.replace(tzinfo=None)`",
    ),
    timedelta: _refusing(timedelta, _is_too_long, "beyond a hundred years, it can have only whole seconds"),
}


def _union(options: list[Codec]) -> Codec:
    """The first option that fits decides. Of the dataclasses, that with the nearest keys comes first."""
    has_dataclass = any(option.shape[0] == "dataclass" for option in options)

    def load(plain: Any) -> Any:
        is_object = has_dataclass and isinstance(plain, dict)
        for option in sorted(options, key=lambda it: _distance(it, plain)) if is_object else options:
            try:
                return option.load(plain)
            except Mismatch:
                continue
        raise Mismatch(either(options), plain)

    def dump(value: Any) -> Any:
        changed = None
        for option in options:
            try:
                plain = option.dump(value)
            except Changed as error:
                changed = error
                continue
            except Mismatch:
                continue
            if find_change(value, load(plain)) is not None:
                raise Mismatch("distinct in JSON from the earlier types of its union", value)
            return plain
        raise changed or Mismatch(either(options), value)

    return union(options, load, dump)


def _distance(option: Codec, plain: dict[str, Any]) -> tuple[int, int]:
    """Returns how many keys the option does not know, and how many it misses."""
    if option.shape[0] != "dataclass":
        return 0, 0
    keys = option.shape[2].keys()
    return len(plain.keys() - keys), len(keys - plain.keys())


class Constructor:
    """Makes an object of a dataclass from the values of its attributes."""

    def __init__(self, cls: Any) -> None:
        self._cls = cls
        self._computed = [field.name for field in dataclasses.fields(cls) if not field.init]

    def __call__(self, values: dict[str, Any]) -> Any:
        if not self._computed:
            return self._cls(**values)
        made = self._cls(**{name: value for name, value in values.items() if name not in self._computed})
        for name in self._computed:
            if name in values:
                object.__setattr__(made, name, values[name])
        return made


class _Structure:
    """The stored form of a dataclass."""

    def __init__(self, cls: Any, attributes: Attributes) -> None:
        self._cls = cls
        self._attributes = attributes
        self._description = f"a `{cls.__name__}`"
        self._construct = Constructor(cls)
        self._storable = {cls} if _takes_its_attributes(cls) else set()
        if cls is Window:
            # Released programs keep a weighted window in such a field, and need only what all windows have.
            self._storable.add(WeightedWindow)
        # `dataclasses` compiles the `__init__` that it writes from a text.
        file = getattr(getattr(cls.__init__, "__code__", None), "co_filename", None)
        self._runs_own_code = hasattr(cls, "__post_init__") or file != "<string>"
        self._checks_undeclared = not self._runs_own_code and cls is not Window

    def load(self, plain: Any) -> Any:
        if not isinstance(plain, dict):
            raise Mismatch(self._description, plain)
        values = {}
        for name, key, codec, is_required in self._attributes.values():
            if key not in plain:
                key = self._former_key(name, key)
            if key in plain:
                stored = plain[key]
                values[name] = (
                    stored if type(stored) is codec.exact else convert(codec.load, stored, f".{name}")
                )
            elif is_required:
                raise Missing(codec, plain, name)
        loaded = self._construct(values)
        if self._runs_own_code or len(values) < len(plain):
            self._restore(loaded, dict(plain))
        return loaded

    def _former_key(self, name: str, key: str) -> str:
        """An attribute was stored under its name before it got a `Key`."""
        return key if name in self._attributes else name

    def _restore(self, loaded: Any, plain: dict[str, Any]) -> None:
        """Undoes what `__post_init__` has changed, and notes the stored attributes that the class lacks."""
        for attribute in self._attributes.values():
            key = attribute.key if attribute.key in plain else self._former_key(attribute.name, attribute.key)
            if key not in plain:
                continue
            stored = plain.pop(key)
            if self._runs_own_code and not _holds(loaded, attribute, stored):
                object.__setattr__(loaded, attribute.name, attribute.codec.load(stored))
        unused = UNUSED.get(None)
        if plain and unused:
            unused.add(loaded, plain)

    def dump(self, value: Any) -> dict[str, Any]:
        if type(value) not in self._storable:
            raise self._refusal(value)
        plain = {}
        for name, key, codec, _ in self._attributes.values():
            part = getattr(value, name)
            plain[key] = part if type(part) is codec.exact else convert(codec.dump, part, f".{name}")
        if self._checks_undeclared and len(getattr(value, "__dict__", ())) > len(plain):
            self._refuse_undeclared(value)
        if unused := UNUSED.get(None):
            plain.update(unused.of(value))
        return plain

    def _refusal(self, value: Any) -> Mismatch:
        name = self._cls.__name__
        if type(value) is self._cls:
            remedy = (
                f"`{name}(…)` must take its attributes and need nothing else, so give an `InitVar` a default"
            )
        elif isinstance(value, self._cls):
            remedy = (
                f"it would come back as a `{name}`, so write `{name} | {type(value).__name__}` as its type"
            )
        else:
            remedy = ""
        return Mismatch(self._description, value, remedy)

    def _refuse_undeclared(self, value: Any) -> None:
        declared = {attribute.name for attribute in self._attributes.values()}
        for name in vars(value):
            if name not in declared and not name.startswith("_") and not hasattr(self._cls, name):
                remedy = f"its `{name}` would not be stored, so declare that in the dataclass"
                raise Mismatch(self._description, value, remedy)


def _holds(loaded: Any, attribute: Attribute, stored: Any) -> bool:
    """An equal value stays, since `__post_init__` may have wrapped it in a `defaultdict`, for example."""
    try:
        return bool(attribute.codec.dump(getattr(loaded, attribute.name)) == stored)
    except (AttributeError, Mismatch):
        return False


def _takes_its_attributes(cls: Any) -> bool:
    try:
        signature(cls).bind(**{field.name: None for field in dataclasses.fields(cls) if field.init})
    except TypeError:
        return False
    return True
