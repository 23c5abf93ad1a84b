"""The codecs of Pydantic's models. A model reads and writes itself, so its aliases and validators apply.

No field has a model, because a validator could change or refuse a value that is already stored.
"""

from __future__ import annotations

import json
import sys
from typing import Any

from .._values.plain import to_plain
from .codec import Codec, Mismatch
from .stored import StoredCodecs

# How many of a model's errors a reason lists. Chosen: they fit into the summary that the node gets.
_ERRORS_MAX = 3


class Invalid(Mismatch):
    """A model has refused a value. The `remedy` names the fields, and says why."""

    def __str__(self) -> str:
        return f"`{self.path}` is not {self.expected}: {self.remedy}"


def model_codec(cls: Any) -> Codec:
    description = f"a valid `{cls.__name__}`"
    validation_error = sys.modules["pydantic_core"].ValidationError

    def load(plain: Any) -> Any:
        try:
            # A strict model takes a text as a date only from JSON.
            return cls.model_validate_json(json.dumps(plain, default=refuse))
        except validation_error as error:
            reasons = "; ".join(map(_reason, error.errors()[:_ERRORS_MAX]))
            raise Invalid(description, plain, reasons) from None

    def dump(value: Any) -> Any:
        if not isinstance(value, cls):
            refuse(value)
        return to_plain(value)

    def refuse(value: Any) -> None:
        raise Mismatch(description, value)

    return Codec(description, ("model", cls), object, load, dump)


def _reason(error: dict[str, Any]) -> str:
    """The error of a validator of the whole model has no field."""
    field = ".".join(map(str, error["loc"]))
    return f"`{field}`: {error['msg']}" if field else str(error["msg"])


class StrictCodecs(StoredCodecs):
    """The rules of stored values, but with models: for answers, and to choose an option of a union."""

    def _of_model(self, cls: Any) -> Codec:
        codec = model_codec(cls)

        def dump(value: Any) -> Any:
            plain = codec.dump(value)
            if codec.load(plain) != value:
                raise Mismatch("a model that reads its own JSON back unchanged", value, "use a dataclass")
            return plain

        return codec._replace(dump=dump)
