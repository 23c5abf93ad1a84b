"""Real Kafka brokers on loopback. tools.sh fetches them."""

import functools
import pathlib

import processes
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

TOOLS = pathlib.Path(__file__).resolve().parents[3] / "target/kafka"
JAVA = ["java", "-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true"]
USER, PASSWORD = "fog", "secret"
TLS = """
    listener.name.guarded.ssl.client.auth=required
    ssl.keystore.type=PEM
    ssl.keystore.location=broker.pem
    ssl.truststore.type=PEM
    ssl.truststore.location=ca.pem
"""
CERTIFICATES = """
    openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=authority
    for name in broker node; do
        openssl req -x509 -newkey rsa:2048 -nodes -keyout $name.key -out $name.crt -subj /CN=$name \\
            -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
        cat $name.key $name.crt >$name.pem
    done
"""

until = functools.partial(processes.until, transient=[KafkaException])


class Kafka:
    """Brokers with two listeners: `address` is open; `guarded` wants a login, and with `tls` node.crt."""

    def __init__(self, bed, count=1, tls=False, more=""):
        self.bed, self.count = bed, count
        if tls:
            bed.run("sh", "-ec", CERTIFICATES).check_returncode()
            more += TLS
        ports = [[bed.port() for _ in range(3)] for _ in range(count)]
        self.address, self.guarded = (",".join(f"127.0.0.1:{own[at]}" for own in ports) for at in (0, 1))
        voters = ",".join(f"{number}@127.0.0.1:{own[2]}" for number, own in enumerate(ports))
        self.java = [*JAVA, "-Xmx384m", "-XX:TieredStopAtLevel=1", "-cp", f"{TOOLS}/broker/*"]
        logins = "org.apache.kafka.common.security"
        formatting = []
        for number, (plain, guarded, controller) in enumerate(ports):
            listeners = f"PLAINTEXT://127.0.0.1:{plain},GUARDED://127.0.0.1:{guarded}"
            protocol = "SASL_SSL" if tls else "SASL_PLAINTEXT"
            prefix = "listener.name.guarded"
            settings = f"""
                process.roles=broker,controller
                node.id={number}
                controller.quorum.voters={voters}
                controller.listener.names=CONTROLLER
                listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,GUARDED:{protocol}
                listeners={listeners},CONTROLLER://127.0.0.1:{controller}
                advertised.listeners={listeners}
                {prefix}.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
                {prefix}.plain.sasl.jaas.config={logins}.plain.PlainLoginModule required \\
                    user_{USER}="{PASSWORD}";
                {prefix}.scram-sha-256.sasl.jaas.config={logins}.scram.ScramLoginModule required;
                {prefix}.scram-sha-512.sasl.jaas.config={logins}.scram.ScramLoginModule required;
                log.dirs=kafka{number}
                log.cleaner.enable=false
                auto.create.topics.enable=false
                min.insync.replicas={min(count, 2)}
                offsets.topic.num.partitions=1
                offsets.topic.replication.factor={count}
                transaction.state.log.num.partitions=1
                transaction.state.log.replication.factor={count}
                transaction.state.log.min.isr=1
                {more}
            """
            file = bed.write(f"kafka{number}.properties", settings)
            users = [f"-SSCRAM-SHA-{bits}=[name={USER},password={PASSWORD}]" for bits in (256, 512)]
            tool = ["kafka.tools.StorageTool", "format", "-t", "Zm9nZnVuLXRlc3RiZWQtMQ", "-c", file, *users]
            formatting.append(bed.start(f"kafka{number}", *self.java, *tool))
        assert all(process.wait() == 0 for process in formatting), "Kafka cannot format its storage"
        self.brokers = [self.start(number) for number in range(count)]
        self.settings = {"bootstrap.servers": self.address, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.await_replicas()

    def start(self, number):
        return self.bed.start(f"kafka{number}", *self.java, "kafka.Kafka", f"kafka{number}.properties")

    def await_replicas(self):
        def are_all_there():
            # A client that has seen a broker die may keep an outdated view of the cluster.
            self.admin = AdminClient(self.settings)
            found = self.admin.list_topics(timeout=2)
            partitions = [it for topic in found.topics.values() for it in topic.partitions.values()]
            is_whole = all(it.leader >= 0 and len(it.isrs) == self.count for it in partitions)
            return is_whole and len(found.brokers) == self.count

        until("all brokers have all partitions", are_all_there, pause=0.5)

    def create(self, name, partitions):
        def exists():
            self.admin.create_topics([NewTopic(name, partitions, self.count)])[name].exception()
            return name in self.admin.list_topics(timeout=2).topics

        until(f"the topic {name} exists", exists)

    def producer(self, more=()):
        settings = {"enable.idempotence": True, "partitioner": "murmur2_random"}
        return Producer(self.settings | settings | dict(more))
