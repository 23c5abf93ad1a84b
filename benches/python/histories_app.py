"""Machines with a rolling history, as FogFun's classes, as a paho script and as a dataflow of Bytewax.

The variables KIND, ITEMS and PORT choose the variant, the length of the history and the broker.
"""

from __future__ import annotations

import json
import os
import random
import sys
from collections import deque
from typing import Any, NamedTuple

KIND = os.environ["KIND"]
ITEMS = int(os.environ["ITEMS"])
BATCH = 25


class Sample(NamedTuple):
    celsius: float
    vibration: float


def filled() -> deque[Sample]:
    return deque(
        (Sample(round(random.uniform(20, 90), 2), round(random.random(), 3)) for _ in range(ITEMS)), ITEMS
    )


def subscribed(on_record: Any) -> Any:
    import paho.mqtt.client as mqtt

    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
    client.on_message = lambda _client, _data, it: on_record((it.topic, Sample(*json.loads(it.payload))))
    client.connect("127.0.0.1", int(os.environ["PORT"]))
    client.subscribe("machine/+", 1)
    return client


def with_sample(recent: deque[Sample] | None, sample: Sample) -> tuple[deque[Sample], None]:
    recent = recent or filled()
    recent.append(sample)
    return recent, None


def run_script() -> None:
    histories: dict[str, deque[Sample]] = {}

    def on_record(record: tuple[str, Sample]) -> None:
        histories[record[0]], _ = with_sample(histories.get(record[0]), record[1])

    subscribed(on_record).loop_forever()


def run_bytewax() -> None:
    from datetime import timedelta
    from pathlib import Path

    import bytewax.operators as op
    from bytewax.dataflow import Dataflow
    from bytewax.inputs import DynamicSource, StatelessSourcePartition
    from bytewax.recovery import RecoveryConfig, init_db_dir
    from bytewax.testing import run_main

    class Partition(StatelessSourcePartition):
        def __init__(self) -> None:
            self.records: list[Any] = []
            self.client = subscribed(self.records.append)

        def next_batch(self) -> list[Any]:
            self.client.loop(0.05)
            batch = self.records[:]
            self.records.clear()
            return batch

    class Source(DynamicSource):
        def build(self, *_: Any) -> Partition:
            return Partition()

    flow = Dataflow("plant")
    histories = op.stateful_map("history", op.input("mqtt", flow, Source()), with_sample)
    op.inspect("end", histories, lambda *_: None)
    Path("snapshots").mkdir()
    init_db_dir(Path("snapshots"), 1)
    run_main(flow, epoch_interval=timedelta(seconds=2), recovery_config=RecoveryConfig(Path("snapshots")))


if KIND in ("paho", "bytewax"):
    sys.exit(run_script() if KIND == "paho" else run_bytewax())

from fogfun import App, Field, Function, on  # noqa: E402

app = App("plant")


class Machine(Function, app=app):
    count: int = 0
    pairs: list[tuple[float, float]] = Field([])
    fresh: list[Sample] = Field([])
    recent: deque[Sample] = Field(deque(maxlen=ITEMS))

    @on("machine/{id}", qos=1)
    def reading(self, sample: Sample) -> None:
        if KIND == "counter":
            self.count += 1
        elif KIND == "list":
            self.pairs = [*(self.pairs or filled()), sample][-ITEMS:]
        elif KIND == "deque":
            self.history().append(sample)
        else:
            self.fresh.append(sample)
            if len(self.fresh) == BATCH:
                self.history().extend(self.fresh)
                self.fresh = []

    def history(self) -> deque[Sample]:
        if not self.recent:
            self.recent = filled()
        return self.recent
