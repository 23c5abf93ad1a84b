"""Finds the texts of a record's or an answer's JSON in which the node has replaced bytes that are not UTF-8.

Only a value that is annotated as a text counts. So a `°` in Latin-1 costs no reading if the method takes
other keys, or an untyped `dict`.
"""

from __future__ import annotations

from typing import Any

from .._values.states import JSON_TYPE
from .._values.typed import CONTENT, TYPENAME, ValueParts
from .annotations import ModelType
from .codec import Codec
from .outside import OutsideCodecs

_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"
_ENCODED_REPLACEMENT = _REPLACEMENT.encode()


class Garbled(Exception):
    """A text has a replaced character. It is not a `Mismatch`, after which a union would try other types."""

    def __init__(self, value: Any) -> None:
        # The node leaves the replacement character out of a reason.
        self.shown = f"{value!r:.80}".replace(_REPLACEMENT, "?")
        super().__init__(f"{self.shown} is not UTF-8: let the device send UTF-8")


def has_replacement(payload: ValueParts) -> bool:
    return _ENCODED_REPLACEMENT in payload[CONTENT] and payload[TYPENAME] == JSON_TYPE


class TextCheckingCodecs(OutsideCodecs):
    """Raises `Garbled` for a text with a replaced character. That check is too slow for every record."""

    def _of_scalar(self, cls: Any) -> Codec | None:
        codec = super()._of_scalar(cls)
        return _checking(codec) if codec and cls is str else codec

    def _of_model(self, model: ModelType) -> Codec:
        return _checking(super()._of_model(model))


def checking_answers(codec: Codec, checker: Codec) -> Codec:
    """Lets `codec` refuse a garbled answer. `checker` is the same type's codec from `TextCheckingCodecs`."""

    def load(plain: Any) -> Any:
        try:
            return checker.load(plain)
        except Garbled as garbled:
            raise ValueError(f"{garbled.shown} is not UTF-8: ask for `bytes`, and decode them") from None

    return codec._replace(load=load)


def _checking(codec: Codec) -> Codec:
    def load(plain: Any) -> Any:
        value = codec.load(plain)
        if _REPLACEMENT in str(value):
            raise Garbled(value)
        return value

    return codec._replace(load=load, exact=None)
