"""The Fridge runs in a control group of 64 MB, as fast as four publishers can send, and is killed meanwhile.

The kernel must not end it for lack of memory, and its books must be right. The page cache counts, as it does
for a container.
"""

import json
import os
import statistics
import time

import pytest
from memory_cap import MemoryCap
from processes import PATIENCE_SECONDS, claim, figure_of, kill, until

LIMIT_BYTES = 64_000_000
# A quarter of the container, as boards/README.md advises.
MEMORY_BYTES = 16 << 20
BOARD = f"""
memory_bytes = {MEMORY_BYTES}
log_bytes_max = 4_194_304
segment_bytes = 1_048_576
epoch_bytes = 1_048_576
epoch_pause_ms = 40
receive_maximum = 250
"""
RECORDS = 10_000
FRIDGES = ["kitchen", "cellar", "garage", "shop"]
KILLS = 3
STARTS = 5


class CappedFridge:
    def __init__(self, bed, broker, program):
        self.bed = bed
        self.broker = broker
        self.program = program
        self.cap = MemoryCap(bed, LIMIT_BYTES)
        self.peak_resident_bytes = 0
        self.peak_own_bytes = 0
        bed.write("small.toml", BOARD)

    def launch(self):
        command = [*self.cap.through, self.program, "run", "--board", "small.toml", "--data", "data"]
        environment = os.environ | {"BROKER": f"127.0.0.1:{self.broker.port}"}
        self.process = self.bed.start("node", *command, env=environment)

    def start(self):
        def is_healthy():
            assert self.process.poll() is None, "the node has ended at its start"
            return self.bed.run(self.program, "status", "--healthy", "--data", "data").returncode == 0

        self.launch()
        until("the node is healthy", is_healthy)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(PATIENCE_SECONDS) == 0

    def note_peaks(self):
        """The kernel keeps the peak of the resident memory, but the node's own must be sampled."""
        assert self.process.poll() is None, "the node has ended"
        self.peak_resident_bytes = max(
            self.peak_resident_bytes, figure_of(self.process.pid, "status", "VmHWM")
        )
        self.peak_own_bytes = max(self.peak_own_bytes, figure_of(self.process.pid, "status", "RssAnon"))


@pytest.mark.memory
@pytest.mark.gate
@pytest.mark.root
def test_a_node_in_64_mb_keeps_exact_books_through_kills(bed, mosquitto, fridge):
    mosquitto.subscribe("books", "fridge/+/statistics")
    bed.start("received", *mosquitto.subscriber("books", "fridge/+/statistics", "-v"))
    node = CappedFridge(bed, mosquitto, fridge)
    node.start()
    # A healthy node may not have subscribed yet, and the broker drops what is published before that.
    until("the node has subscribed", lambda: "fridge/+/temperature" in mosquitto.log())
    time.sleep(2)
    node.note_peaks()
    print(f"  idle: {node.peak_resident_bytes >> 10} KiB resident, its own {node.peak_own_bytes >> 10} KiB")

    load_and_kill(node)
    for name in FRIDGES:
        topic = f"fridge/{name}/statistics "
        results = [json.loads(line.removeprefix(topic)) for line in received(bed) if line.startswith(topic)]
        assert [(it["count"], it["last"]) for it in results] == [(it, it) for it in range(1, RECORDS + 1)]

    print(f"  loaded: at most {node.peak_resident_bytes >> 10} KiB resident")
    print(f"  its own: at most {node.peak_own_bytes / MEMORY_BYTES:.0%} of memory_bytes")
    if node.cap.through:
        print(f"  the group: at most {node.cap.peak_bytes()} of {LIMIT_BYTES} bytes")
    node.stop()

    seconds = statistics.median(seconds_to_first_result(node) for _ in range(STARTS))
    print(f"  from its start to the first result: {seconds * 1000:.0f} ms (median of {STARTS} starts)")
    claim(f"64 MB: {RECORDS * len(FRIDGES)} records, {KILLS} deaths, nothing lost, nothing counted twice")


def received(bed):
    return (bed.directory / "received.log").read_text().splitlines()


def load_and_kill(node):
    def has_all_results():
        node.note_peaks()
        return len(received(node.bed)) >= RECORDS * len(FRIDGES)

    readings = node.bed.write("readings", "".join(f"{number}\n" for number in range(1, RECORDS + 1)))
    publishers = []
    for name in FRIDGES:
        command = node.broker.command("mosquitto_pub", "-q", 2, "-t", f"fridge/{name}/temperature", "-l")
        with readings.open() as lines:
            publishers.append(node.bed.start(name, *command, stdin=lines))

    for _ in range(KILLS):
        time.sleep(1)
        node.note_peaks()
        kill(node.process)
        node.start()

    assert [publisher.wait() for publisher in publishers] == [0] * len(FRIDGES)
    until("all results have arrived", has_all_results, seconds=600)
    # A result that comes twice would arrive meanwhile.
    time.sleep(1)
    node.note_peaks()


def seconds_to_first_result(node):
    """Times a start with a record that has arrived while the node was away."""
    node.broker.publish("fridge/kitchen/temperature", [1])
    log = node.bed.directory / "received.log"
    size_before = log.stat().st_size

    began = time.monotonic()
    node.launch()
    until("the waiting record has its result", lambda: log.stat().st_size > size_before, pause=0.005)
    seconds = time.monotonic() - began

    node.stop()
    return seconds
