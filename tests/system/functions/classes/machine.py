"""The `Machine` of tests/applications/objects.rs as a class."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from fogfun import App, Field, Function, on

app = App("plant")


class Sample(NamedTuple):
    celsius: float
    vibration: float


class Machine(Function, app=app):
    recent: deque[Sample] = Field(deque(maxlen=100))

    @on("machine/{id}", qos=1)
    def reading(self, sample: Sample) -> None:
        self.recent.append(sample)
