"""Watches the machines of a plant. Each sends readings such as `{"celsius": 61.5, "vibration": 2.1}`."""

from __future__ import annotations

import json
import math
import os
import statistics
from collections import deque
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from fogfun import App, Delivery, Failed, Field, Function, Output, ReducedWindow, on, on_window

app = App("plant")

MODELS = Path(os.environ.get("MODELS", "models"))
HISTORY = 600
BATCH = 25
HOT_ABOVE = 90
COOL_BELOW = 85
UNUSUAL_DEVIATIONS = 6


class Sample(NamedTuple):
    celsius: float
    vibration: float


def with_sample(totals: dict[str, list[float]], sample: Sample) -> dict[str, list[float]]:
    """Keeps the count, the mean and the sum of the squared deviations of each value, by Welford's method."""
    for name, value in sample._asdict().items():
        count, mean, squares = totals.get(name, (0, 0, 0))
        new_mean = mean + (value - mean) / (count + 1)
        totals[name] = [count + 1, new_mean, squares + (value - mean) * (value - new_mean)]
    return totals


def train(history: Delivery[list[Sample]]) -> str:
    """Writes a model, and returns the name of its file. A repeat has the same key, and so the same file."""
    model = [(statistics.fmean(column), statistics.pstdev(column)) for column in zip(*history.value)]

    MODELS.mkdir(exist_ok=True)
    draft = MODELS / f"{history.key}.draft"
    with draft.open("w") as file:
        json.dump(model, file)
        file.flush()
        os.fsync(file.fileno())
    return draft.replace(draft.with_suffix(".json")).name


@lru_cache(maxsize=100)
def load_model(name: str) -> list[tuple[float, float]]:
    model: list[tuple[float, float]] = json.loads((MODELS / name).read_text())
    return model


def is_unusual(model: list[tuple[float, float]], sample: Sample) -> bool:
    return any(
        abs(value - mean) > UNUSUAL_DEVIATIONS * spread for value, (mean, spread) in zip(sample, model)
    )


class Machine(Function, app=app):
    # Each commit writes a changed field whole, so the long one changes only once for each batch.
    fresh: list[Sample] = Field([])
    recent: deque[Sample] = Field(deque(maxlen=HISTORY))
    is_hot: bool = Field(False, publish="plant/{id}/hot")
    model: str = ""
    is_training: bool = False

    trainer = Output(train, list[Sample], answer=str)
    unusual = Output("plant/{id}/unusual", list[Sample])
    summary = Output("plant/{id}/minute", dict)

    @on("machine/{id}")
    def reading(self, sample: Sample) -> None:
        self.is_hot = sample.celsius > (COOL_BELOW if self.is_hot else HOT_ABOVE)
        self.minutes.add(sample)

        self.fresh.append(sample)
        if len(self.fresh) == BATCH:
            self.recent.extend(self.fresh)
            self.score(self.fresh)
            self.fresh = []

    def score(self, batch: list[Sample]) -> None:
        if self.model and (MODELS / self.model).exists():
            if found := [sample for sample in batch if is_unusual(load_model(self.model), sample)]:
                self.unusual(found)
        elif len(self.recent) == HISTORY and not self.is_training:
            # A file is on one board only, so it is missing after a takeover.
            self.is_training = True
            self.ask(self.trainer, list(self.recent), timeout=3600).then(self.trained)

    def trained(self, name: str | Failed) -> None:
        self.is_training = False
        if not isinstance(name, Failed):
            self.model = name

    @on_window(60, reduce=with_sample, initial={})
    def minutes(self, minute: ReducedWindow) -> None:
        values = {
            name: {"mean": mean, "deviation": math.sqrt(squares / count)}
            for name, (count, mean, squares) in minute.value.items()
        }
        self.summary(values)
        Plant.of("all").rank(self.id, values["vibration"]["mean"])


class Plant(Function, app=app, id="all"):
    vibrations: dict[str, float] = Field({})
    roughest: list[str] = Field([], publish="plant/roughest")

    def rank(self, machine: str, vibration: float) -> None:
        self.vibrations[machine] = vibration
        self.roughest = sorted(self.vibrations, key=self.vibrations.__getitem__, reverse=True)[:5]
