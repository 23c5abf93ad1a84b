"""The time of a `Harness`: its timers and expirations, by the node's rules."""

import bisect
import itertools
from dataclasses import dataclass, field
from typing import Any, Dict, Iterator, List, Optional, Set, Tuple

from statefun import Message

from .._calls.context import END, FORGET
from .._questions.asking import TOKEN_PREFIX

Address = Tuple[str, str]
"""A function type and an id."""


@dataclass(eq=False)
class Timer:
    due_ms: int
    sender: Address
    token: str
    message: Message
    number: int = field(default_factory=itertools.count().__next__)

    def __lt__(self, other: "Timer") -> bool:
        return (self.due_ms, self.number) < (other.due_ms, other.number)


class Clock:
    """A backlog has a timer for each question, so a call finds its timers without reading the others."""

    def __init__(self) -> None:
        self.now_ms = 0
        # In the order in which they fire.
        self._timers: List[Timer] = []
        # By id and token, because the function types of an id share their tokens.
        self._by_token: Dict[Tuple[str, str], Timer] = {}
        # The timers that each address has set for itself.
        self._own_timers: Dict[Address, Set[Timer]] = {}
        self._expirations: Dict[Address, Dict[str, int]] = {}

    def advance(self, time_ms: int) -> Iterator[Timer]:
        """Yields each timer when the clock has reached it, including those that are set meanwhile."""
        if time_ms < 0:
            raise ValueError("time cannot go back")
        end_ms = self.now_ms + time_ms
        while self._timers and self._timers[0].due_ms <= end_ms:
            timer = self._timers[0]
            self.remove(timer)
            self.now_ms = max(self.now_ms, timer.due_ms)
            yield timer
        self.now_ms = end_ms

    def add(self, timer: Timer) -> None:
        bisect.insort(self._timers, timer)
        if timer.token:
            self._by_token[timer.sender[1], timer.token] = timer
        if timer.sender == (timer.message.target_typename, timer.message.target_id):
            self._own_timers.setdefault(timer.sender, set()).add(timer)

    def remove(self, timer: Timer) -> None:
        place = bisect.bisect_left(self._timers, timer)
        if self._timers[place : place + 1] == [timer]:
            del self._timers[place]
            self._by_token.pop((timer.sender[1], timer.token), None)
            self._own_timers.get(timer.sender, set()).discard(timer)

    def find(self, id: str, token: str) -> Optional[Timer]:
        return self._by_token.get((id, token))

    def set_by(self, function: str) -> List[Timer]:
        """Returns the timers of a function type in the order in which they were set."""
        return sorted((it for it in self._timers if it.sender[0] == function), key=lambda it: it.number)

    def expired(self, address: Address) -> List[str]:
        return [name for name, due_ms in self._expirations.get(address, {}).items() if due_ms <= self.now_ms]

    def apply(self, address: Address, specs: List[Any], result: Any) -> None:
        """Takes the timers and writes of a call. Changes nothing if the node would refuse a timer."""
        self._check_tokens(address, result.delayed_invocations)
        for sent in result.delayed_invocations:
            self._change_timers(address, sent)

        written = {mutation.state_name for mutation in result.state_mutations}
        due_ms = self._expirations.setdefault(address, {})
        for spec in specs:
            if spec.after_call or (spec.after_write and spec.name in written):
                due_ms[spec.name] = self.now_ms + spec.duration
            elif spec.name in written:
                due_ms.pop(spec.name, None)

    def _check_tokens(self, sender: Address, changes: Any) -> None:
        cancelled = set()
        for sent in changes:
            token = sent.cancellation_token
            held = self.find(sender[1], token)
            if sent.is_cancellation_request:
                cancelled.add(token)
            elif held and held.sender != sender and token not in cancelled:
                raise ValueError(f"the token `{token}` is in use already, by {'/'.join(held.sender)}")

    def _change_timers(self, sender: Address, sent: Any) -> None:
        token = sent.cancellation_token
        if sent.is_cancellation_request and token in (FORGET, END):
            for timer in list(self._own_timers.get(sender, ())):
                if token == FORGET or not timer.token.startswith(TOKEN_PREFIX):
                    self.remove(timer)
            return

        if held := self.find(sender[1], token):
            self.remove(held)
        if not sent.is_cancellation_request:
            message = Message(f"{sent.target.namespace}/{sent.target.type}", sent.target.id, sent.argument)
            self.add(Timer(self.now_ms + sent.delay_in_ms, sender, token, message))
