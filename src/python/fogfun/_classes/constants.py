"""Keeps a field from sharing a list, dict, set or dataclass with a constant, which all ids share.

After `self.rooms = self.ROOMS`, a change in place would also change the constant, and so reach the next
object. Only the shared parts are copied, because `self.rooms = rooms = []` must still store what the method
appends to `rooms`.
"""

from __future__ import annotations

import copy
import dataclasses
import functools
import inspect
from collections import deque
from typing import Any, Iterable

_SCALARS = frozenset({str, int, float, bool, type(None)})


def without_constants(value: Any, cls: type) -> Any:
    """Returns `value`, in which copies have replaced the parts of the constants that `cls` can reach."""
    constants = _mutable_constants(cls)
    return _unshared(value, constants) if constants else value


def without_constant_collection(items: Any, cls: type) -> Any:
    """Does the same for a collection whose items cannot change."""
    return items.copy() if id(items) in _mutable_constants(cls) else items


def _unshared(value: Any, constants: dict[int, Any]) -> Any:
    if id(value) in constants:
        return copy.deepcopy(value)

    if isinstance(value, tuple):
        items = [_unshared(item, constants) for item in value]
        if all(new is old for new, old in zip(items, value)):
            return value
        return getattr(value, "_make", tuple)(items)

    for key, part in _keyed_parts(value):
        if type(part) in _SCALARS or (own := _unshared(part, constants)) is part:
            continue
        if isinstance(value, (list, deque, dict)):
            value[key] = own
        else:
            # The dataclass may be frozen.
            object.__setattr__(value, key, own)
    return value


@functools.cache
def _mutable_constants(cls: type) -> dict[int, Any]:
    """Returns their parts by identity. The references keep Python from reusing an identity."""
    found: dict[int, Any] = {}
    pending = _constants(cls)
    while pending:
        value = pending.pop()
        if isinstance(value, tuple):
            pending.extend(value)
        elif id(value) not in found and (isinstance(value, (list, deque, dict, set)) or _is_dataclass(value)):
            found[id(value)] = value
            # Another thread may change a global variable, so its parts are taken from a copy.
            parts = _keyed_parts(value.copy() if isinstance(value, (list, deque, dict)) else value)
            pending.extend(part for _, part in parts)
    return found


def _constants(cls: type) -> list[Any]:
    """Returns the attributes of a class and the variables of its methods' modules.

    Of the classes and modules among those, it also returns the attributes that have a name in capitals.
    """
    classes = [base for base in cls.__mro__ if not _is_ours(base)]
    attributes = [value for base in classes for value in _values(vars(base))]
    functions = (inspect.unwrap(value) for value in attributes if inspect.isfunction(value))
    modules = {id(it.__globals__): it.__globals__ for it in functions if inspect.isfunction(it)}
    values = [*attributes, *(value for names in modules.values() for value in _values(names))]

    for owner in [value for value in values if inspect.isclass(value) or inspect.ismodule(value)]:
        values.extend(value for name, value in list(vars(owner).items()) if name.isupper())
    return [value for value in values if not _is_ours(type(value))]


def _values(names: Any) -> list[Any]:
    return [value for name, value in list(names.items()) if not name.startswith("__")]


def _keyed_parts(value: Any) -> Iterable[tuple[Any, Any]]:
    if isinstance(value, (list, deque)):
        return enumerate(list(value))
    if isinstance(value, dict):
        return value.items()
    if _is_dataclass(value):
        return [(field.name, getattr(value, field.name, None)) for field in dataclasses.fields(value)]
    return ()


def _is_dataclass(value: Any) -> bool:
    return dataclasses.is_dataclass(type(value))


def _is_ours(cls: type) -> bool:
    return cls.__module__.partition(".")[0] == "fogfun"
