"""A deque whose stored items stay bytes until a method reads them. src/objects/history.rs is its twin.

A long deque is stored as JSON with one item in each line. Its first line ends with a tab, which no formatter
writes there, so other JSON is not mistaken for it. An append then encodes one item and cuts the oldest off.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from .._values.json import read_json
from .._values.plain import state_tree_json

# A deque with fewer items is stored on one line.
_LINES_MIN = 32
_BEGIN = b"[\t\n"
_BETWEEN = b",\n"
_END = b"]"
# The threads of a method may read one deque at the same time.
_LOCK = threading.RLock()


def deque_json(plain: list[Any] | None) -> bytes:
    if plain is None or len(plain) < _LINES_MIN:
        return state_tree_json(plain)
    return joined_deque(list(map(state_tree_json, plain)))


def joined_deque(items: Sequence[bytes]) -> bytes:
    if len(items) < _LINES_MIN:
        return b"[%b]" % b", ".join(items)
    return b"".join((_BEGIN, _BETWEEN.join(items), _END))


def on_one_line(content: bytes) -> bytes:
    return b"[" + content[len(_BEGIN) :].replace(_BETWEEN, b", ") if content.startswith(_BEGIN) else content


def is_end_of(content: bytes, other: bytes) -> bool:
    """Whether a stored deque has only the newest items of another."""
    if content.startswith(_BEGIN) and other.startswith(_BEGIN):
        return other.endswith(_BETWEEN + content[len(_BEGIN) :])
    return on_one_line(other).endswith(b", " + on_one_line(content)[1:])


class StoredLines:
    """The stored items of a deque, of which the oldest can be cut off. One always remains."""

    def __init__(self, content: bytes, count: int) -> None:
        self._content = content
        self._start = len(_BEGIN)
        self.count = count
        self.cut_count = 0

    @classmethod
    def of(cls, content: bytes) -> StoredLines | None:
        if not content.startswith(_BEGIN) or not content.endswith(_END):
            return None
        return cls(content, content.count(b"\n"))

    def newest(self) -> list[Any] | None:
        end = len(self._content) - len(_END)
        return self._plain(self._content.rindex(b"\n", 0, end) + 1, end)

    def oldest(self) -> list[Any] | None:
        return self._plain(self._start, self._content.find(_BETWEEN, self._start)) if self.count > 1 else None

    def _plain(self, start: int, end: int) -> list[Any] | None:
        """Returns a line as a list of one item. An edit by hand may have left something else there."""
        try:
            plain: list[Any] = read_json(b"[%b]" % self._content[start : max(start, end)])
        except ValueError:
            return None
        return plain if len(plain) == 1 else None

    def cut(self, count: int) -> bool:
        """Returns whether that many of the oldest items could be cut off."""
        for _ in range(count):
            if self.oldest() is None:
                return False
            self._start = self._content.index(_BETWEEN, self._start) + len(_BETWEEN)
            self.count -= 1
            self.cut_count += 1
        return True

    def followed_by(self, items: list[bytes]) -> bytes:
        if not items and not self.cut_count:
            return self._content
        kept = memoryview(self._content)[self._start : -len(_END)]
        return b"".join((_BEGIN, kept, *(_BETWEEN + item for item in items), _END))


class LazyDeque(deque[Any]):
    """As long as it has `_lines`, the deque itself holds only the items that were appended to those."""

    _lines: StoredLines | None = None
    _load_all: Callable[[], Any]
    _load_items: Callable[[list[Any]], Any] | None

    @classmethod
    def of(
        cls,
        lines: StoredLines,
        maxlen: int | None,
        load_all: Callable[[], Any],
        load_items: Callable[[list[Any]], Any] | None,
    ) -> LazyDeque:
        """`load_items` is for items that cannot change in place, so that a copy of one is as good."""
        lazy = cls((), maxlen)
        vars(lazy).update(_lines=lines, _load_all=load_all, _load_items=load_items)
        return lazy

    def decode(self) -> None:
        with _LOCK:
            if self._lines is None:
                return
            stored = self._load_all()
            # Loading keeps at most `maxlen` items, so it may have dropped some of those that were cut off.
            dropped = max(0, self._lines.count + self._lines.cut_count - len(stored))
            kept = list(stored)[max(0, self._lines.cut_count - dropped) :]
            appended = list(super().__iter__())
            super().clear()
            super().extend(kept + appended)
            vars(self).clear()

    def _bounded_lines(self) -> StoredLines | None:
        """Cuts off what the appended items have pushed out. Decodes all items if that is not possible."""
        lines = self._lines
        if lines and self.maxlen is not None and not lines.cut(lines.count + super().__len__() - self.maxlen):
            self.decode()
        return self._lines

    def content(self, encode: Callable[[list[Any]], list[bytes]]) -> bytes | None:
        """Returns the bytes to store, unless the items have been decoded or an appended one has an error."""
        lines = self._bounded_lines()
        try:
            return lines.followed_by(encode(list(super().__iter__()))) if lines else None
        except (TypeError, ValueError):
            return None

    def __len__(self) -> int:
        with _LOCK:
            lines = self._bounded_lines()
            return super().__len__() + (lines.count if lines else 0)

    def __getitem__(self, index: Any) -> Any:
        with _LOCK:
            lines = self._bounded_lines()
            if lines and index == -1 and (appended := super().__len__()):
                return super().__getitem__(appended - 1)

            plain = (lines.newest() if index else lines.oldest()) if lines and index in (0, -1) else None
            if plain and self._load_items:
                return self._load_items(plain)[0]
            self.decode()
            return super().__getitem__(index)

    def popleft(self) -> Any:
        with _LOCK:
            lines = self._bounded_lines()
            if lines and self._load_items and (plain := lines.oldest()):
                item = self._load_items(plain)[0]
                lines.cut(1)
                return item
            self.decode()
            return super().popleft()

    def __repr__(self) -> str:
        return repr(deque(self, self.maxlen))

    def __reduce__(self) -> Any:
        return deque, (list(self), self.maxlen)


def _decoding(name: str) -> Callable[..., Any]:
    method = getattr(deque, name)

    def decoding(*arguments: Any) -> Any:
        for argument in arguments:
            if type(argument) is LazyDeque:
                argument.decode()
        return method(*arguments)

    return decoding


for _name in (
    *("appendleft", "clear", "copy", "count", "extendleft", "index", "insert", "pop", "remove", "reverse"),
    *("rotate", "__add__", "__contains__", "__copy__", "__delitem__", "__imul__", "__iter__", "__mul__"),
    *("__reversed__", "__rmul__", "__setitem__", "__eq__", "__ne__", "__lt__", "__le__", "__gt__", "__ge__"),
):
    setattr(LazyDeque, _name, _decoding(_name))
