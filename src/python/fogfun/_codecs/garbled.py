"""Finds the texts of a record's or an answer's JSON in which the node has replaced bytes that are not UTF-8.

Only a value that is annotated as a text counts, and a key that stands for a declared one. So a `°` in Latin-1
costs no reading if the method takes other keys, or an untyped `dict`.
"""

from __future__ import annotations

from typing import Any, Iterable

from .._values.typed import BUILT_IN, CONTENT, TYPENAME, ValueParts
from .annotations import ModelType
from .codec import Codec, unchanged
from .keys import KeyReader
from .outside import OutsideCodecs

_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"
_ENCODED_REPLACEMENT = _REPLACEMENT.encode()


class Garbled(Exception):
    """A text has a replaced character. It is not a `Mismatch`, after which a union would try other types."""

    def __init__(self, value: Any, prefix: str = "") -> None:
        # The node leaves the replacement character out of a reason.
        self.shown = f"{prefix}{value!r:.80}".replace(_REPLACEMENT, "?")
        super().__init__(f"{self.shown} has a character that is not UTF-8: let the device send UTF-8")


def has_replacement(payload: ValueParts) -> bool:
    """The node repairs JSON of any type, such as that of a request or of an ingress's own `valueType`."""
    return _ENCODED_REPLACEMENT in payload[CONTENT] and payload[TYPENAME] not in BUILT_IN


class _CheckingKeyReader(KeyReader):
    def read(self, plain: dict[str, Any]) -> dict[str, Any]:
        _check_keys((attribute.key for attribute in self._attributes.values()), plain)
        return super().read(plain)


class TextCheckingCodecs(OutsideCodecs):
    """Raises `Garbled` for a text with a replaced character. That check is too slow for every record."""

    key_reader_type = _CheckingKeyReader

    def _of_scalar(self, cls: Any) -> Codec | None:
        codec = super()._of_scalar(cls)
        return _checking(codec) if codec and cls is str else codec

    def _of_any_key(self) -> Codec:
        """An untyped `dict` gets the replaced character in its keys, as in its values."""
        return super()._of_any_key()._replace(load=unchanged)

    def _of_choice(self, values: dict[Any, Any]) -> Codec:
        codec = super()._of_choice(values)

        def load(plain: Any) -> Any:
            if isinstance(plain, str) and _REPLACEMENT in plain:
                raise Garbled(plain)
            return codec.load(plain)

        return codec._replace(load=load, exact=None)

    def _of_model(self, model: ModelType) -> Codec:
        codec = _checking(super()._of_model(model))

        def load(plain: Any) -> Any:
            value = codec.load(plain)
            _check_keys_of_models(value, plain)
            return value

        return codec._replace(load=load)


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


def _check_keys(declared: Iterable[str], plain: dict[str, Any]) -> None:
    """Refuses a garbled key that differs from a missing one only beyond ASCII. A default would hide it."""
    missing = {_ascii_part(key) for key in declared if not key.isascii() and key not in plain}
    for key in plain:
        if _REPLACEMENT in key and _ascii_part(key) in missing:
            raise Garbled(key, "the key ")


def _check_keys_of_models(value: Any, plain: Any) -> None:
    """Checks the keys of each of Pydantic's models within `value`, which was read from `plain`."""
    if isinstance(value, (list, tuple)) and isinstance(plain, list):
        for item, plain_item in zip(value, plain):
            _check_keys_of_models(item, plain_item)
    elif isinstance(value, dict) and isinstance(plain, dict):
        for item, plain_item in zip(value.values(), plain.values()):
            _check_keys_of_models(item, plain_item)
    elif hasattr(type(value), "model_fields") and isinstance(plain, dict):
        names = {field.alias or name: name for name, field in type(value).model_fields.items()}
        _check_keys(names, plain)
        for key, name in names.items():
            _check_keys_of_models(getattr(value, name), plain.get(key))


def _ascii_part(key: str) -> bytes:
    return key.encode("ascii", errors="ignore")
