"""Turns Python's ordinary values into those that JSON has: texts, numbers, bools, lists and dictionaries.

A message may change its form on the way, since its receiver reads JSON anyway. A state may not: the same code
reads it back, and would fail only at a later call.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
import math
import sys
from collections import deque
from typing import Any

from .json import json_writer, read_json, tree_writer
from .sent import refuse_sent

_BASIC = (dict, str, float, int, list, bytes, bytearray, tuple, type(None))


def to_plain(value: Any) -> Any:
    """Returns the plain form of a value, but not of its parts. A value without one stays as it is."""
    if isinstance(value, _BASIC):
        return value
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, enum.Enum):
        return to_plain(value.value)
    if _is_of(value, "decimal", "Decimal"):
        return float(value)
    if _is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, deque):
        return list(value)
    if _is_of(value, "numpy", "datetime64") or _is_of(value, "uuid", "UUID"):
        return str(value)
    if _is_of(value, "numpy", "ndarray"):
        return list(value) if value.ndim else to_plain(value[()])
    if is_model(type(value)):
        return read_json(value.model_dump_json(by_alias=True).encode())
    return to_builtin_scalar(value)


def is_model(cls: Any) -> bool:
    """Whether a class is a model of Pydantic 2. A program that has one has imported Pydantic itself."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return hasattr(base, "model_validate_json") and base in getattr(cls, "__mro__", ())


def to_builtin_scalar(value: Any) -> Any:
    """Returns the equal bool or number for one of numpy's. Any other value stays as it is."""
    if not _is_of(value, "numpy", "generic") or value.dtype.kind not in "biuf":
        return value
    return float(value) if value.dtype.kind == "f" else value.item()


def without_nan(value: Any) -> Any:
    """Puts `None` for each field of an InfluxDB point that is NaN or infinite. Other values stay."""
    if not isinstance(value, dict) or "measurement" not in value:
        return value
    fields = to_plain(value.get("fields"))
    if not isinstance(fields, dict):
        return value
    return {**value, "fields": {key: _finite(to_plain(field)) for key, field in fields.items()}}


def _finite(field: Any) -> Any:
    return None if isinstance(field, float) and not math.isfinite(field) else field


def refusal_by_state(value: Any) -> TypeError | None:
    """Returns the error for a value that a message can carry, but a state cannot return."""
    kind = type(value).__name__
    if isinstance(value, (datetime.date, datetime.time)):
        remedy = f"store `value.isoformat()`, and read it with `{kind}.fromisoformat`"
    elif isinstance(value, enum.Enum):
        remedy = f"store `value.value`, and read it with `{kind}(stored)`"
    elif _is_of(value, "decimal", "Decimal"):
        remedy = "store `str(value)`, and read it with `Decimal(stored)`"
    elif _is_dataclass(value):
        remedy = f"store `dataclasses.asdict(value)`, and read it with `{kind}(**stored)`"
    elif is_model(type(value)):
        remedy = f'store `value.model_dump(mode="json")`, and read it with `{kind}.model_validate(stored)`'
    elif _is_of(value, "numpy", "ndarray"):
        remedy = "store `value.tolist()`, and read it with `numpy.array(stored)`"
    else:
        return None
    return TypeError(f"this state cannot return a `{kind}` as it was: {remedy}")


def _part_of_message(value: Any) -> Any:
    plain = to_plain(value)
    if plain is value:
        raise _no_json(value)
    return plain


def _part_of_state(value: Any) -> Any:
    scalar = to_builtin_scalar(value)
    if scalar is value:
        raise refusal_by_state(value) or _no_json(value)
    return scalar


def _no_json(value: Any) -> TypeError:
    refuse_sent(value)
    if isinstance(value, datetime.timedelta):
        remedy = "write `value.total_seconds()`"
    elif isinstance(value, (set, frozenset)):
        remedy = "write `sorted(value)`"
    elif isinstance(value, deque):
        remedy = "write `list(value)`, or annotate it as a `deque`"
    elif isinstance(value, (bytes, bytearray)):
        remedy = "write `value.decode()` or `value.hex()`"
    else:
        remedy = "turn it into a string, a number, a list or a dictionary"
    return TypeError(f"Object of type {type(value).__name__} is not JSON serializable: {remedy}")


def _is_dataclass(value: Any) -> bool:
    return dataclasses.is_dataclass(value) and not isinstance(value, type)


def _is_of(value: Any, module: str, name: str) -> bool:
    """Imports nothing: a program that has such a value has imported its module."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


message_json = json_writer(_part_of_message)
state_json = json_writer(_part_of_state)
message_tree_json = tree_writer(_part_of_message)
state_tree_json = tree_writer(_part_of_state)
