"""What an application declares of its stored data.

The node keeps the declarations that last ran, and compares the next ones with them: src/objects/edits.rs.

    version, name, place
    classes        by type: name, place, id, input_ids, fields, windows, reducers, methods, topics
      fields       by state: name, place, type, expires, topic, has_entity, unique_ids, renamed_line
      windows      by state: whether they have `reduce`
      reducers     by state: a checksum of the code of `reduce`
      methods      by stored name: name, place, is_input, is_sent, timer_keys, parameters
    dataclasses    by name and key: name, type, is_required, default, renamed_line
    objects        by type, what the commands and the page need: see src/core/admin/objects.rs
    functions      the types that are not classes

A type is the `Shape` of its codec, in which a dataclass is only named. If it contains a `NamedTuple`, the key
`named_type` beside it has the same shape with `["named", NAME, IS_REQUIRED, SHAPE]` for each of its items.
"""

from __future__ import annotations

import binascii
import dataclasses
import json
from types import CodeType
from typing import Any, Dict, Mapping

from .._application.app import App, classes_of, function_outputs_of, settings_of
from .._application.operator_call import callable_methods
from .._classes.fields import StoredField
from .._classes.members import Members
from .._classes.methods import Method
from .._classes.readers import annotation_of
from .._codecs.annotations import Attribute
from .._codecs.codec import ANY, Codec, RowShape, Shape
from .._codecs.stored import StoredCodecs
from .._questions.continuations import may_continue, takes_found
from .._serving.batch import bound_functions
from .._values.typed import CONTENT
from .renamed_lines import RenamedLines
from .sources import stored_calls, timer_keys

Declared = Dict[str, Any]

_VERSION = 1


def declarations(app: App) -> Declared:
    writer = _Writer(app)
    classes = {typename: writer.of_class(members) for typename, members in classes_of(app).items()}
    declared = {"version": _VERSION, "name": app.name, "classes": classes, "dataclasses": writer.dataclasses}
    declared["place"] = str(settings_of(app).place)
    declared["objects"] = {typename: _for_operator(members) for typename, members in classes_of(app).items()}
    own = {*classes, *function_outputs_of(app)}
    declared["functions"] = [typename for typename in bound_functions(app) if typename not in own]
    # The value of an `Enum` may be of any type.
    plain: Declared = json.loads(json.dumps(declared, default=repr))
    return plain


def _for_operator(members: Members) -> Declared:
    own = [output.to for output in members.own_outputs(members.id)]
    kept = dict.fromkeys(output.to for output in members.outputs if output.is_kept())
    return {
        "id": members.id,
        "fields": [_field_for_operator(field) for field in members.fields.values()],
        "own_topics": own,
        "other_topics": [topic for topic in kept if topic not in own],
        "methods": [_method_for_operator(name, method) for name, method in callable_methods(members).items()],
        "list_continuations": [name for name, method in members.methods.items() if takes_found(method)],
    }


def _method_for_operator(name: str, method: Method) -> Declared:
    parameters = [{"name": it.name, "is_required": it.default is it.empty} for it in method.parameters]
    return {"name": name, "parameters": parameters}


def _field_for_operator(field: StoredField) -> Declared:
    shape = field.codec.shape
    default = field.default and binascii.b2a_base64(field.default[CONTENT], newline=False).decode()
    return {
        "name": field.attribute,
        "state": field.spec.name,
        "typename": field.spec.type.typename,
        "kind": shape[1][0] if shape[0] == "optional" else shape[0],
        "default": default,
        "topic": field.output.to if field.output else None,
        "has_broker": bool(field.output and field.output.broker),
        "has_entity": _has_entity(field),
    }


def _has_entity(field: StoredField) -> bool:
    return bool(field.output and field.output.entities())


def _unique_ids(field: StoredField) -> list[str]:
    discoveries = (entity.get("discovery") for entity in (field.output.entities() if field.output else ()))
    return [str(it["unique_id"]) for it in discoveries if isinstance(it, Mapping) and "unique_id" in it]


def _default_of(cls: type, attribute: Attribute) -> str | None:
    """Returns JSON. Only a built-in factory is called, because another one may return anything."""
    field = next(it for it in dataclasses.fields(cls) if it.name == attribute.name)
    factory: Any = field.default_factory
    default = factory() if factory in (list, dict, set) else field.default
    try:
        return None if default is dataclasses.MISSING else json.dumps(attribute.codec.dump(default))
    except TypeError:
        return None


def _codecs_of(method: Method) -> dict[str, Codec]:
    """The answer of a continuation may be a Pydantic model. Its further arguments are still stored."""
    try:
        return method.codecs
    except TypeError:
        if not may_continue(method):
            raise

    answer, *further = method.parameters
    codecs = StoredCodecs(method.globals)
    return {answer.name: codecs.of(Any), **{it.name: codecs.of(annotation_of(it)) for it in further}}


def _reducers(members: Members) -> dict[str, int]:
    functions = {it.state: it.options["reduce"] for it in members.window_methods}
    return {state: _checksum(reduce) for state, reduce in functions.items() if reduce is not None}


