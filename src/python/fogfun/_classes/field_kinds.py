"""The kinds of fields that save work by their type. Each stores what a `StoredField` would store."""

from __future__ import annotations

import struct
from collections import deque
from functools import partial
from typing import Any

from .._calls.context import lost
from .._calls.effects import egress_head
from .._codecs.packing import WRITERS
from .._codecs.stored import with_maxlen
from .._values.plain import state_tree_json
from .._values.states import JSON_TYPE
from .._values.typed import CONTENT, HAS_VALUE, TYPENAME, ValueParts
from . import known_entries
from .constants import without_constant_collection
from .fields import UNUSED_KEY, FieldOptions, FieldTypes, StoredField
from .known_entries import EntryCodec, Known
from .lazy_deque import LazyDeque, StoredLines, deque_json, is_end_of, on_one_line
from .outputs import has_keywords

# A shorter collection is converted whole.
_LONG_BYTES = 512
_KINDS = {"a list": list, "a set": set, "a dictionary": dict, "a deque": deque}


def new_field(namespace: str, attribute: str, types: FieldTypes, options: FieldOptions) -> StoredField:
    codec = types.stored
    has_null = codec.is_optional and options.default is not None
    has_plain_topic = not options.output or not has_keywords(options.output)
    if codec.exact and not has_null and not options.expires and has_plain_topic:
        return ScalarField(namespace, attribute, types, options)
    if codec.description == "a deque":
        return DequeField(namespace, attribute, types, options)
    if codec.description in _KINDS:
        return CollectionField(namespace, attribute, types, options)
    return StoredField(namespace, attribute, types, options)


class ScalarField(StoredField):
    """A number, a bool or a text that does not expire. Its stored bytes are also those that it publishes."""

    def __init__(self, namespace: str, attribute: str, types: FieldTypes, options: FieldOptions) -> None:
        super().__init__(namespace, attribute, types, options)
        self._typename, self._write = WRITERS[self.codec.plain]

    def __get__(self, instance: Any, owner: object = None) -> Any:
        if instance is None:
            return self
        own = instance.__dict__
        value = own[self._attribute] = self.load(own["context"].stored(self._state))
        return value

    def assign(self, instance: Any, value: Any) -> None:
        if type(value) is not self._exact:
            return super().assign(instance, value)
        try:
            content = self._write(value)
        except (struct.error, ValueError):
            # That raises the error again, in words for the user.
            return super().assign(instance, value)

        own = instance.__dict__
        own[self._attribute] = value
        context = own["context"]
        context.written[self._state] = (self._typename, True, content)
        if context.has_ended:
            raise lost("a write of a field", context.address.typename)
        return None

    def publish_change(self, instance: Any, even_if_equal: bool = False) -> None:
        context = instance.context
        before = context.states_before[self._state]
        stored = context.written.get(self._state, before)
        if even_if_equal or not (self.output and stored and stored[HAS_VALUE]):
            super().publish_change(instance, even_if_equal)
            return

        content = stored[CONTENT]
        if not (before and before[CONTENT] == content and before[HAS_VALUE]):
            context.sent.append(egress_head(self.output.id, self._typename, len(content)) + content)


