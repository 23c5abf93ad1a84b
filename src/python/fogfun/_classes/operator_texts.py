"""Reads the text that an operator gives for a field, with `state set`, `state import` or on the page.

A time without an offset gets the application's zone, so that a method can compare it with `self.now`. The
exceptions serve fields that work with naive times, and exports, which must come back as they were:

    the field's value has     the new time stays naive
    a naive time              always
    only times with a zone    if it is the default, which `state delete` sends
    no time                   if the default is naive, or if the time has the form that an export writes

This also holds for the times within a list or a dataclass.

A dataclass would ignore a misspelt key, and give the attribute its default. So a text may have a key that its
dataclass lacks only if the stored value has it too. Such a key then stays stored.
"""

from __future__ import annotations

import re
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import lru_cache
from typing import Any, Callable, Iterator

from .._codecs.codec import Mismatch, convert, parse_text
from .._codecs.stored import ON_TIME
from .._codecs.unused import UnusedAttributes, collect_unused
from .._values.json import read_json
from .._values.typed import ValueParts
from .fields import StoredField
from .readers import localise

# A spreadsheet saves the fraction with its own decimal mark.
_EXPORTED_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d([.,]\d+)?"


def assign_text(field: StoredField, instance: Any, text: str | None, held: ValueParts | None) -> None:
    """`held` is the value that the text replaces."""
    with collect_unused() as unused:
        value = _read_text(field, text, held)
        _refuse_new_keys(field, unused, held)
        field.assign(instance, value)


def check_text(field: StoredField, text: str | None, held: ValueParts | None) -> None:
    """Raises what `assign_text` would raise."""
    with collect_unused() as unused:
        value = _read_text(field, text, held)
    _refuse_new_keys(field, unused, held)
    if value is not None:
        field.pack(value)


def _refuse_new_keys(field: StoredField, unused: UnusedAttributes, held: ValueParts | None) -> None:
    given = unused.keys()
    if not given:
        return

    # An operator must be able to replace a value that no longer loads.
    with collect_unused() as stored, suppress(Exception):
        field.load(held)
    stored_keys = set(stored.keys())
    for cls, key in given:
        if (cls, key) not in stored_keys:
            raise ValueError(
                f"`{field.attribute}` has the key `{key}`, which `{cls.__name__}` does not declare"
            )


def _read_text(field: StoredField, text: str | None, held: ValueParts | None) -> Any:
    @lru_cache(maxsize=1)
    def known_times() -> tuple[_StoredTimes, _StoredTimes]:
        return _StoredTimes(field, held), _StoredTimes(field, field.default)

    def stays_naive(written: str) -> bool:
        value, default = known_times()
        if value.naive_texts:
            return True
        if value.has_zone:
            return written in default.naive_texts
        return bool(default.naive_texts or re.fullmatch(_EXPORTED_TIME, written))

    def with_zone(written: str, time: datetime) -> datetime:
        return time if time.tzinfo or stays_naive(written) else localise(time)

    with _on_time(with_zone):
        return _value_of(field, text)


class _StoredTimes:
    """The kinds of time within one stored value."""

    def __init__(self, field: StoredField, stored: ValueParts | None) -> None:
        self.has_zone = False
        self.naive_texts: set[str] = set()
        if stored:
            # An operator must be able to replace a value that no longer loads.
            with _on_time(self._note), suppress(Exception):
                field.load(stored)

    def _note(self, written: str, time: datetime) -> datetime:
        """Ignores a naive time in another form than a class stores. An unchecked edit has left it."""
        if time.tzinfo:
            self.has_zone = True
        elif re.fullmatch(_EXPORTED_TIME, written):
            self.naive_texts.add(written)
        return time


@contextmanager
def _on_time(function: Callable[[str, datetime], datetime]) -> Iterator[None]:
    outer = ON_TIME.set(function)
    try:
        yield
    finally:
        ON_TIME.reset(outer)


def _value_of(field: StoredField, text: str | None) -> Any:
    """Reads a text as `fogfun state export` writes it, or as the page shows a bool."""
    codec = field.codec
    if text is None:
        return convert(codec.load, None, field.attribute)
    if codec.plain is bool and text.lower() in ("yes", "no"):
        return text.lower() == "yes"
    if field.is_json:
        # A text that the field takes needs no quotes.
        with suppress(ValueError, Mismatch):
            return codec.load(read_json(text.encode()))
        with suppress(Mismatch):
            return codec.load(text)
        try:
            plain = read_json(text.encode())
        except ValueError:
            raise ValueError(
                f"`{field.attribute}` must be {codec.description} in JSON, but is {text!r:.80}"
            ) from None
    elif codec.is_optional and text in ("null", "None") and codec.shape[1] != ("str",):
        plain = None
    elif codec.plain is float:
        plain = text
        with suppress(ValueError):
            plain = float(text)
    else:
        plain = parse_text([int, float] if codec.plain is int else [codec.plain], text)
    return convert(codec.load, plain, field.attribute)
