"""The advice to read a parameter or an attribute under another key, in a form that can be pasted."""

from __future__ import annotations

import json
from typing import Any

_NAMED_TYPES = {"bool", "int", "float", "str", "bytes", "Decimal", "datetime", "date", "time", "timedelta"}


def advise_key(key: str, shape: tuple[Any, ...] | None = None) -> str:
    """`shape` is that of the value's codec. The key is written as in JSON, so it cannot break a line."""
    marker = f"Key({json.dumps(key, ensure_ascii=False)})"
    if annotation := shape and _annotation(shape):
        edit = f"write `Annotated[{annotation}, {marker}]` as its type"
    else:
        edit = f"annotate its type with `{marker}`"
    return f"{edit}, with `from typing import Annotated` and `from fogfun import Key`"


def _annotation(shape: tuple[Any, ...]) -> str | None:
    if shape[0] == "optional":
        present = _annotation(shape[1])
        return present and f"{present} | None"
    if shape[0] == "dataclass":
        return str(shape[1].__name__)
    return shape[0] if shape[0] in _NAMED_TYPES else None