class CollectionField(StoredField):
    """A list, a set or a dictionary. If it is long, a call converts only the entries that it has changed."""

    def __init__(self, namespace: str, attribute: str, types: FieldTypes, options: FieldOptions) -> None:
        super().__init__(namespace, attribute, types, options)
        self._kind = _KINDS[self.codec.description]
        self._entries = EntryCodec(self._kind, self.codec)
        # An object keeps what it has loaded, and what it has packed last, under these keys.
        self._loaded = f"{attribute} loaded"
        self._packed = f"{attribute} packed"
        # The next message of a batch gets this very object, whereas the node would send an equal one.
        self._last_content = b""

    def _read(self, instance: Any, stored: ValueParts | None) -> Any:
        if not stored or len(stored[CONTENT]) < _LONG_BYTES or stored[TYPENAME] != JSON_TYPE:
            return super()._read(instance, stored)

        own = instance.__dict__
        memory = known_entries.MEMORY
        key = (self, instance.id)
        content = stored[CONTENT]
        if known := memory.take(key, content):
            value = self._entries.value_of(known)
        else:
            value = super()._read(instance, stored)
            is_in_batch = content is self._last_content
            self._last_content = content
            if UNUSED_KEY not in own and (is_in_batch or memory.admits(key, content)):
                known = self._entries.learn(value, content)

        if known:
            own[self._loaded] = own[self._packed] = known
            own[self._snapshot] = None
        return value

    def _pack_with_unused(self, instance: Any, value: Any) -> ValueParts:
        own = instance.__dict__
        loaded: Known | None = own.get(self._loaded)
        is_comparable = UNUSED_KEY not in own and self._is_own_kind(value)
        if loaded and is_comparable and (following := self._entries.following(loaded, value)):
            own[self._packed] = following
            return JSON_TYPE, True, following.content

        own.pop(self._packed, None)
        packed = super()._pack_with_unused(instance, value)
        self._last_content = packed[CONTENT]
        return packed

    def _is_own_kind(self, value: Any) -> bool:
        return type(value) is self._kind

    def assign(self, instance: Any, value: Any) -> None:
        if not (self._entries.has_constant_items and self._is_own_kind(value)):
            super().assign(instance, value)
            return

        # No item can be part of a constant, so the search for those is spared.
        self._store(instance, self._state, self._pack_with_unused(instance, value))
        own = instance.__dict__
        own[self._attribute] = without_constant_collection(value, type(instance))
        own[self._snapshot] = None

    def store_change_in_place(self, instance: Any) -> None:
        super().store_change_in_place(instance)
        if packed := instance.__dict__.get(self._packed):
            known_entries.MEMORY.put((self, instance.id), packed)


class DequeField(CollectionField):
    """A deque, which its default may bound. A call that only appends converts none of the stored items."""

    _to_json = staticmethod(deque_json)

    def __init__(self, namespace: str, attribute: str, types: FieldTypes, options: FieldOptions) -> None:
        self._maxlen = getattr(options.default, "maxlen", None)
        if self._maxlen is not None:
            types = types._replace(stored=with_maxlen(types.stored, self._maxlen))
        super().__init__(namespace, attribute, types, options)
        self._lazy = f"{attribute} lazy"

    def _read(self, instance: Any, stored: ValueParts | None) -> Any:
        lines = StoredLines.of(stored[CONTENT]) if stored and stored[TYPENAME] == JSON_TYPE else None
        newest = lines.newest() if lines else None
        if not lines or newest is None:
            return super()._read(instance, stored)

        # A stored item of an old type must fail now, before items of the new type join it.
        self._load_items(newest)
        load_items = self._load_items if self._entries.has_constant_items else None
        value = LazyDeque.of(lines, self._maxlen, partial(super()._read, instance, stored), load_items)
        instance.__dict__[self._lazy] = value
        instance.__dict__[self._snapshot] = None
        return value

    def _load_items(self, plain: list[Any]) -> Any:
        return self.load((JSON_TYPE, True, state_tree_json(plain)))

    def _pack_with_unused(self, instance: Any, value: Any) -> ValueParts:
        own = instance.__dict__
        if isinstance(value, LazyDeque):
            is_own = value is own.get(self._lazy) and UNUSED_KEY not in own
            if is_own and (content := value.content(self._entries.parts_of)):
                return JSON_TYPE, True, content
            value.decode()
        return super()._pack_with_unused(instance, value)

    def _is_own_kind(self, value: Any) -> bool:
        return type(value) in (deque, LazyDeque) and value.maxlen == self._maxlen

    def _is_unchanged(self, value: Any, content: bytes, before: bytes) -> bool:
        """The same items may have been stored on one line, or behind those that a smaller `maxlen` hides."""
        if content == before or (b"\n" not in before and on_one_line(content) == before):
            return True
        return len(value) == self._maxlen and is_end_of(content, before)

    def assign(self, instance: Any, value: Any) -> None:
        is_unbounded = isinstance(value, (list, deque)) and not getattr(value, "maxlen", None)
        if is_unbounded and self._maxlen is not None:
            value = deque(value, self._maxlen)
        super().assign(instance, value)

    def store_change_in_place(self, instance: Any) -> None:
        super().store_change_in_place(instance)
        # A lazy deque refers to its object, so both would wait for the garbage collector.
        if instance.__dict__.pop(self._lazy, None) is not None:
            instance.__dict__.pop(self._attribute, None)
