"""Makes a long list, set or dictionary cost about what its changed entries cost.

The process remembers the entries of such a field beside their JSON. If the node sends those very bytes, a
call gets a new collection with the remembered items. Afterwards, an entry is converted only if it is another
object, or if an object inside it is. All these comparisons are by identity, and their loops run in C.

Invariants:
- A remembered item is what its bytes load as. A changed one is loaded anew, so the user's code never brings
  an object into the memory.
- Items that can change in place are lent to one call at a time, and are compared before each use.

So a failed call, an edit or a call in another process can only cause a miss.
"""

from __future__ import annotations

import dataclasses
import enum
import threading
from bisect import bisect_right, insort
from collections import deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import accumulate, chain, compress, count, repeat
from operator import is_, is_not, ne
from typing import Any

from .._codecs.codec import Codec, Shape
from .._values.json import read_json
from .._values.plain import state_tree_json
from .lazy_deque import joined_deque, on_one_line

_BYTES_MAX = 24 * 1024 * 1024
# About the memory that an entry takes beside its JSON, and that of each object in it that can change.
_ENTRY_BYTES = 140
_VIEW_BYTES = 350
# About that memory for each byte of JSON, before the entries are counted.
_SIZE_PER_BYTE = 10
# Learning a collection costs about twice its conversion. So a full memory, and one that has known the field
# in vain, admits only one in this many. Objects that take turns would otherwise push each other out.
_ADMITS_ONE_IN = 12
# An object that no collection has, in place of an item that has changed.
_CHANGED = object()


@dataclasses.dataclass(frozen=True)
class Known:
    """The entries of one value, as columns."""

    content: bytes
    keys: Sequence[Any]
    """Those of a dictionary. Other collections have their items here too."""
    items: Sequence[Any]
    parts: Sequence[bytes]
    """The JSON of each entry."""
    views: Sequence[tuple[Collection[Any], ...]]
    """For each item, a live view of each object in it that can change. Empty if no item has one."""
    copies: Sequence[tuple[tuple[Any, ...], ...]]
    """What those views have shown when the item was loaded."""

    def memory_bytes(self) -> int:
        return (
            3 * len(self.content) + _ENTRY_BYTES * len(self.items) + _VIEW_BYTES * sum(map(len, self.views))
        )

    def columns(self) -> list[Sequence[Any]]:
        return [self.keys, self.items, self.parts, self.views, self.copies]

    @cached_property
    def watch(self) -> _Watch:
        return _Watch(self.views, self.copies)


class _Watch:
    """Compares the views of all items with their copies, in as few passes as possible."""

    def __init__(self, views: Sequence[Sequence[Any]], copies: Sequence[Sequence[Any]]) -> None:
        self._views_by_item = views
        self._views = list(chain.from_iterable(views))
        self._copies = list(chain.from_iterable(copies))
        self._lengths = list(map(len, self._copies))
        self._leaves = list(chain.from_iterable(self._copies))

    def changed_items(self) -> set[int]:
        """Returns the positions of the items that have changed in place."""
        views = self._views.copy()
        changed = list(compress(count(), map(ne, map(len, views), self._lengths)))
        # With these copies in place of the resized views, the leaves of all others keep their positions.
        for position in changed:
            views[position] = self._copies[position]

        leaves = list(compress(count(), map(is_not, chain.from_iterable(views), self._leaves)))
        changed += _containing(leaves, self._lengths)
        return set(_containing(changed, map(len, self._views_by_item)))


def _containing(positions: list[int], lengths: Iterable[int]) -> list[int]:
    """Returns for each position in a chain of sequences with these lengths which sequence has it."""
    ends = list(accumulate(lengths)) if positions else []
    return [bisect_right(ends, position) for position in positions]


class Memory:
    """The values of all fields and ids, each with its size. The one that was used last comes last."""

    def __init__(self, bytes_max: int) -> None:
        self._values: dict[Hashable, tuple[Known | None, int]] = {}
        self._room = bytes_max
        self._misses = 0
        self._lock = threading.Lock()

    def take(self, key: Hashable, content: bytes) -> Known | None:
        """Returns the entries that this content loads as, if they are known."""
        with self._lock:
            known, size = self._values.get(key, (None, 0))
            if not known or known.content != content:
                return None
            if known.views:
                self._values[key] = (None, size)
        return None if known.watch.changed_items() else known

    def admits(self, key: Hashable, content: bytes) -> bool:
        """Whether a value that was missed is worth learning."""
        with self._lock:
            if key not in self._values and _SIZE_PER_BYTE * len(content) <= self._room:
                # The key alone says that the field has been tried.
                self._values[key] = (None, len(content))
                self._room -= len(content)
                return True
            self._misses += 1
            return self._misses % _ADMITS_ONE_IN == 0

    def put(self, key: Hashable, known: Known) -> None:
        size = known.memory_bytes()
        with self._lock:
            self._room += self._values.pop(key, (None, 0))[1] - size
            self._values[key] = (known, size)
            while self._room < 0:
                self._room += self._values.pop(next(iter(self._values)))[1]


MEMORY = Memory(_BYTES_MAX)