def _checksum(function: Any) -> int:
    """Changes with what a function computes, but not with its name or its line."""
    code = getattr(function, "__code__", None)
    if code is None:
        return binascii.crc32(getattr(function, "__name__", "").encode())
    constants = [it for it in code.co_consts if not isinstance(it, (CodeType, frozenset))]
    return binascii.crc32(code.co_code + repr((code.co_names, constants)).encode())


def _topics(members: Members) -> list[str]:
    marks = [mark for method in members.methods.values() for mark in method.marks]
    return sorted({mark.keys["topic"] for mark in marks if mark.kind in ("topic", "kafka")})


def _input_ids(members: Members) -> list[str]:
    ids = (mark.keys.get("id") for method in members.methods.values() for mark in method.marks)
    return sorted({id for id in ids if isinstance(id, str) and "{" not in id})


class _Writer:
    def __init__(self, app: App) -> None:
        self.dataclasses: Declared = {}
        self._names: dict[int, str] = {}
        self._timer_keys = timer_keys(app)
        self._keywords = stored_calls(app)
        self._lines = RenamedLines()

    def of_class(self, members: Members) -> Declared:
        methods = {
            method.name: self._of_method(members, attribute, method)
            for attribute, method in members.methods.items()
            if attribute not in members.built_in
        }
        fields = {
            field.spec.name: self._of_field(members, attribute, field)
            for attribute, field in members.fields.items()
        }
        return {
            "name": members.cls.__name__,
            "place": str(members.place),
            "id": members.id,
            "input_ids": _input_ids(members),
            "fields": fields,
            "windows": {it.state: it.options["reduce"] is not None for it in members.window_methods},
            "reducers": _reducers(members),
            "methods": methods,
            "topics": _topics(members),
        }

    def _of_field(self, members: Members, attribute: str, field: StoredField) -> Declared:
        """A `None` that is the default is never stored."""
        shape = field.codec.shape
        is_none_left_out = field.none_clears and shape[0] == "optional"
        return {
            "name": attribute,
            "place": str(members.place_of(attribute)),
            **self._of_type(shape[1] if is_none_left_out else shape),
            "expires": field.spec.duration,
            "topic": field.output.to if field.output else None,
            "has_entity": _has_entity(field),
            "unique_ids": _unique_ids(field),
            "renamed_line": self._lines.of_field(members.cls, attribute),
        }

    def _of_method(self, members: Members, attribute: str, method: Method) -> Declared:
        declared: Declared = {
            "name": attribute,
            "place": str(members.place_of(attribute)),
            "is_input": method.is_input,
            "is_sent": False,
            "timer_keys": sorted(self._timer_keys.get(attribute, ())),
            "parameters": [],
        }
        try:
            codecs = _codecs_of(method)
        except TypeError:
            # No call of such a method can be stored.
            return declared
        declared["is_sent"] = attribute in self._keywords
        # An answer is read with the type of its day, so an edit of that type harms no stored data.
        answers = method.parameters[:1] if may_continue(method) else []
        for parameter in method.parameters:
            codec = codecs[parameter.name]
            declared["parameters"].append(
                {
                    "name": parameter.name,
                    "key": codec.key or parameter.name,
                    **self._of_type(ANY if parameter in answers else codec.shape),
                    "is_required": parameter.default is parameter.empty,
                    "is_positional": parameter.kind is not parameter.KEYWORD_ONLY,
                    "is_named": parameter.name in self._keywords.get(attribute, ()),
                    "renamed_line": self._lines.with_key(members.cls, f"{attribute}.{parameter.name}"),
                }
            )
        return declared

    def _of_type(self, shape: Shape) -> Declared:
        plain = self._of_shape(shape, with_names=False)
        named = self._of_shape(shape, with_names=True)
        return {"type": plain} if named == plain else {"type": plain, "named_type": named}

    def _of_shape(self, shape: Shape, *, with_names: bool) -> Any:
        if shape[0] == "dataclass":
            return ["dataclass", self._of_dataclass(*shape[1:])]
        if shape == ANY or shape[0] in ("choice", "enum"):
            return shape

        parts = [self._of_shape(part, with_names=with_names) for part in shape[1:]]
        if with_names and isinstance(shape, RowShape):
            names, defaults = shape.cls._fields, shape.cls._field_defaults
            parts = [["named", name, name not in defaults, part] for name, part in zip(names, parts)]
        return [shape[0], *parts]

    def _of_dataclass(self, cls: type, attributes: Any) -> str:
        if id(attributes) not in self._names:
            name = self._names[id(attributes)] = f"{cls.__name__}#{len(self._names)}"
            self.dataclasses[name] = {key: self._of_attribute(cls, it) for key, it in attributes.items()}
        return self._names[id(attributes)]

    def _of_attribute(self, cls: type, attribute: Attribute) -> Declared:
        return {
            "name": attribute.name,
            **self._of_type(attribute.codec.shape),
            "is_required": attribute.is_required,
            "default": _default_of(cls, attribute),
            "renamed_line": self._lines.with_key(cls, attribute.name),
        }
