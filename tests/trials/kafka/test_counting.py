"""Counts 20,000 records from Kafka to Kafka while nodes and brokers are killed."""

import collections
import datetime
import http.server
import random
import re
import threading

import pytest
from bed import PASSWORD, USER, Kafka, until
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from processes import PATIENCE_SECONDS, Node, claim, cluster_options, kill, serving

ROUNDS, RECORDS_PER_ROUND, KEYS, PARTITIONS = 10, 2_000, 50, 3
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
DEGRADED = 4

# The broker forgets a producer after two seconds, so a restarted node must read back.
FORGETFUL = "producer.id.expiration.ms=2000\nproducer.id.expiration.check.interval.ms=500"


def module(address, is_large):
    """The ingress has Java's properties, and the egress FogFun's own keys."""
    java_tls = """
    - ssl.truststore.type: PEM
    - ssl.truststore.location: ca.pem
    - ssl.keystore.type: PEM
    - ssl.keystore.location: node.pem"""
    own_tls = "caFile: ca.pem\n  clientCertificateFile: node.crt\n  clientKeyFile: node.key"
    return f"""
kind: io.statefun.kafka.v1/ingress
spec:
  id: counting/in
  address: {address}
  consumerGroupId: counting
  topics:
    - {{topic: in, format: text, targets: [counting/count]}}
    - {{topic: missing, format: text, targets: [counting/count]}}
  properties:
    - security.protocol: {"SASL_SSL" if is_large else "SASL_PLAINTEXT"}
    - sasl.mechanism: {"SCRAM-SHA-256" if is_large else "PLAIN"}
    - sasl.jaas.config: LoginModule required username="{USER}" password="{PASSWORD}";
    {java_tls if is_large else ""}
---
kind: io.statefun.kafka.v1/egress
spec:
  id: counting/out
  address: {address}
  deliverySemantic: {{type: exactly-once, transactionTimeout: 15min}}
  topic: out
  format: text
  user: {USER}
  passwordFile: password
  {own_tls if is_large else ""}
  properties: [sasl.mechanism: SCRAM-SHA-512]
"""


