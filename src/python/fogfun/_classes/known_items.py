"""Makes a long list cost about what its new items cost, if no item can change in place.

The process remembers the items of such a list beside their JSON. A call gets a copy of them if the node sends
those very bytes. If it drops items at the front and adds others at the end, only those are encoded.

Invariant: an entry's items are what its bytes load as, and neither ever changes. So a failed call, an edit or
a call in another process can only make an entry useless.
"""

from __future__ import annotations

import threading
from collections import deque
from contextlib import suppress
from itertools import compress, count, islice, repeat
from operator import is_
from typing import Any, Callable, NamedTuple

from .._codecs.codec import Codec, Shape
from .._values.states import JSON_TYPE
from .._values.typed import CONTENT, TYPENAME, ValueParts

LONG_BYTES = 512
"""A shorter list is not remembered."""

# The items take about seven times the memory of their JSON.
_BYTES_MAX = 2 * 1024 * 1024
# A full memory admits one in this many newcomers. Objects that take turns would otherwise push each other out
# just before their next call.
_ADMITS_ONE_IN = 8
# Small numbers share their identity, so the first item that stays may seem to be at several places.
_PLACES_TRIED = 8


class _Entry(NamedTuple):
    content: bytes
    items: Any
    is_own: bool
    """Whether this process has written the bytes. Others may spell the same items differently."""


class Memory:
    """The entries of all fields and ids. The one that was used last comes last."""

    def __init__(self, bytes_max: int) -> None:
        self.entries: dict[tuple[KnownItems, str], _Entry] = {}
        self._room = bytes_max
        self._newcomers = 0
        self._lock = threading.Lock()

    def put(self, key: tuple[KnownItems, str], entry: _Entry) -> None:
        with self._lock:
            if former := self.entries.pop(key, None):
                self._room += len(former.content)
            elif len(entry.content) > self._room:
                self._newcomers += 1
                if self._newcomers % _ADMITS_ONE_IN:
                    return

            self.entries[key] = entry
            self._room -= len(entry.content)
            while self._room < 0:
                self._room += len(self.entries.pop(next(iter(self.entries))).content)


MEMORY = Memory(_BYTES_MAX)


def has_constant_items(codec: Codec) -> bool:
    return (
        codec.description in ("a list", "a deque") and not codec.is_optional and _is_constant(codec.shape[1])
    )


def _is_constant(shape: Shape) -> bool:
    if shape[0] in ("optional", "union", "tuple"):
        return all(map(_is_constant, shape[1:]))
    return shape[0] not in ("Any", "list", "set", "dict", "dataclass")


class KnownItems:
    """Loads and packs one field."""

    def __init__(self, attribute: str, load: Callable[[Any], Any], pack: Callable[[Any], ValueParts]) -> None:
        self._loaded = f"{attribute} loaded"
        self._load = load
        self._pack = pack

    def load(self, instance: Any, stored: ValueParts) -> Any:
        key = (self, instance.id)
        entry = MEMORY.entries.get(key)
        if entry is None or entry.content != stored[CONTENT] or stored[TYPENAME] != JSON_TYPE:
            entry = _Entry(stored[CONTENT], self._load(stored), is_own=False)
        MEMORY.put(key, entry)
        instance.__dict__[self._loaded] = entry
        return entry.items.copy()

    def pack(self, instance: Any, value: Any) -> ValueParts:
        if entry := instance.__dict__.get(self._loaded):
            # Packing the whole value raises such an error again, and names the right place.
            with suppress(TypeError, ValueError):
                if following := self._following(entry, value):
                    if (key := (self, instance.id)) in MEMORY.entries:
                        MEMORY.put(key, following)
                    return JSON_TYPE, True, following.content
        return self._pack(value)

    def _following(self, entry: _Entry, value: Any) -> _Entry | None:
        old = entry.items
        if type(value) is not type(old) or getattr(value, "maxlen", 0) != getattr(old, "maxlen", 0):
            return None
        dropped = _dropped(old, value)
        if dropped is None:
            return None
        kept = len(old) - dropped
        if not dropped and kept == len(value):
            return entry

        added = self._pack(_last(value, len(value) - kept))
        if entry.is_own:
            # JSON has a comma and a blank between two items.
            start = len(self._pack(list(islice(old, dropped)))[CONTENT]) + 1 if dropped else 1
            end = b", " + added[CONTENT][1:] if kept < len(value) else b"]"
            content = b"".join((b"[", entry.content[start:-1], end))
        else:
            content = self._pack(value)[CONTENT]

        items = value.copy()
        for index, item in enumerate(self._load(added), kept):
            items[index] = item
        return _Entry(content, items, is_own=True)


def _dropped(old: Any, new: Any) -> int | None:
    """Returns how many items have left the front, if the others are still the first ones of `new`."""
    places = compress(count(), map(is_, old, repeat(new[0]))) if new else ()
    for dropped in islice(places, _PLACES_TRIED):
        if len(old) - dropped <= len(new) and all(map(is_, islice(old, dropped, None), new)):
            return dropped
    return None


def _last(items: deque[Any] | list[Any], number: int) -> list[Any]:
    return list(islice(reversed(items), number))[::-1]
