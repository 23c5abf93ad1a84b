"""Measures the CPU time of node and Python for a reading, against that of a counter.

Each reading changes one entry of a long field, adds to sliding windows, or asks many objects. The readings
come one at a time, with QoS 1 at the listener.
"""

from __future__ import annotations

import argparse
import os
import statistics

from compare import APP, LISTENER, ROOT, cpu_seconds, start_node
from load import PACKET_IDS, PUBLISH, Load, packet, text
from processes import Bed, use_this_python

HEAD = """from dataclasses import dataclass, field
from datetime import datetime
from fogfun import *

app = App("home", zone="UTC")

@dataclass
class Room:
    celsius: float
    rpm: int = 0

@dataclass
class Flat:
    room: Room

@dataclass
class Door:
    is_open: bool

class Part(Function, app=app):
    def read(self) -> dict:
        return {"a": 1, "b": 2.5, "c": "text"}

class Measured(Function, app=app):
    out = Output("out/{id}", int, qos=1)
"""
FIELD = """    rows: %s

    @on("in/{id}")
    def reading(self, n: int):
        if not self.rows:
            self.rows = %s
        at = n * 37 %% SIZE
        %s
        self.out(1)
"""
EACH = "for it in range(SIZE)"
FIELDS = {
    "`dict[str, float]`": (
        "dict[str, float] = {}",
        f"{{f'k{{it}}': it / 7 {EACH}}}",
        "self.rows[f'k{at}'] += 1",
    ),
    "`dict[str, datetime]`": (
        "dict[str, datetime] = {}",
        f"{{f'k{{it}}': self.now {EACH}}}",
        "self.rows[f'k{at}'] = self.now",
    ),
    "`dict` of dataclasses": (
        "dict[str, Room] = {}",
        f"{{f'k{{it}}': Room(it) {EACH}}}",
        "self.rows[f'k{at}'].rpm += 1",
    ),
    "`dict` of nested dataclasses": (
        "dict[str, Flat] = {}",
        f"{{f'k{{it}}': Flat(Room(0)) {EACH}}}",
        "self.rows[f'k{at}'].room.rpm += 1",
    ),
    "`list` of a union of dataclasses": (
        "list[Door | Room] = []",
        f"[Room(it) {EACH}]",
        "self.rows[at].rpm += 1",
    ),
    "`set[str]`": ("set[str] = set()", f"{{f'k{{it}}' {EACH}}}", "self.rows.add(f'new{n}')"),
}
COUNTER = """    count: int = 0

    @on("in/{id}")
    def reading(self, n: int):
        self.count += 1
        self.out(1)
"""
WINDOWS = """
    @on("in/{id}")
    def reading(self, n: int):
        self.recent.add(n / 7)
        self.out(1)

    @on_window(SIZE * 3600, step=3600)
    def recent(self, window: Window):
        pass
"""
QUESTIONS = """
    @on("in/{id}")
    def reading(self, n: int):
        self.ask_all([Part.of(str(it)).read for it in range(SIZE)], timeout=60).then(self.answered)

    def answered(self, answers: list[dict | Failed]):
        self.out(1)
"""
ROUNDS = 5


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--python-path", default=str(ROOT / "src/python"), help="the version of the package")
    arguments = parser.parse_args()
    use_this_python()

    with Bed() as bed:
        counter = Run(bed, arguments, COUNTER, 0)

        def ratio(body: str, size: int, readings: int = 30) -> float:
            with Bed() as other:
                run = Run(other, arguments, body, size)
                run.cost(min(readings, 3))
                return statistics.median(run.cost(readings) / counter.cost(100) for _ in range(ROUNDS))

        for name, parts in FIELDS.items():
            small, large = (ratio(FIELD % parts, size) for size in (1_000, 5_000))
            print(f"{name}: {small:.1f} with 1,000 entries, {large:.1f} with 5,000", flush=True)
        print(f"windows: {ratio(WINDOWS, 1):.1f} with one step, {ratio(WINDOWS, 288):.1f} with 288")
        small, large = (ratio(QUESTIONS, size, readings=1) / size for size in (100, 1_000))
        print(f"a question of `ask_all`: {small:.2f} among 100, {large:.2f} among 1,000")
        print(f"the counter: {counter.cost(500) * 1e6:.0f} µs")


class Run:
    def __init__(self, bed: Bed, arguments: argparse.Namespace, body: str, size: int) -> None:
        port = bed.port()
        bed.write("app.py", f"SIZE = {size}\n{HEAD}{body}")
        module = LISTENER % port + APP
        node, python = start_node(bed, arguments.fogfun, module, PYTHONPATH=arguments.python_path)
        self.processes = node + python
        self.load = Load(port)
        heads = (text(b"in/a") + (1 + number).to_bytes(2, "big") for number in range(PACKET_IDS))
        self.load.readings = [packet(PUBLISH, head + b"%d" % number) for number, head in enumerate(heads)]

    def cost(self, readings: int) -> float:
        before = cpu_seconds(self.processes)
        for _ in range(readings):
            self.load.publish(1)
            self.load.drain()
        return (cpu_seconds(self.processes) - before) / readings


if __name__ == "__main__":
    main()
