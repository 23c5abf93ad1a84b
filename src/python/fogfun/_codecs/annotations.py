"""Builds the codec for an annotation. Its subclasses have the rules that differ inside and outside."""

from __future__ import annotations

import dataclasses
import enum
import sys
import types
import typing
from abc import ABC, abstractmethod
from collections import abc, deque
from typing import Any, Dict, Final, Literal, NamedTuple, TypeVar, Union, get_args, get_origin

from .._values.plain import is_model
from .codec import ANY, BASE64, Codec, Shape, choice, collection, fixed_tuple, mapping, optional, spelled
from .hints import evaluate, own_annotations

UNIONS = (Union, getattr(types, "UnionType", Union))
_COLLECTIONS = {list: list, abc.Sequence: list, set: set, frozenset: frozenset, tuple: tuple, deque: deque}
_AS_BYTES = "declare `bytes`, store `array.tobytes()`, and read it with `numpy.frombuffer`"

Bound = Dict[Any, Codec]
"""The codecs of type variables, and of `bytes` where a `Key` asks for base64."""


@dataclasses.dataclass(frozen=True)
class Key:
    """Says how a value is written: `dust: Annotated[float, Key("PM2.5")]`.

    `name` is its key in JSON, and its stored name. With `base64`, its bytes are base64 text.
    """

    __module__ = "fogfun"

    name: str | None = None
    base64: bool = False


class Attribute(NamedTuple):
    """An attribute of a dataclass, or a parameter that takes a JSON field."""

    name: str
    key: str
    codec: Codec
    is_required: bool


Attributes = Dict[str, Attribute]
"""By their keys."""


class ModelType(NamedTuple):
    """A type that Pydantic reads as a whole: a model or a union of models, perhaps `Annotated`."""

    hint: Any
    classes: tuple[Any, ...]