class EntryCodec:
    """Converts single entries of one field."""

    def __init__(self, kind: type, codec: Codec) -> None:
        self._kind = kind
        self._codec = codec
        shape = codec.shape[1] if codec.is_optional else codec.shape
        self.has_constant_items = _is_constant(shape[-1])

    def value_of(self, known: Known) -> Any:
        if self._kind is dict:
            return dict(zip(known.keys, known.items))
        if self._kind is deque:
            return deque(known.items, self._codec.load([]).maxlen)
        return self._kind(known.items)

    def learn(self, value: Any, content: bytes) -> Known | None:
        """Returns the entries of a value that has just been loaded, if they would be stored as `content`."""
        try:
            known = self._known(value, self.parts_of(value))
        except (TypeError, ValueError):
            return None
        is_same = on_one_line(known.content) == on_one_line(content)
        return dataclasses.replace(known, content=content) if is_same else None

    def following(self, known: Known, value: Any) -> Known | None:
        """Returns the entries of the value that a call has made of the known ones.

        Returns `None` if it is better packed whole: if much of it is new, or if that raises an error, which
        then names the right place.
        """
        old = list(known.items)
        for position in known.watch.changed_items():
            old[position] = _CHANGED
        try:
            return self._spliced(known, old, value)
        except (TypeError, ValueError):
            return None

    def _spliced(self, known: Known, old: list[Any], value: Any) -> Known | None:
        """Keeps the runs of entries at both ends, and looks those between them up one by one."""
        if self._kind is dict:
            before, after = [known.keys, old], [list(value), list(value.values())]
        else:
            before, after = (
                [old],
                [self._set_in_order(known.items, value) if self._kind is set else list(value)],
            )

        start, head, tail = _common_ends(before, after)
        if head == len(old) == len(value):
            return known

        between = [column[head : len(value) - tail] for column in after]
        others = [*range(start), *range(start + head, len(old) - tail)]
        by_identity = dict(zip(_identities([[column[at] for at in others] for column in before]), others))
        # Two places must not share an item that can change.
        sources = list(
            map(by_identity.pop if known.views else by_identity.get, _identities(between), repeat(None))
        )

        new = [at for at, source in enumerate(sources) if source is None]
        if 4 * len(new) > len(value):
            return None
        fresh = self._reloaded([[column[at] for at in new] for column in between])
        if len(fresh.items) != len(new):
            return None

        columns = []
        for kept, added in zip(known.columns(), fresh.columns()):
            rest = iter(added)
            middle = [next(rest) if at is None else kept[at] for at in sources] if kept else []
            columns.append([*kept[start : start + head], *middle, *kept[len(kept) - tail :]])
        return Known(self._joined(columns[2]), *columns)

    def _reloaded(self, columns: list[list[Any]]) -> Known:
        entries = dict(zip(*columns)) if self._kind is dict else columns[0]
        parts = self.parts_of(entries)
        return self._known(self._codec.load(read_json(self._joined(parts))), parts)

    def _known(self, loaded: Any, parts: list[bytes]) -> Known:
        keys = sorted(loaded, key=self._place_in_set) if self._kind is set else list(loaded)
        items = list(loaded.values()) if self._kind is dict else keys
        views = [] if self.has_constant_items else [tuple(_views(item)) for item in items]
        copies = [tuple(map(tuple, of_item)) for of_item in views]
        return Known(self._joined(parts), keys, items, parts, views, copies)

    def parts_of(self, entries: Any) -> list[bytes]:
        plain = self._codec.dump(entries)
        if self._kind is dict:
            return [state_tree_json({key: item})[1:-1] for key, item in plain.items()]
        return list(map(state_tree_json, plain))

    def _joined(self, parts: Sequence[bytes]) -> bytes:
        if self._kind is deque:
            return joined_deque(parts)
        return (b"{%b}" if self._kind is dict else b"[%b]") % b", ".join(parts)

    def _set_in_order(self, known: Sequence[Any], value: set[Any]) -> list[Any]:
        items = list(filter(value.__contains__, known))
        added = value.difference(items)
        if 4 * len(added) > len(value):
            return list(value)
        for item in added:
            insort(items, item, key=self._place_in_set)
        return items

    def _place_in_set(self, item: Any) -> str:
        return repr(self._codec.dump([item])[0])


def _common_ends(before: list[Sequence[Any]], after: list[list[Any]]) -> tuple[int, int, int]:
    """Returns where the first entry was, and the lengths of the unchanged runs from there and at the end."""
    first = after[0][0] if after[0] else _CHANGED
    start = next(compress(count(), map(is_, before[0], repeat(first))), 0)
    shared = min(len(before[0]) - start, len(after[0]))
    head = min(_same_count(old[start:], new, shared) for old, new in zip(before, after))
    tail = min(_same_count(reversed(old), reversed(new), shared - head) for old, new in zip(before, after))
    return start, head, tail


def _same_count(old: Iterable[Any], new: Iterable[Any], most: int) -> int:
    return next(compress(range(most), map(is_not, old, new)), most)


def _identities(columns: list[list[Any]]) -> Iterator[tuple[int, ...]]:
    return zip(*(map(id, column) for column in columns))


def _views(value: Any) -> Iterator[Collection[Any]]:
    """Yields a live view of each object in a value that can change. Raises `TypeError` if one has none."""
    parts: Collection[Any]
    if type(value) is dict:
        yield value.keys()
        yield (parts := value.values())
    elif type(value) in (list, set, deque):
        yield (parts := value)
    elif isinstance(value, enum.Enum):
        return
    elif dataclasses.is_dataclass(value):
        yield (parts := _attributes(value))
    elif isinstance(value, (tuple, frozenset)):
        parts = value
    elif isinstance(value, Hashable):
        return
    else:
        raise TypeError("its changes cannot be seen")

    for part in parts:
        yield from _views(part)


def _attributes(value: Any) -> Collection[Any]:
    names = [field.name for field in dataclasses.fields(value)]
    attributes: dict[str, Any] = vars(value)
    if attributes.keys() != set(names):
        raise TypeError("it has attributes that are not stored")
    return attributes.values()


def _is_constant(shape: Shape) -> bool:
    if shape[0] in ("optional", "union", "tuple"):
        return all(map(_is_constant, shape[1:]))
    return shape[0] not in ("Any", "list", "set", "dict", "dataclass")