class Trial:
    def __init__(self, bed, program, is_large):
        self.bed, self.program, self.is_large = bed, program, is_large
        self.kafka = Kafka(bed, 3, tls=True) if is_large else Kafka(bed, more=FORGETFUL)
        for topic in ("in", "out"):
            self.kafka.create(topic, PARTITIONS)
        bed.write("password", PASSWORD)
        self.module = bed.write("module.yaml", module(self.kafka.guarded, is_large))
        self.reader = self.new_reader()
        self.written, self.partitions = collections.Counter(), {}
        self.nodes = []

    def new_reader(self, isolation="read_committed"):
        settings = {"group.id": "counting", "enable.auto.commit": False, "isolation.level": isolation}
        return Consumer(self.kafka.settings | settings)

    def check_doctor(self):
        class Web(http.server.BaseHTTPRequestHandler):
            def handle(self):
                self.rfile.read(4)
                self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
                self.rfile.read()

        web = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Web)
        threading.Thread(target=web.serve_forever, daemon=True).start()
        self.bed.write("wrong", "wrong")
        text, guarded = self.module.read_text(), self.kafka.guarded
        for changed, expected in [
            (text, "ok    kafka counting/out"),
            (text, "the topic `missing`: it does not exist"),
            (text.replace("passwordFile: password", "passwordFile: wrong"), "the broker refuses the login"),
            (module(f"127.0.0.1:{web.server_port}", is_large=False), "does not speak Kafka's protocol"),
            *([(module(guarded, is_large=False), "TLS")] if self.is_large else []),
            (module(self.kafka.address, is_large=False), "the port offers no login"),
        ]:
            command = [self.program, "doctor", self.bed.write("changed.yaml", changed), "--data", "unused"]
            until(f"doctor says `{expected}`", lambda: expected in self.bed.run(*command).stdout)  # noqa: B023
        web.shutdown()
        claim("doctor names a missing topic, a wrong password, and ports that are not as module.yaml says")

    def start_nodes(self):
        options = cluster_options(self.bed, self.program, 3 if self.is_large else 1)
        self.write(self.kafka.producer(), 10, is_counted=False)
        for number, own in enumerate(options):
            self.nodes.append(Node(self.bed, self.program, f"node{number}", self.module, *own))
        until("the ingress has found the latest offsets", lambda: self.lag() == 0)

    def lag(self):
        return serving(self.nodes).sessions().get("counting/in", {}).get("lag")

    def write(self, producer, count, is_counted=True):
        def note(error, record):
            assert error is None, error
            self.partitions[record.key()] = record.partition()

        for _ in range(count):
            key = f"key-{random.randrange(KEYS)}".encode()
            self.written[key] += is_counted
            producer.produce("in", f"{self.written[key]} {'x' * 50}", key, on_delivery=note)
        assert producer.flush(PATIENCE_SECONDS) == 0

    def write_round(self, number):
        """Each codec has two rounds. The second is a transaction, which follows an aborted one."""
        settings = {"compression.type": CODECS[number % len(CODECS)]}
        if number < len(CODECS):
            self.write(self.kafka.producer(settings), RECORDS_PER_ROUND)
            return
        producer = self.kafka.producer(settings | {"transactional.id": "trial"})
        producer.init_transactions(PATIENCE_SECONDS)
        producer.begin_transaction()
        self.write(producer, 100, is_counted=False)
        producer.abort_transaction(PATIENCE_SECONDS)
        producer.begin_transaction()
        self.write(producer, RECORDS_PER_ROUND)
        producer.commit_transaction(PATIENCE_SECONDS)

    def ends(self, topic, reader=None):
        reader = self.reader if reader is None else reader
        partitions = [TopicPartition(topic, number) for number in range(PARTITIONS)]
        return until("Kafka answers", lambda: [reader.get_watermark_offsets(it, 2)[1] for it in partitions])

    def await_markers(self, writing):
        """A commit returns before its markers are written. A broker that dies then may never write them."""
        reader = self.new_reader("read_uncommitted")
        self.ends("in", reader)
        writing.join()
        until("the transaction has ended", lambda: self.ends("in") == self.ends("in", reader), pause=0.01)
        reader.close()

    def run_rounds(self):
        """In each round a node or a broker is killed as soon as the first results are in the topic."""
        for number in range(ROUNDS):
            node, before = serving(self.nodes), self.ends("out")
            writing = threading.Thread(target=self.write_round, args=[number])
            kills_broker = number in ((5, 7, 9) if self.is_large else (9,))
            writing.start()
            if kills_broker:
                self.await_markers(writing)
            until("results arrive", lambda: self.ends("out") != before, pause=0.01)  # noqa: B023
            if kills_broker:
                broker = number % self.kafka.count
                kill(self.kafka.brokers[broker])
                self.kafka.brokers[broker] = self.kafka.start(broker)
                self.kafka.await_replicas()
                self.reader = self.new_reader()
            else:
                kill(node.process)
                node.start()
            writing.join()

    def await_results(self, total):
        def is_done():
            sessions = serving(self.nodes).sessions()
            return self.lag() == 0 and sessions.get("counting/out", {}).get("outbox_entries") == 0

        until("all results are there", lambda: sum(self.ends("out")) >= total and is_done())
        assert sum(self.ends("out")) == total, f"{sum(self.ends('out'))} results, not {total}"

    def check_books(self):
        total = self.written.total()
        assert total == ROUNDS * RECORDS_PER_ROUND

        self.await_results(total)
        for isolation in ("read_committed", "read_uncommitted"):
            reader = Consumer(self.kafka.settings | {"group.id": isolation, "isolation.level": isolation})
            reader.assign([TopicPartition("out", number, 0) for number in range(PARTITIONS)])
            counts, ids = collections.Counter(), set()
            while counts.total() < total:
                record = reader.poll(PATIENCE_SECONDS)
                assert record is not None and record.error() is None
                key = record.key()
                counts[key] += 1
                assert record.value().split()[:2] == [b"%d" % counts[key]] * 2, (key, record.value())
                assert record.partition() == self.partitions[key]
                ids.add(dict(record.headers())["fogfun-message-id"])
            reader.close()
            assert counts == +self.written and len(ids) == total
        claim(f"{total} records in five codecs count once, and their results are there once and in order")
        assert not any("kafka-doubt" in log.read_text() for log in self.bed.directory.glob("node*.log"))
        until("the group is there", self.has_group)
        until(
            "status names the topic",
            lambda: "`missing`: it does not exist" in serving(self.nodes).ask("status"),
        )
        claim("the consumer group has the offsets; a missing topic is reported, and stops no other")

    def check_other_starts(self):
        """Each step stops the node, writes ten records, and starts another node in its place."""
        total, producer, text = self.written.total(), self.kafka.producer(), self.module.read_text()
        self.nodes[0].ask("snapshot", "create", self.bed.directory)
        self.write(producer, 100)
        self.await_results(total := total + 100)
        snapshot = next(self.bed.directory.glob("*.snapshot"))
        self.bed.run(self.program, "snapshot", "restore", snapshot, "--data", "restored").check_returncode()
        for name, results in [("restored", 110), ("group-offsets", 10), ("date", 10)]:
            until("the group is there", self.has_group)
            kill(self.nodes[0].process)
            date = datetime.datetime.now(datetime.UTC).strftime("%F %T.%f")[:-3]
            self.write(producer, 10)
            start = {"restored": "latest", "date": f"date, date: {date} +0000"}.get(name, name)
            self.module.write_text(
                text.replace("  topics:", f"  startupPosition: {{type: {start}}}\n  topics:")
            )
            self.nodes = [Node(self.bed, self.program, name, self.module)]
            self.await_results(total := total + results)
        claim("a restored node repeats the results since its snapshot; others start at the group or a date")

    def check_rename(self):
        """The ingress gets a new id by the line of the refusal, and then its old one back."""
        total, producer, node = sum(self.ends("out")), self.kafka.producer(), self.nodes[0]
        text = re.sub("  startupPosition.*\n", "", self.module.read_text())
        renamed, line = text.replace("counting/in", "counting/renamed"), "storedAs: counting/in"
        self.module.write_text(renamed)
        assert f"`{line}`" in node.ask("doctor", self.module)
        kill(node.process)
        assert f"`{line}`" in self.bed.run(self.program, "doctor", self.module, "--data", node.name).stdout
        refused = self.bed.run(*node.command)
        assert refused.returncode != 0 and f"`{line}`" in refused.stderr, refused.stderr
        for changed in (renamed.replace("  topics:", f"  {line}\n  topics:"), text):
            kill(node.process)
            self.write(producer, 10)
            self.module.write_text(changed)
            node.start()
            total += 10
            until("the results are there", lambda: sum(self.ends("out")) >= total)  # noqa: B023
            until("the group is there", self.has_group)
        self.await_results(total)
        claim("doctor and run refuse a renamed ingress; it continues with `storedAs`, and can be rolled back")

    def check_gap(self):
        node, total = self.nodes[0], sum(self.ends("out"))
        kill(node.process)
        self.write(self.kafka.producer(), 10)
        ends = [TopicPartition("in", number, end) for number, end in enumerate(self.ends("in"))]
        # The client must outlive its requests.
        admin = AdminClient(self.kafka.settings)
        for deleted in admin.delete_records(ends).values():
            deleted.result(PATIENCE_SECONDS)
        for _ in range(2):
            kill(node.process)
            node.start()
            # Until then `status` answers from the data directory, or fails while the node holds it.
            serving(self.nodes)
            until("status names the gap", lambda: "up to 10 records" in node.ask("status"))
            until("the group is there", self.has_group)
        status = self.bed.run(self.program, "status", "--data", node.name)
        assert status.returncode == DEGRADED and "Storage has lost" not in status.stdout, status.stdout
        kill(node.process)
        assert "up to 10 records" in self.bed.run(self.program, "status", "--data", node.name).stdout
        stopped = self.bed.run(self.program, "doctor", "--accept", "--data", node.name)
        assert stopped.returncode == DEGRADED and "start the node" in stopped.stderr, stopped
        node.start()
        serves = [self.program, "status", "--serves", "--data", node.name]
        until("the node runs", lambda: self.bed.run(*serves).returncode == 0)
        assert "no longer degraded" in node.ask("doctor", "--accept")
        until("the gap is accepted", lambda: "up to 10 records" not in node.ask("status"))
        self.await_results(total)
        claim("deleted records make the node degraded, also after a restart, until the loss is accepted")

    def has_group(self):
        inputs = [TopicPartition("in", number) for number in range(PARTITIONS)]
        return [it.offset for it in self.reader.committed(inputs, 2)] == self.ends("in")


@pytest.mark.kafka
@pytest.mark.usefixtures("kafka_jars")
@pytest.mark.parametrize("size", [pytest.param("one", marks=pytest.mark.gate), "three"])
def test_each_record_counts_once(bed, counting, size):
    """`three` has three boards, and three brokers with TLS and SCRAM."""
    trial = Trial(bed, counting, size == "three")
    trial.check_doctor()
    trial.start_nodes()
    trial.run_rounds()
    trial.check_books()
    if not trial.is_large:
        trial.check_other_starts()
        trial.check_rename()
        trial.check_gap()
