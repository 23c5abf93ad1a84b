"""Reads the text that an operator gives for a field, with `state set`, `state import` or on the page.

A time without an offset gets the application's zone, so that a method can compare it with `self.now`. It
stays naive if the field works with naive times, or if an export has written it, which must come back as it
was. Both rules also hold for the times within a list or a dataclass.
"""

from __future__ import annotations

import re
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import lru_cache
from typing import Any, Callable, Iterator

from .._codecs.codec import Mismatch, convert, parse_text
from .._codecs.stored import ON_NAIVE
from .._values.json import read_json
from .._values.typed import ValueParts
from .fields import StoredField
from .readers import localise

# A spreadsheet saves the fraction with its own decimal mark.
_EXPORTED_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d([.,]\d+)?"


def read_text(field: StoredField, text: str | None, held: ValueParts | None) -> Any:
    """`held` is the field's stored value."""

    @lru_cache(maxsize=1)
    def is_naive_field() -> bool:
        return _has_naive_time(field, held) or _has_naive_time(field, field.default)

    def with_zone(written: str, time: datetime) -> datetime:
        return time if re.fullmatch(_EXPORTED_TIME, written) or is_naive_field() else localise(time)

    with _on_naive(with_zone):
        return _value_of(field, text)


def _has_naive_time(field: StoredField, stored: ValueParts | None) -> bool:
    """Ignores a time in another form than a class stores. An unchecked edit of the state has left it."""
    texts = []

    def note(written: str, time: datetime) -> datetime:
        texts.append(written)
        return time

    # An operator must be able to replace a value that no longer loads.
    with _on_naive(note), suppress(Exception):
        field.load(stored)
    return any(re.fullmatch(_EXPORTED_TIME, text) for text in texts)


@contextmanager
def _on_naive(function: Callable[[str, datetime], datetime]) -> Iterator[None]:
    outer = ON_NAIVE.set(function)
    try:
        yield
    finally:
        ON_NAIVE.reset(outer)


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
