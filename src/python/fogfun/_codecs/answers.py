"""The codecs of what an asked function returns.

A database's driver returns a bool as 1, a date as a text, or a decimal as a float. So a part that does not
fit its type is read as it would be in a web service's answer. A part that fits is stored as a field is.
"""

from __future__ import annotations

from contextvars import ContextVar
from datetime import datetime, time, timedelta
from typing import Any

from .._values.zones import Zone, in_zone, with_fixed_offset
from .annotations import Bound
from .codec import Codec, Mismatch
from .keys import KeyReader
from .outside import OutsideCodecs
from .stored import StoredCodecs

ZONE: ContextVar[Zone | None] = ContextVar("fogfun.answer_zone")
"""The application's zone, in which a time's text without an offset is read."""


class AnswerCodecs(StoredCodecs):
    def __init__(self, names: dict[str, Any]) -> None:
        super().__init__(names)
        self._strict = StoredCodecs(names)
        self._outside = _RowCodecs(names, _localise)

    def of(self, annotation: Any, bound: Bound | None = None) -> Codec:
        codec = super().of(annotation, bound)
        lenient = self._outside.of(annotation, bound)

        def dump(value: Any) -> Any:
            try:
                return codec.dump(value)
            except Mismatch as mismatch:
                try:
                    return codec.dump(lenient.load(self._outside.dump_any(value)))
                except Mismatch:
                    raise mismatch from None

        return codec._replace(dump=dump)

    def _of_union(self, hints: list[Any], bound: Bound) -> Codec:
        """An option that fits as it is comes before one that needs leniency."""
        return self._strict._of_union(hints, bound)


class _QuietKeyReader(KeyReader):
    def _warn_of_misspelling(self, plain: dict[str, Any]) -> None:
        """A function runs outside any object, at whose class the warning would be shown."""


class _RowCodecs(OutsideCodecs):
    """MariaDB's drivers return a time of day as a `timedelta`, so that stays until its type is known."""

    key_reader_type = _QuietKeyReader

    def dump_any(self, value: Any) -> Any:
        return value if isinstance(value, timedelta) else super().dump_any(value)

    def _of_scalar(self, cls: Any) -> Codec | None:
        codec = super()._of_scalar(cls)
        spell = str if cls is time else timedelta.total_seconds
        return codec and self._respelled(codec, lambda it: spell(it) if isinstance(it, timedelta) else it)


def _localise(time: datetime) -> datetime:
    return with_fixed_offset(in_zone(time, ZONE.get()))
