"""Measures work that should not grow with the number of objects, beside few and beside many of them.

Meters report once each while their method is held up, so their readings form a backlog. Each meter then has a
timer. A second class has two rooms.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from compare import APP, LISTENER, await_line, cpu_seconds
from load import PUBLISH, packet, text
from processes import Bed, figure_of, until, use_this_python

CODE = """import os, time
from fogfun import App, Function, on, on_schedule

app = App("home", zone="UTC")


class Meter(Function, app=app):
    kwh: float = 0

    @on("meter/{id}", qos=1)
    def reading(self, kwh: float):
        while os.path.exists("hold"):
            time.sleep(0.2)
        self.kwh = kwh
        self.after(86_400).silent()

    def silent(self):
        self.kwh = 0


class Room(Function, app=app):
    celsius: float = 0
    ticks: int = 0

    @on("room/{id}", qos=1)
    def reading(self, celsius: float):
        self.celsius = celsius
        self.after(86_400).tick()

    @on_schedule(every=1)
    def tick(self):
        self.ticks += 1
"""
ROOMS = 2
REPETITIONS = 10
READINGS_AT_ONCE = 200
# The size of a CONNACK and of a PUBACK.
ANSWER_BYTES = 4


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--meters", type=int, nargs="+", default=[1_000, 30_000, 100_000])
    arguments = parser.parse_args()
    use_this_python()

    columns = []
    for meters in arguments.meters:
        with Bed() as bed:
            home = Home(bed, arguments.fogfun)
            columns.append(home.measure_backlog(meters) | home.measure_small_jobs())

    print("| meters |", " | ".join(f"{meters:,}" for meters in arguments.meters), "|")
    print("|---" * (1 + len(columns)) + "|")
    for label in columns[0]:
        print(f"| {label} |", " | ".join(column[label] for column in columns), "|")


class Home:
    def __init__(self, bed: Bed, fogfun: str) -> None:
        self.bed = bed
        self.fogfun = fogfun
        self.port = bed.port()
        self.page_port = bed.port()
        bed.write("app.py", CODE)
        bed.write("module.yaml", LISTENER % self.port + APP)
        self.pid = bed.start("node", fogfun, "run", "--board", "rpi3bplus", "--page", self.page_port).pid
        await_line(bed, "node", "is serving")

    def measure_backlog(self, meters: int) -> dict[str, str]:
        hold = self.bed.write("hold", "")
        before = cpu_seconds([self.pid])
        sender = threading.Thread(target=self.publish, args=("meter", meters), daemon=True)
        sender.start()
        until("the node takes no more", lambda: not sender.is_alive() or self.worker().get("intake_closed"))
        hold.unlink()

        own_bytes = []

        def is_done() -> bool:
            own_bytes.append(self.own_bytes())
            return bool(self.worker()["messages_delayed"] == meters)

        until("each meter has its timer", is_done, seconds=900, pause=0.5)
        seconds = cpu_seconds([self.pid]) - before
        node = self.status()["node"]
        return {
            "a reading of the backlog: CPU time": f"{seconds / meters * 1e6:.0f} µs",
            "its bytes": f"{node['store']['bytes_written'] / meters / 1000:.1f} kB",
            "compactions": str(node["control"]["folds"]),
            "the most memory of its own": f"{max(own_bytes) / 1e6:.0f} MB",
        }

    def measure_small_jobs(self) -> dict[str, str]:
        self.publish("room", ROOMS)
        meters = map(str, range(1, 2 + REPETITIONS))
        jobs: dict[str, Callable[[], object]] = {
            "a second with a tick for the rooms": lambda: time.sleep(1),
            "`state export` of the rooms": lambda: self.ask("state", "export", "home/room"),
            "`timers` of one meter": lambda: self.ask("timers", "home/meter", "0"),
            "the page's view of one meter": lambda: self.get("/v1/state/home/meter/0"),
            "removing one meter": lambda: self.ask("state", "delete", "home/meter", next(meters), "--yes"),
        }
        return {label: self.time_of(job) for label, job in jobs.items()}

    def time_of(self, job: Callable[[], object]) -> str:
        """Returns the node's CPU time for a job that it has done before."""
        job()
        before = cpu_seconds([self.pid])
        for _ in range(REPETITIONS):
            job()
        return f"{(cpu_seconds([self.pid]) - before) / REPETITIONS * 1000:.1f} ms"

    def publish(self, kind: str, count: int) -> None:
        """Sends one reading for each id, and waits for the acknowledgements."""
        with socket.create_connection(("127.0.0.1", self.port)) as client:
            client.sendall(packet(0x10, text(b"MQTT") + b"\x04\x02\0\0" + text(b"crowd")))
            client.recv(ANSWER_BYTES, socket.MSG_WAITALL)
            for numbers in itertools.batched(range(count), READINGS_AT_ONCE, strict=False):
                for packet_id, number in enumerate(numbers, 1):
                    head = text(f"{kind}/{number}".encode()) + packet_id.to_bytes(2, "big")
                    client.sendall(packet(PUBLISH, head + b"21.5"))
                client.recv(ANSWER_BYTES * len(numbers), socket.MSG_WAITALL)

    def ask(self, *words: str) -> str:
        result = self.bed.run(self.fogfun, *words)
        assert result.stdout or result.returncode == 0, result.stderr
        return str(result.stdout)

    def get(self, path: str) -> None:
        key = (self.bed.directory / "data/page-key").read_text().strip()
        connection = http.client.HTTPConnection("127.0.0.1", self.page_port)
        connection.request("GET", path, headers={"fogfun-key": key})
        response = connection.getresponse()
        assert response.status == 200, response.read()
        connection.close()

    def status(self) -> Any:
        return json.loads(self.ask("status", "--json"))

    def worker(self) -> Any:
        return self.status()["workers"][0]

    def own_bytes(self) -> int:
        return figure_of(self.pid, "status", "RssAnon")


if __name__ == "__main__":
    main()
