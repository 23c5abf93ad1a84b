"""The Fridge sends its statistics to Kafka, which is away for a while."""

import json
import os
import signal

import pytest
from bed import Kafka, until
from confluent_kafka import Consumer, TopicPartition
from processes import PATIENCE_SECONDS, Node, claim, kill
from runner.shell import ROOT


@pytest.mark.kafka
@pytest.mark.usefixtures("kafka_jars")
def test_the_fridges_statistics_survive_an_outage(bed, mosquitto, fridge):
    kafka = Kafka(bed)
    kafka.create("fridge-statistics", 1)
    os.environ.update(BROKER=f"127.0.0.1:{mosquitto.port}", KAFKA=kafka.address)
    node = Node(bed, fridge, "node", ROOT / "examples/fridge/kafka.yaml")
    until("the node subscribes", lambda: "temperature" in mosquitto.log())

    def publish(readings, waiting):
        for celsius in readings:
            mosquitto.publish("fridge/kitchen/temperature", [celsius])
        until(
            "it is so", lambda: node.sessions().get("example/statistics", {}).get("outbox_entries") == waiting
        )

    reader = Consumer(kafka.settings | {"group.id": "fridge"})
    reader.assign([TopicPartition("fridge-statistics", 0, 0)])

    def expect(counts):
        for count in counts:
            record = reader.poll(PATIENCE_SECONDS)
            print(record.key().decode(), record.value().decode())
            assert json.loads(record.value())["count"] == count

    publish([4, 5], waiting=0)
    expect([1, 2])
    publish([], waiting=0)
    print("Kafka stops answering, three more readings come, and the node is killed.")
    kafka.brokers[0].send_signal(signal.SIGSTOP)
    publish([6, 7, 5], waiting=3)
    kill(node.process)
    node.start()
    publish([], waiting=3)
    print("Kafka is back.")
    kafka.brokers[0].send_signal(signal.SIGCONT)
    expect([3, 4, 5])
    publish([4], waiting=0)
    expect([6])
    claim("each reading's statistics are in Kafka once")
