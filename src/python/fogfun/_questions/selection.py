"""Builds the question for a list of objects. The node evaluates it: src/core/list has its form."""

from __future__ import annotations

import binascii
import copy
from decimal import Decimal
from typing import Any

from .._classes.members import Members
from .._codecs.codec import SCALARS, Codec, Shape, convert
from .._values.plain import state_json
from .._values.typed import CONTENT, TYPENAME

LIST_TYPE = "fogfun/all"
LIST_METHOD = "fogfun.list"

_CONDITIONS_MAX = 16
_OPERATORS = ("==", "!=", "<", "<=", ">", ">=", "contains")
_COLLECTIONS = ("list", "set", "dict")
_WITHOUT_ORDER = (*_COLLECTIONS, "tuple", "dataclass")


class Selection:
    """What `all` returns, and `ask` takes. Each method returns a new one."""

    def __init__(self, members: Members, columns: tuple[str, ...]) -> None:
        self._members = members
        for name in columns:
            self._codec(name)
        self._columns = [name for name in dict.fromkeys(columns) if name != "id"]
        self._conditions: list[dict[str, Any]] = []
        self._order = ""
        self._limit: int | None = None
        self._skip = 0

    def where(self, /, *condition: Any, **equal: Any) -> Selection:
        """Keeps the objects that meet a condition: `where("cents", ">", 0)`, or `where(active=True)`.

        The operators are `==`, `!=`, `<`, `<=`, `>`, `>=` and `contains`, which finds a part of a text in
        any case, an element, or the key of a dictionary.
        """
        if len(condition) != 3 and (condition or not equal):
            raise TypeError('write `where("cents", ">", 0)`, or `where(active=True)`')

        conditions = [condition] if condition else []
        conditions += [(name, "==", value) for name, value in equal.items()]
        narrowed = copy.copy(self)
        narrowed._conditions = [*self._conditions, *(self._condition(*it) for it in conditions)]
        if len(narrowed._conditions) > _CONDITIONS_MAX:
            raise ValueError(f"a list may have at most {_CONDITIONS_MAX} conditions")
        return narrowed

    def order_by(self, field: str) -> Selection:
        """Orders the rows by a field, or with `-` before its name in descending order. The id breaks ties."""
        if self._order:
            raise TypeError(f"a list has one order, and this one is by `{self._order}`")

        name = str(field).removeprefix("-")
        if _kind(self._codec(name).shape) in _WITHOUT_ORDER:
            raise TypeError(f"the values of `{name}` have no order: choose a number, a string or a time")

        ordered = copy.copy(self)
        ordered._order = field
        return ordered

    def limit(self, rows: int, *, skip: int = 0) -> Selection:
        """Returns at most this many rows, after those that it skips. With 0, the list only counts."""
        for number in (rows, skip):
            if type(number) is not int or not 0 <= number < 2**32:
                raise ValueError(f"`limit` and `skip` take a number of rows, not {number!r}")

        page = copy.copy(self)
        page._limit = rows
        page._skip = skip
        return page

    def _condition(self, name: str, operator: str, value: Any) -> dict[str, Any]:
        codec = self._codec(name)
        kind = _kind(codec.shape)
        if operator not in _OPERATORS:
            raise ValueError(f"{operator!r} is not an operator: use one of {', '.join(_OPERATORS)}")
        if value is None and operator not in ("==", "!="):
            raise TypeError(f"only `==` and `!=` can compare `{name}` with `None`")

        if operator == "contains":
            if kind not in ("str", *_COLLECTIONS):
                raise TypeError(
                    f"`contains` needs a string, a list, a set or a dictionary, which `{name}` is not"
                )
            codec = codec.part or codec
        elif operator not in ("==", "!=") and kind in _WITHOUT_ORDER:
            raise TypeError(f"the values of `{name}` have no order, so `{operator}` cannot compare them")

        if value is not None and _kind(codec.shape) == "dataclass":
            raise TypeError(f"a list cannot compare the dataclass in `{name}`: use a field for each part")
        if type(value) is int and _kind(codec.shape) == "Decimal":
            value = Decimal(value)
        return {"field": name, "operator": operator, "value": convert(codec.dump, value, name)}

    def _codec(self, name: str) -> Codec:
        fields = self._members.fields
        if name == "id":
            return SCALARS[str]
        if not isinstance(name, str) or name not in fields:
            raise AttributeError(
                f"{self._members.cls.__name__} has no field `{name}` to list. Its fields are {list(fields)}"
            )
        return fields[name].codec

    def to_call(self) -> dict[str, Any]:
        """Returns the call that the node's function `fogfun/all` gets."""
        order = self._order.removeprefix("-")
        names = [*self._columns, *(condition["field"] for condition in self._conditions), order]
        selection = {
            "function_type": self._members.typename,
            "fields": {name: self._describe(name) for name in names if name in self._members.fields},
            "columns": self._columns,
            "conditions": self._conditions,
            "order": order or None,
            "is_descending": order != self._order,
            "skip": self._skip,
            "limit": self._limit,
        }
        return {"method": LIST_METHOD, "kwargs": {"text": str(self), "selection": selection}}

    def _describe(self, name: str) -> dict[str, Any]:
        field = self._members.fields[name]
        described: dict[str, Any] = {"state": field.spec.name, "kind": _kind(field.codec.shape)}
        if field.codec.part:
            described["element_kind"] = _kind(field.codec.part.shape)
        if field.default:
            encoded = binascii.b2a_base64(field.default[CONTENT], newline=False).decode()
            described["default"] = {"typename": field.default[TYPENAME], "bytes": encoded}
        return described

    def __str__(self) -> str:
        """A replay takes questions with equal texts for equal."""
        words = [f"the list of {self._members.typename} ({', '.join(self._columns)})"]
        for number, condition in enumerate(self._conditions):
            words += ["and" if number else "where", condition["field"], condition["operator"]]
            words.append(state_json(condition["value"]).decode())

        if self._order:
            words.append(f"order by {self._order}")
        if self._limit is not None:
            words.append(f"limit {self._limit}")
        if self._skip:
            words.append(f"skip {self._skip}")
        return " ".join(words)


def _kind(shape: Shape) -> str:
    return str(shape[1][0] if shape[0] == "optional" else shape[0])