class Codecs(ABC):
    """Builds the codecs for the annotations of one file, whose globals are `names`."""

    def __init__(self, names: dict[str, Any]) -> None:
        self._names = names
        # A dataclass or an alias may contain itself, so its codec is known here before its parts.
        self._named: dict[Any, Codec] = {}
        self._open_rows: set[type] = set()
        self.has_dataclass = False
        self.has_model = False

    def of(self, annotation: Any, bound: Bound | None = None) -> Codec:
        bound = bound or {}
        hint = evaluate(annotation, self._names)
        kind = get_origin(hint) or hint
        arguments = get_args(hint)
        if isinstance(hint, ModelType):
            self.has_model = True
            return self._of_model(hint)
        if (isinstance(hint, TypeVar) or hint is bytes) and hint in bound:
            return bound[hint]
        if hint is Any or hint is object or isinstance(hint, TypeVar):
            return self._of_any()
        if hasattr(hint, "__metadata__"):
            return self._of_annotated(arguments[0], arguments[1:], bound)
        if hasattr(hint, "__supertype__") or (kind is Final and arguments):
            # The first is a `NewType`.
            return self.of(arguments[0] if arguments else hint.__supertype__, bound)
        if type(kind).__name__ == "TypeAliasType":
            return self._of_alias(kind, self._bind(kind.__type_params__, arguments, bound))
        if kind in UNIONS:
            hints = [option for option in arguments if option is not type(None)]
            joined = self._join_models(hints, bound)
            either = self.of(joined[0], bound) if len(joined) == 1 else self._of_union(joined, bound)
            return self._of_optional(either) if len(hints) < len(arguments) else either
        if kind is Literal:
            return self._of_choice({value: value for value in arguments})
        if kind is tuple and arguments and arguments[-1] is not ...:
            return fixed_tuple([self.of(argument, bound) for argument in arguments])
        if kind in _COLLECTIONS:
            return self._of_collection(_COLLECTIONS[kind], self.of(arguments[0] if arguments else Any, bound))
        if kind in (dict, abc.Mapping):
            parts = [self.of(argument, bound) for argument in arguments]
            return mapping(*parts) if parts else mapping(self._of_any_key(), self._of_any())
        if isinstance(kind, type) and dataclasses.is_dataclass(kind):
            variables = getattr(kind, "__parameters__", ())
            return self._of_dataclass(kind, self._bind(variables, arguments, bound))
        if getattr(kind, "__bases__", ())[:1] == (tuple,) and own_annotations(kind):
            return self._of_named_tuple(
                kind, self._bind(getattr(kind, "__parameters__", ()), arguments, bound)
            )
        return self._of_class(hint)

    def _bind(self, variables: tuple[Any, ...], arguments: tuple[Any, ...], bound: Bound) -> Bound:
        codecs = {variable: self.of(argument, bound) for variable, argument in zip(variables, arguments)}
        return {**bound, **codecs}

    def _join_models(self, hints: list[Any], bound: Bound) -> list[Any]:
        """Makes one option of all models in a union, so that Pydantic chooses among them."""
        if len(hints) == 1 or "pydantic" not in sys.modules:
            return hints

        codecs = [self.of(hint, bound) for hint in hints]
        models = {index: it.shape[1] for index, it in enumerate(codecs) if it.shape[0] == "model"}
        # The joined option would lose the `Key` of a single model.
        if len(models) < 2 or any(codecs[index].key for index in models):
            return hints

        options = tuple(model.hint for model in models.values())
        classes = tuple(cls for model in models.values() for cls in model.classes)
        joined = [hint for index, hint in enumerate(hints) if index not in models]
        joined.insert(min(models), ModelType(Union[options], classes))
        return joined

    def _of_annotated(self, hint: Any, metadata: tuple[Any, ...], bound: Bound) -> Codec:
        keys = [it for it in metadata if isinstance(it, Key)]
        has_base64 = any(key.base64 for key in keys)
        codec = self.of(hint, {**bound, bytes: BASE64} if has_base64 else bound)

        # The metadata of a model, such as a discriminator, is for Pydantic.
        if model := model_type_of(codec):
            annotated = self._of_model(model._replace(hint=typing.Annotated[(model.hint, *metadata)]))
            codec = self._of_optional(annotated) if codec.is_optional else annotated

        names = [key.name for key in keys if key.name is not None]
        return codec._replace(key=names[-1]) if names else codec

    def _of_alias(self, alias: Any, bound: Bound) -> Codec:
        """`alias` comes from a `type` statement."""
        name = _identity(alias, bound)
        if name not in self._named:
            self._named[name] = Codec(
                f"a `{alias.__name__}`",
                ANY,
                object,
                lambda plain: self._named[name].load(plain),
                lambda value: self._named[name].dump(value),
            )
            try:
                hint = alias.__value__
            except NameError as error:
                raise TypeError(
                    f"{error}: define it at the top level of the file, before the class"
                ) from None
            self._named[name] = self.of(hint, bound)
        return self._named[name]

    def _of_dataclass(self, cls: Any, bound: Bound) -> Codec:
        bound = {variable: codec for variable, codec in bound.items() if variable is not bytes}
        name = _identity(cls, bound)
        if name in self._named:
            return self._named[name]
        self.has_dataclass = True
        attributes: Attributes = {}
        self._named[name] = self._of_attributes(cls, attributes)
        for field in dataclasses.fields(cls):
            codec = self.of_attribute(cls, field.name, bound)
            has_default = not field.default is field.default_factory is dataclasses.MISSING
            add_attribute(attributes, field.name, codec, is_required=field.init and not has_default)
        return self._named[name]

    def _of_named_tuple(self, cls: Any, bound: Bound) -> Codec:
        if cls in self._open_rows:
            raise TypeError(f"the `NamedTuple` `{cls.__name__}` contains itself: use a dataclass")
        self._open_rows.add(cls)
        try:
            return self._of_row(cls, [self.of_attribute(cls, name, bound) for name in cls._fields])
        finally:
            self._open_rows.remove(cls)

    def _of_row(self, cls: Any, items: list[Codec]) -> Codec:
        return fixed_tuple(items, cls)

    def of_attribute(self, cls: Any, name: str, bound: Bound) -> Codec:
        owner = next(base for base in cls.__mro__ if name in own_annotations(base))
        variables = {variable.__name__: variable for variable in getattr(owner, "__type_params__", ())}
        names = {**self._names, **getattr(sys.modules.get(owner.__module__), "__dict__", {}), **variables}
        return self.of(evaluate(own_annotations(owner)[name], names), bound)

    def _of_class(self, cls: Any) -> Codec:
        if isinstance(cls, enum.EnumMeta):
            members: Any = cls
            meanings = ((member.name, member.value) for member in members)
            return self._of_choice({it.value: it for it in members})._replace(shape=("enum", *meanings))
        if codec := self._of_scalar(cls):
            return codec
        uuid: Any = getattr(sys.modules.get("uuid"), "UUID", ...)
        if cls is uuid:
            return spelled(uuid, str, lambda plain: uuid(str.strip(plain)), str)._replace(shape=("Uuid",))
        if is_model(cls):
            return self.of(ModelType(cls, (cls,)))
        if cls is type(None):
            raise TypeError(
                "a field hides a type of the same name, as in `date: Optional[date] = None`: rename the"
                " field, or begin the file with `from __future__ import annotations`"
            )
        name = getattr(cls, "__name__", cls)
        remedy = (
            _AS_BYTES
            if name in ("ndarray", "NDArray", "array")
            else "use a dataclass, a list or a dictionary"
        )
        raise TypeError(f"a `{name}` cannot be stored or sent: {remedy}")

    def _of_model(self, model: ModelType) -> Codec:
        name = model.classes[0].__name__
        raise TypeError(
            f"the Pydantic model `{name}` cannot be stored in a field or a message: use a dataclass"
        )

    def _of_choice(self, values: dict[Any, Any]) -> Codec:
        return choice(values)

    def _of_optional(self, codec: Codec) -> Codec:
        return optional(codec)

    def _of_collection(self, kind: type, item: Codec) -> Codec:
        return collection(kind, item)

    def _of_any_key(self) -> Codec:
        """Returns the codec of the keys in a bare `dict`."""
        return self.of(str)

    @abstractmethod
    def _of_any(self) -> Codec: ...

    @abstractmethod
    def _of_scalar(self, cls: Any) -> Codec | None:
        """Returns `None` for a class that is no number, text, time or the like."""

    @abstractmethod
    def _of_union(self, hints: list[Any], bound: Bound) -> Codec: ...

    @abstractmethod
    def _of_attributes(self, cls: Any, attributes: Attributes) -> Codec:
        """Returns the codec of a dataclass. The caller fills `attributes` afterwards."""


def add_attribute(attributes: Attributes, name: str, codec: Codec, *, is_required: bool) -> None:
    key = name if codec.key is None else codec.key
    if key in attributes:
        raise TypeError(f"`{attributes[key].name}` and `{name}` both have the key `{key}`: change one")
    attributes[key] = Attribute(name, key, codec, is_required)


def model_type_of(codec: Codec) -> ModelType | None:
    """Returns the type that Pydantic reads for a codec, which may be optional."""
    shape = codec.shape[1] if codec.shape[0] == "optional" else codec.shape
    return shape[1] if shape[0] == "model" else None


def is_decimal(cls: Any) -> bool:
    """Imports nothing: a program that has such a type has imported its module."""
    return "decimal" in sys.modules and cls is sys.modules["decimal"].Decimal


def _identity(named: Any, bound: Bound) -> tuple[Any, ...]:
    return (named, *((variable, _hashable(codec.shape)) for variable, codec in bound.items()))


def _hashable(shape: Shape) -> Any:
    if shape[0] == "dataclass":
        return id(shape[2])
    if shape[0] in ("choice", "enum", "model"):
        return shape
    return (getattr(shape, "cls", shape[0]), *map(_hashable, shape[1:]))
