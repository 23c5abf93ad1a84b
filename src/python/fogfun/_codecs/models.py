"""The codecs of Pydantic's models. A model reads and writes itself, so its aliases and validators apply.

No field has a model, because a validator could change or refuse a value that is already stored.
"""

from __future__ import annotations

import json
import sys
from functools import cached_property
from typing import Any

from .._values.json import read_json
from .annotations import ModelType
from .changes import Changed, find_change
from .codec import Codec, Mismatch
from .stored import StoredCodecs

# How many of a model's errors a reason lists. Chosen: they fit into the summary that the node gets.
_ERRORS_MAX = 3
_UNCHANGED = "a model that reads its own JSON back unchanged"


class Invalid(Mismatch):
    """A model has refused a value. The `remedy` names the fields, and says why."""

    def __str__(self) -> str:
        return f"`{self.path}` is not {self.expected}: {self.remedy}"


def model_codec(model: ModelType) -> Codec:
    converter = _ModelConverter(model)
    return Codec(converter.description, ("model", model), object, converter.load, converter.dump)


class _ModelConverter:
    """Builds Pydantic's adapters at their first use, because a model may refer to a later class."""

    def __init__(self, model: ModelType) -> None:
        self.description = " or ".join(f"a valid `{cls.__name__}`" for cls in model.classes)
        self._model = model
        self._pydantic = sys.modules["pydantic"]

    def load(self, plain: Any) -> Any:
        try:
            return self._validate(plain)
        except self._pydantic.ValidationError as error:
            raise self._invalid(plain, error) from None

    def dump(self, value: Any) -> Any:
        """Writes only the fields of a declared model. A value of another type is validated first."""
        if not isinstance(value, self._model.classes):
            try:
                value = self._reader.validate_python(value, from_attributes=True)
            except self._pydantic.ValidationError as error:
                raise self._invalid(value, error) from None

        # The adapter of a whole union may write all fields of a subclass.
        for cls in type(value).__mro__:
            if cls in self._writers:
                return read_json(self._writers[cls].dump_json(value, by_alias=True))
        raise Mismatch(self.description, value)

    def dump_answer(self, value: Any) -> Any:
        """Refuses a value that the asker would not get as it is."""
        if type(value) not in self._model.classes:
            raise Mismatch(self.description, value, "an answer must have exactly the declared class")

        plain = self.dump(value)
        try:
            change = find_change(value, self._validate(plain))
        except self._pydantic.ValidationError as error:
            lacks_key = any(it["type"] == "missing" for it in error.errors())
            advice = ". If that field has an alias, use an `alias` for both directions" if lacks_key else ""
            raise Changed(_UNCHANGED, value, f"it refuses that JSON: {_reasons(error)}{advice}") from None

        if change is not None:
            part = f"`{change.lstrip('.')}`" if change else "it"
            raise Changed(_UNCHANGED, value, f"{part} would arrive with another value")
        return plain

    def _validate(self, plain: Any) -> Any:
        # A strict model takes a text as a date only from JSON.
        return self._reader.validate_json(json.dumps(plain, default=self._refuse))

    @cached_property
    def _reader(self) -> Any:
        return self._adapter(self._model.hint)

    @cached_property
    def _writers(self) -> dict[type, Any]:
        return {cls: self._adapter(cls) for cls in self._model.classes}

    def _adapter(self, hint: Any) -> Any:
        # An adapter of Pydantic 2.0 does not resolve a model's reference to a later class.
        for cls in self._model.classes:
            cls.model_rebuild()
        return self._pydantic.TypeAdapter(hint)

    def _invalid(self, value: Any, error: Any) -> Invalid:
        return Invalid(self.description, value, _reasons(error))

    def _refuse(self, value: Any) -> None:
        raise Mismatch(self.description, value)


def _reasons(error: Any) -> str:
    return "; ".join(map(_reason, error.errors()[:_ERRORS_MAX]))


def _reason(error: dict[str, Any]) -> str:
    """The error of a validator of the whole model has no field."""
    field = ".".join(map(str, error["loc"]))
    # The node makes a list of a text that is not UTF-8.
    found = f", but is {error['input']!r:.80}" if isinstance(error.get("input"), list) else ""
    return f"`{field}`: {error['msg']}{found}" if field else f"{error['msg']}{found}"


class StrictCodecs(StoredCodecs):
    """The rules of stored values, but with models: for answers, and to choose an option of a union."""

    def _of_model(self, model: ModelType) -> Codec:
        return model_codec(model)._replace(dump=_ModelConverter(model).dump_answer)
