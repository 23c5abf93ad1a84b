"""Keeps the stored attributes that a dataclass no longer has, so that an edit can be undone.

They stay beside the loaded objects, not in them, so no output and no message has them. They return to the
state with their object, or with a new object that has taken its place, as after `dataclasses.replace`.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Iterable, Iterator, Tuple

_Path = Tuple[Any, ...]


class UnusedAttributes:
    """Those that one call has loaded."""

    def __init__(self) -> None:
        # Each entry holds its object, so that no other object gets that `id`.
        self._by_id: dict[int, tuple[Any, dict[str, Any]]] = {}
        self._objects: dict[str, dict[_Path, Any]] = {}
        self.new_keys: list[str] = []
        """The keys that `add` has got since the caller has cleared this list."""

    def add(self, loaded: Any, attributes: dict[str, Any]) -> None:
        self._by_id[id(loaded)] = (loaded, attributes)
        self.new_keys += attributes

    def of(self, value: Any) -> dict[str, Any]:
        return self._by_id[id(value)][1] if id(value) in self._by_id else {}

    def keys(self) -> list[tuple[type, str]]:
        """Returns each key with the dataclass that lacks it."""
        return [(type(loaded), key) for loaded, attributes in self._by_id.values() for key in attributes]

    def follow(self, state: str, value: Any, others: Iterable[Any] = ()) -> None:
        """Takes the new value of a state. `others` are those of the object's other fields.

        An object that has left all fields passes its attributes to an equal new one, or else to the new one
        in its place.
        """
        before = self._objects.get(state, {})
        after = self._objects[state] = dict(_objects(value, ()))
        earlier = {id(it) for it in before.values()} | self._by_id.keys()
        present = {id(it) for other in (value, *others) for _, it in _objects(other, ())}
        gone = {path: it for path, it in before.items() if id(it) not in present}
        new = {path: it for path, it in after.items() if id(it) not in earlier}
        for find in (_equal_in_place, _equal, _in_place):
            for path, heir in list(new.items()):
                if (source := find(gone, path, heir)) is not None:
                    self._by_id[id(new.pop(path))] = (heir, self.of(gone.pop(source)))


def _equal_in_place(gone: dict[_Path, Any], path: _Path, heir: Any) -> _Path | None:
    return path if gone.get(path) == heir else None


def _equal(gone: dict[_Path, Any], _path: _Path, heir: Any) -> _Path | None:
    return next((path for path, it in gone.items() if it == heir), None)


def _in_place(gone: dict[_Path, Any], path: _Path, heir: Any) -> _Path | None:
    return path if type(gone.get(path)) is type(heir) else None


UNUSED: ContextVar[UnusedAttributes] = ContextVar("fogfun.unused")
"""Set while a field is loaded or dumped."""


@contextmanager
def collect_unused() -> Iterator[UnusedAttributes]:
    """Within the block, a value that is loaded keeps its unused attributes when it is dumped."""
    unused = UnusedAttributes()
    outer = UNUSED.set(unused)
    try:
        yield unused
    finally:
        UNUSED.reset(outer)


def _objects(value: Any, path: _Path) -> Iterator[tuple[_Path, Any]]:
    """Yields each dataclass in a value with its place. An index counts only while a list keeps its length."""
    if dataclasses.is_dataclass(value):
        yield path, value
        parts = [(field.name, getattr(value, field.name, None)) for field in dataclasses.fields(value)]
    elif isinstance(value, dict):
        parts = list(value.items())
    elif isinstance(value, (list, tuple, deque)):
        parts = [(f"{index}/{len(value)}", item) for index, item in enumerate(value)]
    else:
        return
    for step, part in parts:
        yield from _objects(part, (*path, step))
