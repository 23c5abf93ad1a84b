"""Finds the part of a value that has changed on its way through JSON.

`==` is not enough. It does not name the part, and in Python a time within a change of summer time equals no
time of another zone, not even itself with a fixed offset.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from datetime import datetime
from typing import Any, NamedTuple

from .._values.plain import is_model
from .._values.zones import with_fixed_offset
from .codec import Mismatch


class Changed(Mismatch):
    """A value has its declared type, but would not come back from JSON as it is."""

    # A dead letter names the module of its exception.
    __module__ = Mismatch.__module__


def find_change(before: Any, after: Any) -> str | None:
    """Returns the path of the first part that differs, such as `.rooms[0]`. That of the whole is empty."""
    if hasattr(before, "_fields") and hasattr(after, "_fields") and type(before) is not type(after):
        return ""
    if _comparable(before) == _comparable(after):
        return None

    if isinstance(before, (set, frozenset)) and isinstance(after, (set, frozenset)):
        gained = after - before
        are_kept = all(any(find_change(old, new) is None for new in gained) for old in before - after)
        return None if are_kept and len(before) == len(after) else ""

    old_parts = _parts(before)
    new_parts = _parts(after)
    if _kind(before) is not _kind(after) or not old_parts or len(old_parts) != len(new_parts):
        return ""

    for old, new in zip(old_parts, new_parts):
        change = find_change(old.value, new.value)
        if change is not None:
            return old.path + change
    return None


def _comparable(value: Any) -> Any:
    has_zone = isinstance(value, datetime) and value.utcoffset() is not None
    return with_fixed_offset(value) if has_zone else value


def _kind(value: Any) -> type:
    """A `defaultdict` equals a plain dictionary."""
    return dict if isinstance(value, dict) else type(value)


class _Part(NamedTuple):
    path: str
    value: Any


def _parts(value: Any) -> list[_Part]:
    """A key of a dictionary is a part too."""
    if isinstance(value, dict):
        return [_Part(f"[{key!r}]", part) for key, item in value.items() for part in (key, item)]
    if isinstance(value, (list, tuple, deque)):
        return [_Part(f"[{index}]", item) for index, item in enumerate(value)]
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        names = [field.name for field in dataclasses.fields(value) if field.compare]
        return [_Part(f".{name}", getattr(value, name)) for name in names]
    if is_model(type(value)):
        parts = {name: getattr(value, name, None) for name in type(value).model_fields}
        parts.update(value.model_extra or {})
        parts.update(value.__pydantic_private__ or {})
        return [_Part(f".{name}", part) for name, part in parts.items()]
    return []
