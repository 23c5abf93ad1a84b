"""Finds Pydantic's constraints on the parameters of inputs. They have an effect only in a model.

It also finds FogFun's `Field` in such a model.
"""

from __future__ import annotations

from typing import Any, Iterator, Literal, get_args, get_origin

from .._application.app import App, classes_of
from .._classes.fields import FieldOptions
from .._classes.methods import Method
from .._codecs.annotations import model_type_of
from .._codecs.hints import evaluate
from .._codecs.outside import OutsideCodecs
from .._values.plain import is_model

_RECORD_KINDS = ("topic", "kafka", "message", "request")


def ignored_constraints(app: App) -> Iterator[str]:
    """Each warning begins with file and line."""
    for members in classes_of(app).values():
        for method in members.methods.values():
            yield from _in_method(method)


def _in_method(method: Method) -> Iterator[str]:
    marks = [mark for mark in method.marks if mark.kind in _RECORD_KINDS]
    # Pydantic's `validate_call` sets this attribute, and applies the constraints itself.
    if not marks or hasattr(method.function, "raw_function"):
        return

    for parameter in method.parameters:
        if _is_constraint(parameter.default) or _has_constraint(parameter.annotation, method.globals):
            yield (
                f"{marks[0].place}: {method.title} ignores Pydantic's constraints on `{parameter.name}`."
                " Declare it as a field of a `BaseModel`, and use that model as the payload"
            )
        for attribute in _with_our_field(evaluate(parameter.annotation, method.globals)):
            yield (
                f"{marks[0].place}: the default of `{attribute}` is FogFun's `Field`, which a model does not"
                " understand. Write `pydantic.Field`"
            )


def _with_our_field(hint: Any) -> Iterator[str]:
    """Both packages have a `Field`, and a model takes ours for an ordinary default."""
    if isinstance(hint, type) and is_model(hint):
        fields = getattr(hint, "model_fields", {}).items()
        yield from (f"{hint.__name__}.{name}" for name, it in fields if isinstance(it.default, FieldOptions))
    for part in get_args(hint):
        yield from _with_our_field(part)


def _has_constraint(annotation: Any, names: dict[str, Any]) -> bool:
    hint = evaluate(annotation, names)
    if get_origin(hint) is Literal:
        return False
    if not hasattr(hint, "__metadata__"):
        return any(_has_constraint(part, names) for part in get_args(hint))

    inner, *metadata = get_args(hint)
    if any(map(_is_constraint, metadata)):
        return model_type_of(OutsideCodecs(names).of(inner)) is None
    return _has_constraint(inner, names)


def _is_constraint(value: Any) -> bool:
    if type(value).__module__.partition(".")[0] not in ("pydantic", "annotated_types"):
        return False
    # A `Field` without metadata has only a description or the like.
    return bool(getattr(value, "metadata", True))
