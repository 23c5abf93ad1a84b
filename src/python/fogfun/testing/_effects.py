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
    """Why a record, a repeat, a late answer or the timer of an ended object was skipped."""
    asked: list[Published] = field(default_factory=list, compare=False, repr=False)
    """The questions to web services, as pairs of egress and value. `Harness.answer` answers them."""

    @property
    def reply(self) -> Any:
        """What the client of `Harness.request` gets."""
        return next((value for function, _, value in self.messages if function == CLIENT), None)


def extend(total: Effects, effects: Effects) -> None:
    for name, sent in vars(effects).items():
        getattr(total, name).extend(sent)
