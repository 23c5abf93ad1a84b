"""The node survives a seeded mix of demanding clients in a control group.

The listener may refuse or disconnect those clients, and drop their records.
"""

import collections
import contextlib
import random
import resource
import ssl
import threading

import pytest
from authority import Authority, tls_key
from connection import Connection, dial
from counting import LOOPBACK, Books, Counting
from memory_cap import MemoryCap
from processes import claim

# The limit of the Swarm stack, and the default of `memory_bytes`.
LIMIT_BYTES, MEMORY_BYTES = 256 << 20, 64 << 20
LARGE_BYTES = 900_000
RETAINED_TOPICS = 40
ALIASES = 16
# The listener accepts all aliases of the first length, and none of the second.
ALIAS_TOPIC_BYTES = [250, 60_000]
SAMPLE_SECONDS = 0.02


class Peak(threading.Thread):
    """Samples the node's own memory, of which the kernel keeps no peak."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node = node
        self.bytes = 0
        self.is_done = threading.Event()

    def run(self):
        while not self.is_done.wait(SAMPLE_SECONDS):
            self.bytes = max(self.bytes, self.node.figure("status", "RssAnon"))


class Pair:
    """A publisher and a subscriber that behave well, with a function between them."""

    def __init__(self, port):
        self.publisher = Connection(dial(port), "good-publisher")
        self.subscriber = Connection(dial(port), "good-subscriber", is_persistent=True)
        self.subscriber.subscribe("+/good", 1)
        self.books = Books("good", 2)
        self.published = 0

    def exchange(self):
        self.published += 1
        assert self.publisher.publish("in/good", b"%d" % self.published)
        for _ in ("record", "result"):
            self.books.note(*self.subscriber.receive())


class Mix:
    """Each method named in `steps` is one demand. Its connection stays open unless it says otherwise."""

    def __init__(self, port, tls_port, tls, seed):
        self.port = port
        self.tls_port = tls_port
        self.tls = tls
        self.random = random.Random(seed)
        self.open = []
        self.clients = 0

    def steps(self):
        counts = {
            self.read_retained_slowly: 300,
            self.read_live_slowly: 60,
            self.define_aliases: 80,
            self.stop_within_packet: 20,
            self.abandon_session: 200,
            self.abandon_large_queue: 4,
            self.retain_large: 40,
            self.publish_large: 40,
        }
        steps = [step for step, count in counts.items() for _ in range(count)]
        self.random.shuffle(steps)
        return steps

    def connect(self, *, is_slow=False, is_persistent=False):
        self.clients += 1
        if self.random.random() < 0.3:
            stream = dial(self.tls_port, tls=self.tls, is_slow=is_slow)
        else:
            stream = dial(self.port, is_slow=is_slow)
        self.open.append(stream)
        return Connection(stream, f"client-{self.clients}", is_persistent=is_persistent)

    def retained_topic(self):
        return f"retained/{self.random.randrange(RETAINED_TOPICS)}"

    def read_retained_slowly(self):
        topic_filter = self.random.choice(["retained/#", self.retained_topic()])
        self.connect(is_slow=True).subscribe(topic_filter, self.random.randrange(2))

    def read_live_slowly(self):
        self.connect(is_slow=True).subscribe(f"live/{self.random.randrange(8)}", self.random.randrange(2))

    def define_aliases(self):
        client = self.connect()
        length = self.random.choice(ALIAS_TOPIC_BYTES)
        for alias in range(1, ALIASES + 1):
            client.send(f"{client.name}/{alias}/".ljust(length, "x"), b"", alias=alias)
        client.ping()

    def stop_within_packet(self):
        # These bytes announce a PUBLISH of 60 * 16,384 bytes.
        self.connect().stream.sendall(b"\x30\x80\x80\x3c\0\1a\0" + bytes(LARGE_BYTES // 20))

    def abandon_session(self):
        with self.connect(is_persistent=True) as client:
            client.subscribe(f"small/{self.random.randrange(8)}", 1)
            client.publish(f"small/{self.random.randrange(8)}", bytes(1_000))

    def abandon_large_queue(self):
        with self.connect(is_persistent=True) as client:
            client.subscribe("live/#", 1)

    def retain_large(self):
        self.send_large(self.retained_topic(), retain=True)

    def publish_large(self):
        self.send_large(f"live/{self.random.randrange(8)}", retain=False)

    def send_large(self, topic, retain):
        value = self.random.randbytes(LARGE_BYTES)
        qos = self.random.randrange(2)
        with self.connect() as client:
            client.send(topic, value, qos, retain=retain)
            if qos:
                client.acknowledgement()
            client.ping()


@pytest.mark.listener
@pytest.mark.needs("openssl")
@pytest.mark.parametrize("seed", [1])
def test_demanding_clients_do_not_exhaust_the_memory(bed, counting, seed):
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    authority = Authority(bed)
    tls_port = bed.port()
    cap = MemoryCap(bed, LIMIT_BYTES)
    node = Counting(bed, counting, keys=f"{LOOPBACK}, {tls_key(tls_port)}", through=cap.through)
    node.wait_until_serving()
    peak = Peak(node)
    peak.start()
    pair = Pair(node.port)
    mix = Mix(node.port, tls_port, authority.context(), seed)
    with Connection(dial(node.port), "first") as first:
        for number in range(RETAINED_TOPICS):
            assert first.publish(f"retained/{number}", mix.random.randbytes(LARGE_BYTES), retain=True)
    served = collections.Counter()
    steps = mix.steps()
    for step in steps:
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            step()
            served[step.__name__] += 1
        pair.exchange()
    peak.is_done.set()
    peak.join()
    print(f"  served without a refusal: {dict(served)}")
    assert len(served) == len(set(steps)), "the listener has refused all clients of one kind"
    pair.books.check(pair.published)
    claim(f"with seed {seed}, a pair of clients loses nothing beside {len(steps)} that are slow or large")
    assert 0 < peak.bytes <= MEMORY_BYTES, f"the node took {peak.bytes} bytes"
    claim(f"the node's own memory was at most {peak.bytes >> 20} of {MEMORY_BYTES >> 20} MiB")
    if cap.through:
        claim(f"the node has survived in a control group of {LIMIT_BYTES >> 20} MiB")
