"""Measures a node with many dead letters: its memory, its start, its commands, and what it writes.

    python benches/dead_letters.py FOGFUN [LETTERS ...]

`python` needs the package `fogfun`. Each number of letters gets a new node with the profile `rpi3bplus` and
a base of 16 GiB. Its listener gets records that are not JSON, so each becomes a dead letter, and fails
again when it is retried. The node starts twice: with the log that the records have left, and with an empty
log, which a restore leaves.

The last lines compare the writes for good readings and for `nan`, with QoS 0 and the stock profile. A first
burst fills the letters' share. The second shows the cost of a reading in the log and its compaction. Ten
readings a second then show the cost of their commits. The sum counts the log's bytes twice.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Callable, Iterator

PROFILE = Path(__file__).absolute().parents[1] / "boards/rpi3bplus.toml"
APP = """from fogfun import App, Function, on
app = App("bench")
class Meter(Function, app=app):
    last: int = 0
    @on("meter/{id}", message_id="n")
    def counted(self, *, n: int):
        self.last = n
    @on("sensor/{id}", qos=0)
    def measured(self, value: int):
        self.last = value
"""
MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: listener}
---
kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: %d}
"""
RECORDS_IN_FLIGHT = 500
LARGE_BASE_BYTES = 16 << 30
BURST_READINGS = 150_000
SLOW_READINGS = 600
SEND_INTERVAL_SECONDS = 0.1
REST_SECONDS = 3
PATIENCE_SECONDS = 600


