"""Recognises the repeats of a record for the methods with `message_id`, as a node does.

src/core/connector/id/recent.rs explains the rules and their constants. Unlike a node, the harness has no
bound on the ids of a burst, or on the payloads of one id.
"""

from __future__ import annotations

from typing import NamedTuple

_BATCH_ENTRIES = 32
_SLOW_INTERVAL_MS = 500
_BURST_RECORDS = 8
_REUSES_ALARMING = 10


class MessageId(NamedTuple):
    scope: str
    id: str
    payload_hash: int
    remembered: int
    """How many message ids the scope keeps at least."""


class SeenMessageIds:
    def __init__(self) -> None:
        self._by_scope: dict[str, _ScopeIds] = {}

    def insert(self, now_ms: int, message_id: MessageId) -> str | None:
        """Remembers a record. Returns why its method does not get it, or `None` if its id is new.

        Raises `ValueError` if a node would raise an alarm, because many records in a row have reused an id.
        """
        scope = self._by_scope.setdefault(message_id.scope, _ScopeIds())
        payloads = scope.payloads_of(message_id.id)
        is_repeat = message_id.payload_hash in payloads
        scope.insert(now_ms, message_id, is_repeat=is_repeat)

        had = f"has had the message id `{message_id.id}`"
        if is_repeat:
            return f"{had} already"
        if not payloads:
            scope.earlier_id_reuses = 0
            return None

        if scope.count_reuse() >= _REUSES_ALARMING:
            raise ValueError(
                f"the node would make a dead letter: the message id `{message_id.id}` is reused with another"
                " payload: give each record an id of its own"
            )
        return f"{had} with another payload"


class _ScopeIds:
    def __init__(self) -> None:
        self.earlier_id_reuses = 0
        """The reuses since the last new id, except those with the id of the record before them."""
        self._newest_id_reuses = 0
        self._is_id_unchanged = False
        # Both map an id to the hashes of its payloads. The newest come last.
        self._recent: dict[str, list[int]] = {}
        self._archive: dict[str, list[int]] = {}
        self._newest: MessageId | None = None
        self._busy_until_ms = 0
        self._has_burst = False

    def payloads_of(self, id: str) -> list[int]:
        return self._recent.get(id, []) + self._archive.get(id, [])

    def insert(self, now_ms: int, record: MessageId, *, is_repeat: bool) -> None:
        if record == self._newest:
            return
        is_burst = self._count_record(now_ms)
        self._has_burst |= is_burst
        if is_repeat and (is_burst or record.payload_hash in self._recent.get(record.id, [])):
            return

        self._is_id_unchanged = self._newest is not None and self._newest.id == record.id
        if not self._is_id_unchanged:
            self._newest_id_reuses = 0

        if self._has_burst and sum(map(len, self._recent.values())) >= _BATCH_ENTRIES:
            for id, payloads in self._recent.items():
                self._archive.setdefault(id, []).extend(payloads)
            self._recent.clear()
            self._has_burst = is_burst

        self._recent[record.id] = [*self._recent.pop(record.id, []), record.payload_hash]
        self._newest = record
        if not self._has_burst:
            self._trim(record.remembered)

    def count_reuse(self) -> int:
        """Counts the reuse just inserted, and returns the length of its row."""
        if self._is_id_unchanged:
            self._newest_id_reuses += 1
            return self._newest_id_reuses
        self.earlier_id_reuses += 1
        return self.earlier_id_reuses

    def _count_record(self, now_ms: int) -> bool:
        """Adds a record to a leaky bucket, and returns whether the bucket overflows."""
        full_ms = now_ms + _BURST_RECORDS * _SLOW_INTERVAL_MS
        busy_until_ms = max(self._busy_until_ms, now_ms) + _SLOW_INTERVAL_MS
        self._busy_until_ms = min(busy_until_ms, full_ms)
        return busy_until_ms > full_ms

    def _trim(self, remembered: int) -> None:
        ids_max = max(remembered, _BATCH_ENTRIES) if self._archive else remembered
        for id in list(self._recent)[:-ids_max]:
            del self._recent[id]
            self._archive.clear()
