"""The time of a `Harness`: its timers and expirations, by the node's rules."""

import itertools
from dataclasses import dataclass, field
from typing import Any, Dict, Iterator, List, Tuple

from statefun import Message

from .._calls.context import FORGET

Address = Tuple[str, str]
"""A function type and an id."""


@dataclass
class Timer:
    due_ms: int
    sender: Address
    token: str
    message: Message
    number: int = field(default_factory=itertools.count().__next__)

    def is_own_timer_of(self, address: Address) -> bool:
        return self.sender == address == (self.message.target_typename, self.message.target_id)


class Clock:
    def __init__(self) -> None:
        self.now_ms = 0
        self._timers: List[Timer] = []
        self._expirations: Dict[Address, Dict[str, int]] = {}

    def advance(self, time_ms: int) -> Iterator[Timer]:
        """Yields each timer when the clock has reached it, including those that are set meanwhile."""
        if time_ms < 0:
            raise ValueError("time cannot go back")
        end_ms = self.now_ms + time_ms
        while self._timers and self._timers[0].due_ms <= end_ms:
            self.now_ms = max(self.now_ms, self._timers[0].due_ms)
            yield self._timers.pop(0)
        self.now_ms = end_ms

    def add(self, timer: Timer) -> None:
        self._timers = sorted([*self._timers, timer], key=lambda it: it.due_ms)

    def remove(self, timer: Timer) -> None:
        self._timers = [other for other in self._timers if other is not timer]

    def set_by(self, function: str) -> List[Timer]:
        """Returns the timers of a function type in the order in which they were set."""
        return sorted((it for it in self._timers if it.sender[0] == function), key=lambda it: it.number)

    def expired(self, address: Address) -> List[str]:
        return [name for name, due_ms in self._expirations.get(address, {}).items() if due_ms <= self.now_ms]

    def apply(self, address: Address, specs: List[Any], result: Any) -> None:
        """Takes the timers and writes of a call. Changes nothing if the node would refuse a timer."""
        timers = self._timers
        for sent in result.delayed_invocations:
            timers = self._with(timers, address, sent)
        self._timers = sorted(timers, key=lambda timer: timer.due_ms)
        written = {mutation.state_name for mutation in result.state_mutations}
        due_ms = self._expirations.setdefault(address, {})
        for spec in specs:
            if spec.after_call or (spec.after_write and spec.name in written):
                due_ms[spec.name] = self.now_ms + spec.duration
            elif spec.name in written:
                due_ms.pop(spec.name, None)

    def _with(self, timers: List[Timer], sender: Address, sent: Any) -> List[Timer]:
        token = sent.cancellation_token
        if sent.is_cancellation_request and token == FORGET:
            return [timer for timer in timers if not timer.is_own_timer_of(sender)]
        held = next((it for it in timers if token and (it.token, it.sender[1]) == (token, sender[1])), None)
        others = [timer for timer in timers if timer is not held]
        if sent.is_cancellation_request:
            return others
        if held and held.sender != sender:
            raise ValueError(f"the token `{token}` is in use already, by {'/'.join(held.sender)}")
        message = Message(f"{sent.target.namespace}/{sent.target.type}", sent.target.id, sent.argument)
        return [*others, Timer(self.now_ms + sent.delay_in_ms, sender, token, message)]
