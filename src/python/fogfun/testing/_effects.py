"""The `Effects` that the methods of a `Harness` return."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Callable

from .._questions.answers import CLIENT
from ._routing import Published


@dataclass
class Effects:
    """What a function has sent, in order."""

    __module__ = "fogfun.testing"

    messages: list[tuple[str, str, Any]] = field(default_factory=list)
    """Function, id and value of each message."""
    delayed: list[tuple[float, str, str, Any]] = field(default_factory=list)
    """Delay in seconds, function, id and value of each delayed message."""
    cancelled: list[str] = field(default_factory=list)
    """The tokens of delayed messages that were cancelled."""
    egress: list[tuple[str, Any]] = field(default_factory=list)
    """Egress and value of each record. For a record with its own topic, the value is (topic, payload)."""
    published: list[Published] = field(default_factory=list, compare=False, repr=False)
    """The records as pairs of topic and value. Each also has `topic`, `value`, `time` and `parameters`."""
    skipped: list[str] = field(default_factory=list, compare=False, repr=False)
    """Why a method has skipped a record, or dropped a late answer."""
    asked: list[Published] = field(default_factory=list, compare=False, repr=False)
    """The questions to web services, as pairs of egress and value. `Harness.answer` answers them."""

    @property
    def reply(self) -> Any:
        """What the client of `Harness.request` gets."""
        return next((value for function, _, value in self.messages if function == CLIENT), None)


class TickEffects(Effects):
    """The result of `Harness.tick`, which notices when a test reads its follow-ups.

    Follow-ups are the effects of the messages that `tick` delivers. Released tests expect them either in this
    result or in that of the next `deliver`. A test that reads a list with a follow-up here is of the first
    kind, so `deliver` must not repeat any of them.
    """

    # Slots keep these attributes out of `vars`, which has only the lists.
    __slots__ = ("_on_read", "_watched")

    def __init__(self, **lists: Any) -> None:
        self._watched: set[str] = set()
        super().__init__(**lists)

    def add_follow_ups(self, follow_ups: Effects, on_read: Callable[[], None]) -> None:
        extend(self, follow_ups)
        self._watched = {name for name, sent in vars(follow_ups).items() if sent}
        self._on_read = on_read

    def __getattribute__(self, name: str) -> Any:
        if not name.startswith("_") and name in self._watched:
            self._on_read()
        return super().__getattribute__(name)

    def __eq__(self, other: object) -> bool:
        """The comparison that `dataclass` generates accepts no subclass."""
        return Effects(self.messages, self.delayed, self.cancelled, self.egress) == other

    def __repr__(self) -> str:
        """Printing the result does not count as reading it."""
        return repr(Effects(**vars(self)))


def extend(total: Effects, effects: Effects) -> None:
    for name, sent in vars(effects).items():
        getattr(total, name).extend(sent)