class Node:
    def __init__(self, binary: str, folder: Path, base_bytes: int | None = None) -> None:
        self.binary = binary
        self.folder = folder
        self.port = free_port()
        self.page_port = free_port()
        self.pid = 0
        self.start_seconds = 0.0
        self.start_cpu_seconds = 0.0
        profile = PROFILE.read_text()
        if base_bytes:
            profile = re.sub(r"(?m)^base_bytes = .*", f"base_bytes = {base_bytes}", profile)
        (folder / "board.toml").write_text(profile)
        (folder / "app.py").write_text(APP)
        (folder / "module.yaml").write_text(MODULE % self.port)

    @contextmanager
    def running(self) -> Iterator[None]:
        command = [self.binary, "run", "--board", "board.toml", "--page", f"127.0.0.1:{self.page_port}"]
        began = time.monotonic()
        with open(self.folder / "log", "a") as log:
            process = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        try:
            self.pid = process.pid
            wait_until(self._answers)
            self.start_seconds = time.monotonic() - began
            self.start_cpu_seconds = self.cpu_seconds()
            yield
        finally:
            process.terminate()
            process.wait()

    def _answers(self) -> bool:
        try:
            self.connect().close()
        except OSError:
            return False
        return True

    def connect(self) -> socket.socket:
        client = socket.create_connection(("127.0.0.1", self.port), PATIENCE_SECONDS)
        client.sendall(b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01b")
        receive(client, 4)
        return client

    def run(self, *words: str) -> str:
        done = subprocess.run([self.binary, *words], cwd=self.folder, capture_output=True, text=True)
        return done.stdout

    def status(self) -> Any:
        return json.loads(self.run("status", "--json"))

    def letters(self) -> int:
        return sum(worker["dead_letters"] for worker in self.status()["workers"])

    def dropped_letters(self) -> int:
        groups = [group for worker in self.status()["workers"] for group in worker["dead_letter_piles"]]
        return sum(group["dropped"] for group in groups)

    def log_bytes(self) -> int:
        return int(self.status()["node"]["store"]["log_bytes"])

    def empty_log(self) -> None:
        (self.folder / "snapshots").mkdir()
        self.run("snapshot", "create", "snapshots")
        shutil.rmtree(self.folder / "data")
        self.run("snapshot", "restore", str(next((self.folder / "snapshots").iterdir())))

    def wait_for_rest(self) -> None:
        """Waits until the node has stopped writing."""
        before = None
        while before != (now := self.written_bytes()):
            before = now
            time.sleep(REST_SECONDS)

    def written_bytes(self) -> int:
        """Asks the node, because the kernel may count a whole folio of 128 KiB for each page of the log."""
        return int(self.status()["node"]["store"]["bytes_written"])

    def read_page(self) -> None:
        key = next(self.folder.rglob("page-key")).read_text().strip()
        url = f"http://127.0.0.1:{self.page_port}/v1/dead-letters"
        urllib.request.urlopen(urllib.request.Request(url, headers={"fogfun-key": key})).read()

    def proc_number(self, file: str, name: str) -> int:
        return int(Path(f"/proc/{self.pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure_letters(node: Node, count: int) -> None:
    with node.running(), node.connect() as client:
        for first in range(0, count, RECORDS_IN_FLIGHT):
            numbers = range(1, min(RECORDS_IN_FLIGHT, count - first) + 1)
            client.sendall(b"".join(publish("meter/north", b"unavailable", number) for number in numbers))
            receive(client, 4 * len(numbers))

    with node.running():
        print(f"{count:,} sent, {node.letters():,} kept")
        report_start(node)
    node.empty_log()

    with node.running():
        report_start(node)
        report(node, "dlq list", lambda: node.run("dlq", "list"))
        report(node, "the page", node.read_page)
        report(node, "dlq retry", lambda: node.run("dlq", "retry", "--reason", "not-json", "--yes"))
        print(f"  after the retry: {node.letters():,} kept, {node.proc_number('status', 'RssAnon'):,} KiB")


def measure_writes(node: Node, name: str, payload: Callable[[int], bytes]) -> None:
    def bytes_per_reading(count: int, at_once: int) -> float:
        before = node.written_bytes()
        for first in range(0, count, at_once):
            numbers = range(first, first + at_once)
            client.sendall(b"".join(publish("sensor/north", payload(number), None) for number in numbers))
            if at_once == 1:
                time.sleep(SEND_INTERVAL_SECONDS)
            else:
                # An overloaded listener drops records with QoS 0, so wait for one with QoS 1.
                client.sendall(publish("meter/north", b'{"n": %d}' % time.time_ns(), 1))
                receive(client, 4)
        node.wait_for_rest()
        return (node.written_bytes() - before) / count

    with node.running(), node.connect() as client:
        bytes_per_reading(BURST_READINGS, RECORDS_IN_FLIGHT)
        in_burst = bytes_per_reading(2 * BURST_READINGS, RECORDS_IN_FLIGHT)
        # After a pause, the first commits are not late.
        bytes_per_reading(SLOW_READINGS // 10, 1)
        in_commits = bytes_per_reading(SLOW_READINGS, 1)
        print(f"{name} readings: {in_burst:.0f} bytes each in a burst, {in_commits:.0f} at ten a second")
        print(f"  dead letters: {node.letters():,} kept, {node.dropped_letters():,} dropped", flush=True)


def report_start(node: Node) -> None:
    memory = f"{node.proc_number('status', 'RssAnon'):,} KiB of anonymous memory"
    times = f"{node.start_seconds:.2f} s, the node's CPU {node.start_cpu_seconds:.2f} s"
    print(f"  start with a log of {node.log_bytes():,} bytes: {times}, {memory}", flush=True)


def report(node: Node, name: str, work: Callable[[], object]) -> None:
    began = time.monotonic()
    cpu_before = node.cpu_seconds()
    work()
    cpu_seconds = node.cpu_seconds() - cpu_before
    print(f"  {name}: {time.monotonic() - began:.2f} s, the node's CPU {cpu_seconds:.2f} s", flush=True)


def publish(topic: str, payload: bytes, packet_id: int | None) -> bytes:
    """Encodes a short PUBLISH, which has QoS 1 if it has a packet id."""
    number = packet_id.to_bytes(2, "big") if packet_id else b""
    body = len(topic).to_bytes(2, "big") + topic.encode() + number + payload
    return bytes([0x32 if packet_id else 0x30, len(body)]) + body


def receive(client: socket.socket, count: int) -> None:
    while count > 0:
        received = client.recv(count)
        if not received:
            raise ConnectionError("the node has closed the connection")
        count -= len(received)


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError("the node does not start")
        time.sleep(0.01)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def main(binary: str, *counts: str) -> None:
    binary = os.path.abspath(binary)
    os.environ["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    for count in map(int, counts or ("0", "50000", "500000")):
        with tempfile.TemporaryDirectory() as folder:
            measure_letters(Node(binary, Path(folder), LARGE_BASE_BYTES), count)

    with tempfile.TemporaryDirectory() as folder:
        measure_writes(Node(binary, Path(folder)), "good", lambda number: b"%d" % number)
    with tempfile.TemporaryDirectory() as folder:
        measure_writes(Node(binary, Path(folder)), "bad", lambda _: b"nan")


if __name__ == "__main__":
    main(*sys.argv[1:])
