"""The `Effects` that the methods of a `Harness` return."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .._calls.clients import CLIENT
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
    """Why a method has skipped a record or a repeat, or dropped a late answer."""
    asked: list[Published] = field(default_factory=list, compare=False, repr=False)
    """The questions to web services, as pairs of egress and value. `Harness.answer` answers them."""

    @property
    def reply(self) -> Any:
        """What the client of `Harness.request` gets."""
        return next((value for function, _, value in self.messages if function == CLIENT), None)


class UnreadFollowUps:
    """The effects of the messages that `tick` has delivered, as long as the test has not read them there.

    Released tests expect these follow-ups either in the result of `tick` or in that of the next `deliver`. So
    `deliver` repeats them, unless the test reads them from the result of `tick`, before or afterwards.
    """

    def __init__(self) -> None:
        self._effects = Effects()
        self._repeated = Effects()

    def add(self, effects: Effects) -> None:
        extend(self._effects, effects)

    def repeat(self) -> Effects:
        """Returns the beginning of the result of `deliver`, to which the caller appends."""
        extend(self._repeated, self._effects)
        return self._repeated

    def discard(self) -> None:
        for name, sent in vars(self._effects).items():
            del getattr(self._repeated, name)[: len(sent)]
        self._effects = Effects()


class TickEffects(Effects):
    """The result of `Harness.tick`, which notices when a test reads a list that has a follow-up."""

    # Slots keep these attributes out of `vars`, which has only the lists.
    __slots__ = ("_unread", "_watched")

    def __init__(self, **lists: Any) -> None:
        self._watched: set[str] = set()
        super().__init__(**lists)

    def add_follow_ups(self, follow_ups: Effects, unread: UnreadFollowUps) -> None:
        extend(self, follow_ups)
        self._watched = {name for name, sent in vars(follow_ups).items() if sent}
        self._unread = unread
        unread.add(follow_ups)

    def __getattribute__(self, name: str) -> Any:
        if not name.startswith("_") and name in self._watched:
            self._unread.discard()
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
