"""Two nodes with one application and the same inputs. One moves to Flink, and the other stays."""

import collections
import difflib
import json
import re
from collections.abc import Callable

from processes import Bed, Node, claim, until
from web_servers import KeyedService

BROKER = 'kind: fogfun.mqtt.v1/broker\nspec: {address: "mqtt://${BROKER}"}\n'


def cause_of(reason: str) -> str:
    """Removes what only a node or only `serve` adds to a dead letter's reason."""
    return re.sub(r" \((\S+ at .*, attempt \d+|status 500)\)$", "", reason)


class Twin:
    """A node with a broker and a web service of its own, and a subscriber of `#`."""

    def __init__(self, bed: Bed, program: str, name: str, module: str) -> None:
        self.bed = bed
        self.name = name
        self.web = KeyedService()
        port = bed.port()
        self.client = ["-h", "127.0.0.1", "-p", port, "-V", 5, "-q", 2]
        self.variables = {
            "BROKER": f"127.0.0.1:{port}",
            "HTTP_PORT": str(bed.port()),
            "WEB": f"127.0.0.1:{self.web.port}",
            "CLOSED": f"http://127.0.0.1:{bed.port()}",
            "TOPIC": name,
        }

        settings = f"listener {port} 127.0.0.1\nallow_anonymous true\nmax_inflight_messages 1000\n"
        bed.start(f"{name}-broker", "mosquitto", "-c", bed.write(f"{name}.conf", settings))
        greeting = ["mosquitto_pub", *self.client, "-r", "-t", "in/trial", "-m", "begins"]
        until("the broker runs", lambda: bed.run(*greeting).returncode == 0)
        everything = ["-t", "#", "--retain-as-published", "-F", "%q %r %t %p"]
        bed.start(f"{name}-heard", "mosquitto_sub", *self.client, *everything)
        until("the subscriber listens", self.heard)

        through = ["env", *(f"{name}={value}" for name, value in self.variables.items())]
        file = bed.write(f"{name}.yaml", f"{BROKER}---\n{module}" if module else BROKER)
        self.node = Node(bed, program, name, file, through=through)

    def heard(self) -> list[str]:
        """Each message's QoS, retain flag, topic and payload."""
        text = (self.bed.directory / f"{self.name}-heard.log").read_text(errors="replace")
        return text.split("\n")[:-1]

    def count(self, beginning: str) -> int:
        """Counts the messages whose topic and payload begin with these words."""
        return sum(f"{line.split(' ', 2)[2]} ".startswith(f"{beginning} ") for line in self.heard())

    def await_count(self, beginning: str, count: int) -> None:
        until(
            f"`{beginning}` has come {count} times from {self.name}", lambda: self.count(beginning) >= count
        )

    def is_ready(self) -> bool:
        sessions = [it for name, it in self.node.sessions().items() if name in ("home/mqtt", "home/hub")]
        return bool(sessions) and all(
            it["connection"] == "connected" and not it.get("subscribing") for it in sessions
        )

    def transcript(self) -> list[str]:
        """All that the node has done. It keeps the order of each topic, and of each object's outputs."""
        streams = collections.defaultdict(list)
        for line in self.heard():
            topic = line.split(" ")[2]
            is_ordered = re.fullmatch(r"said/[^/]+|meter/.+|room/[^/]+/history", topic)
            streams[topic.split("/")[1] if is_ordered else topic].append(line)

        letters = json.loads(self.node.ask("dlq", "list", "--json"))["letters"]
        return [
            *(line for _, lines in sorted(streams.items()) for line in lines),
            *sorted(f"request {path} {body!r}" for path, body in list(self.web.counted.values())),
            *sorted(
                f"dead letter {it['function_type']} {it['id']} {cause_of(it['reason'])}" for it in letters
            ),
        ]


class Twins:
    def __init__(self, bed: Bed, program: str, module: str, flink_document: str) -> None:
        self.bed = bed
        self.moved = Twin(bed, program, "moved", "---\n".join(filter(None, [module, flink_document])))
        self.stayed = Twin(bed, program, "stayed", module)
        self.both = (self.moved, self.stayed)
        self.await_ready()

    def await_ready(self) -> None:
        for twin in self.both:
            until(f"{twin.name} has subscribed", twin.is_ready, pause=0.5)

    def send(self, topic: str, payload: object = "now", *awaited: str) -> None:
        """Publishes to both, and waits until each has published one more of each awaited message."""
        text = payload if isinstance(payload, str) else json.dumps(payload)
        message = ["-t", topic, "-m", text, "-D", "publish", "user-property", "by", "trial"]
        counts = [(twin, it, twin.count(it)) for twin in self.both for it in awaited]
        for twin in self.both:
            self.bed.run("mosquitto_pub", *twin.client, *message).check_returncode()

        for twin, beginning, count in counts:
            twin.await_count(beginning, count + 1)

    def expect(self, beginning: str, count: int = 1) -> None:
        for twin in self.both:
            twin.await_count(beginning, count)

    def request(self, path: str, body: object, key: str | None = None) -> str:
        """Returns the reply and its status, which must be the same from both."""
        options = ["-s", "-w", " %{http_code}", "-H", "prefer: wait=60", "--json", json.dumps(body)]
        if key:
            options += ["-H", f"idempotency-key: {key}"]
        urls = [f"127.0.0.1:{twin.variables['HTTP_PORT']}/home/{path}" for twin in self.both]
        moved, stayed = (self.bed.run("curl", *options, url).stdout for url in urls)
        assert moved == stayed, (path, moved, stayed)
        return moved

    def restart(self, meanwhile: Callable[[], object]) -> None:
        for twin in self.both:
            twin.node.process.terminate()
        for twin in self.both:
            assert twin.node.process.wait() == 0

        meanwhile()
        for twin in self.both:
            twin.node.start()
        self.await_ready()

    def differences(self) -> list[str]:
        transcripts = (self.stayed.transcript(), self.moved.transcript())
        return list(difflib.unified_diff(*transcripts, "stayed", "moved", lineterm=""))

    def compare(self) -> None:
        try:
            until("the last results have arrived", lambda: not self.differences(), seconds=60, pause=2)
        except TimeoutError:
            raise AssertionError("\n".join(["the twins differ:", *self.differences()])) from None
        count = len(self.moved.heard())
        claim(
            f"`#` has heard the same {count} messages at both twins; requests and dead letters are equal too"
        )
