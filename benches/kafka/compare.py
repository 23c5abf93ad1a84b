"""Runs one module on FogFun and then on Flink, and prints rate, delay and memory. See main.rs."""

import collections
import pathlib
import re
import statistics
import sys
import threading
import time

from bed import Kafka
from confluent_kafka import Consumer, TopicPartition
from processes import PATIENCE_SECONDS, Bed, Node, kill

from flink import Flink

KEYS, PARTITIONS = 1_000, 2
WARM_UP_RECORDS, RECORDS = 50_000, 100_000
PACED_RECORDS, PACED_PER_SECOND = 500, 50

MODULE = """
kind: io.statefun.endpoints.v2/http
spec:
  functions: bench/*
  urlPathTemplate: http://127.0.0.1:{port}/
  transport: {{type: io.statefun.transports.v1/async}}
---
kind: io.statefun.kafka.v1/ingress
spec:
  id: bench/in
  address: {address}
  consumerGroupId: {name}
  startupPosition: {{type: earliest}}
  topics: [{{topic: {name}-in, valueType: bench/text, targets: [bench/count]}}]
---
kind: io.statefun.kafka.v1/egress
spec:
  id: bench/out
  address: {address}
  deliverySemantic: {{type: exactly-once, transactionTimeout: 15min}}
"""


def start_fogfun(bed, module):
    return [Node(bed, sys.argv[1], "fogfun", module).process]


def start_flink(bed, module):
    """A JobManager and one TaskManager with a slot per core, state on the heap, a checkpoint per second."""
    parents = "org.apache.flink.statefun;org.apache.kafka;com.google.protobuf"
    settings = {
        "classloader.parent-first-patterns.additional": parents,
        "execution.checkpointing.interval": "1s",
    }
    flink = Flink(bed, module, last=settings, slots=PARTITIONS)
    return [flink.manager, *flink.workers]


class Load:
    def __init__(self, kafka, name):
        self.name, self.counts, self.producer = name, collections.Counter(), kafka.producer({"linger.ms": 1})
        settings = {"group.id": "reader", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
        self.reader = Consumer(kafka.settings | settings | {"isolation.level": "read_committed"})
        self.reader.assign([TopicPartition(f"{name}-out", number, 0) for number in range(PARTITIONS)])

    def write(self, count, pause):
        for number in range(count):
            self.producer.produce(
                f"{self.name}-in", f"{self.name}-out {time.monotonic()}", str(number % KEYS)
            )
            if pause:
                time.sleep(pause)
        self.producer.flush()

    def run(self, count, pause=0.0):
        """Returns the time until the last result, and the median delay. Checks each key's counts."""
        writing, begin, delays = (
            threading.Thread(target=self.write, args=[count, pause]),
            time.monotonic(),
            [],
        )
        writing.start()
        while len(delays) < count:
            record = self.reader.poll(PATIENCE_SECONDS)
            assert record is not None, f"{self.name} has sent {len(delays)} results of {count}"
            number, sent = record.value().split()
            delays.append(time.monotonic() - float(sent))
            self.counts[record.key()] += 1
            assert int(number) == self.counts[record.key()]
        seconds = time.monotonic() - begin
        writing.join()
        return seconds, statistics.median(delays)


def peak_mib(process):
    return (
        int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024
    )


with Bed() as bed:
    kafka, port = Kafka(bed), bed.port()
    bed.start("function", sys.executable, pathlib.Path(__file__).resolve().with_name("function.py"), port)
    print("| | records/s | median delay, ms | peak memory, MiB |\n|---|---|---|---|")
    for name, start in [("FogFun", start_fogfun), ("Flink", start_flink)]:
        for end in ("in", "out"):
            kafka.create(f"{name}-{end}", PARTITIONS)
        processes = start(
            bed, bed.write(f"{name}.yaml", MODULE.format(name=name, address=kafka.address, port=port))
        )
        load = Load(kafka, name)
        load.run(WARM_UP_RECORDS)
        seconds, _ = load.run(RECORDS)
        _, delay = load.run(PACED_RECORDS, 1 / PACED_PER_SECOND)
        memory = sum(map(peak_mib, processes))
        print(f"| {name} | {RECORDS / seconds:,.0f} | {delay * 1000:,.1f} | {memory:,.0f} |", flush=True)
        for process in processes:
            kill(process)
