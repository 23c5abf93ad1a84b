"""Reads JSON with keys that are not UTF-8, if none of them concerns its reader.

src/objects/garbled_keys.rs is the twin, and has the table of outcomes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any

from .codec import ANY, Mismatch, RowShape, Shape

# What decoding with `surrogateescape` makes of a byte that is not UTF-8.
_ESCAPED_BYTE = re.compile("[\udc80-\udcff]")


class GarbledKey(Mismatch):
    def __init__(self, key: str) -> None:
        super().__init__("UTF-8", key)

    def __str__(self) -> str:
        key = ascii(self.value.encode(errors="surrogateescape"))[2:-1]
        return f"the JSON key `{key:.40}` is not UTF-8: let the device send UTF-8"


def read_with_garbled_keys(
    content: bytes, whole: Shape | None, fields: Iterable[tuple[str, Shape]] = ()
) -> Any:
    """`whole` is the type that takes all of the JSON, and `fields` are those that take one key each."""
    plain = json.loads(content.decode(errors="surrogateescape"))
    needed = [*_needed_by_fields(plain, fields), *(_needed_keys(plain, whole) if whole else ())]
    if needed:
        raise GarbledKey(needed[0])
    return plain


def _needed_keys(plain: Any, shape: Shape) -> Iterator[str]:
    kind, *parts = shape
    if kind in ("Any", "model"):
        yield from _needed_keys(plain, ("union", ("dict", ANY, ANY), ("list", ANY)))
    elif kind in ("optional", "union"):
        for option in parts:
            yield from _needed_keys(plain, option)
    elif kind == "dataclass":
        yield from _needed_by_fields(plain, ((key, it.codec.shape) for key, it in parts[1].items()))
    elif isinstance(shape, RowShape) and isinstance(plain, dict):
        yield from _needed_by_fields(plain, zip(shape.cls._fields, parts))
    elif kind == "dict" and isinstance(plain, dict):
        yield from filter(_ESCAPED_BYTE.search, plain)
        yield from _needed_keys(list(plain.values()), ("list", parts[1]))
    elif kind in ("list", "set", "tuple") and isinstance(plain, list):
        for item, item_shape in zip(plain, parts if kind == "tuple" else parts * len(plain)):
            yield from _needed_keys(item, item_shape)


def _needed_by_fields(plain: Any, fields: Iterable[tuple[str, Shape]]) -> Iterator[str]:
    if not isinstance(plain, dict):
        return
    for key, shape in fields:
        if key in plain:
            yield from _needed_keys(plain[key], shape)
        elif not key.isascii():
            yield from filter(_ESCAPED_BYTE.search, plain)
