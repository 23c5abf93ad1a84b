"""Recognises the repeats of a record for the methods with `message_id`, as a node does."""

from __future__ import annotations

from typing import NamedTuple


class MessageId(NamedTuple):
    scope: str
    id: str
    remembered: int
    """How many message ids the scope keeps."""


class SeenMessageIds:
    def __init__(self) -> None:
        self._by_scope: dict[str, list[str]] = {}

    def insert(self, message_id: MessageId) -> bool:
        """Remembers a message id, and returns whether it is new."""
        recent = self._by_scope.setdefault(message_id.scope, [])
        is_new = message_id.id not in recent
        if is_new:
            recent.append(message_id.id)
        del recent[: -message_id.remembered]
        return is_new
