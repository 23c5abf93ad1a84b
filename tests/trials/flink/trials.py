"""The trials that examples/flink/run starts. Usage: trials.py TRIAL PROGRAM [EARLIER_PROGRAM ITS_SOURCES]"""

import collections
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time

import home_script
import pages
from bed import JAVA, PASSWORD, USER, Kafka, until
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import ConfigResource
from processes import Bed, Node, claim, cluster_options, kill
from twins import Twins
from web_servers import KeyedService

from flink import PYFLINK, Flink, jars

HERE = pathlib.Path(__file__).resolve().parent
EXAMPLES = HERE.parents[2] / "examples"
PARTITIONS = 4
QUICK_START = ["-XX:TieredStopAtLevel=1"]
BEGUN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGUN:4.0f} s  {text}", flush=True)


class Site:
    """All that runs away from the board: `serve`, and Flink with the files that `flink files` writes."""

    def __init__(self, name="home"):
        self.name, self.port = name, bed.port()
        self.document = f"""kind: fogfun.flink.v1/cluster
spec: {{name: {name}, address: "{kafka.address}", functions: "http://127.0.0.1:{self.port}"}}
"""

    def start(self, module, *where, workers=1, slots=1, has_checkpoints=True, is_timed=False):
        self.module, files = module, bed.directory / f"{self.name}-files"
        written = bed.run(program, "flink", "files", files, module, *where)
        assert written.returncode == 0, written.stderr
        self.start_serve()
        first, options = (files / "flink-conf.yaml").read_text(), [] if is_timed else QUICK_START
        if not has_checkpoints:
            first = first.replace("execution.checkpointing.interval", "#")
        self.flink = Flink(
            bed, files / "flink-module.yaml", first, workers=workers, slots=slots, options=options
        )

    def start_serve(self):
        self.serve = bed.start("serve", program, "serve", self.module, "--listen", self.port)

    def await_checkpoint(self):
        before = self.flink.checkpoints()
        until("Flink completes a checkpoint", lambda: before < self.flink.checkpoints(), pause=0.5)

    def check_no_restart(self):
        history = until("Flink answers", lambda: self.flink.ask("exceptions"))["exceptionHistory"]
        assert not history["entries"], history
        claim("Flink's job has not restarted")

    def end(self):
        self.flink.end()
        self.serve.terminate()
        assert self.serve.wait() == 0


def start_node(name, module, *options):
    node = Node(bed, program, name, bed.write(f"{name}.yaml", module), *options)
    until("the node serves", node.sessions)
    return node


def gateway(node):
    return node.sessions().get("fogfun/flink", {}).get("flink", {})


def move(data, *options):
    """Returns all that the command has printed, and its exit code."""
    moved = bed.run(program, "flink", "move", "--data", data, *options)
    print(moved.stdout + moved.stderr, end="", flush=True)
    return moved.stdout + moved.stderr, moved.returncode


def check_text_of_move(printed):
    """Compares with the guide. The numbers and the lines of progress depend on the timing."""

    def without_numbers(text):
        return re.sub(r"[\d,]+ (state|timer)s?", r"\1s", text)

    without_data = re.sub(r" --data [^`]+", "", printed)
    (command,) = pages.commands("flink.md", "The move", 3)
    for line in (command.shown[0], command.shown[-1]):
        assert without_numbers(line) in without_numbers(without_data).splitlines(), printed
    claim("`flink move` begins and ends as the guide shows")


def dead_letters(node):
    return json.loads(node.ask("dlq", "list", "--json"))["letters"]


class Kitchen(threading.Thread):
    """Cold fridges that report ten times a second, and fridges that turn warm, one every half second."""

    COLD = ("a", "b", "c", "d")

    def __init__(self):
        super().__init__(daemon=True)
        self.port, self.readings, self.warm, self.is_over = bed.port(), 0, 0, False
        settings = f"listener {self.port} 127.0.0.1\nallow_anonymous true\nmax_queued_messages 100000\n"
        settings += "max_inflight_messages 1000\nset_tcp_nodelay true\nlog_type subscribe\nlog_dest stderr\n"
        bed.start("mosquitto", "mosquitto", "-c", bed.write("mosquitto.conf", settings))
        self.client = ["-h", "127.0.0.1", "-p", str(self.port), "-q", "2"]
        until(
            "the broker runs", lambda: bed.run("mosquitto_pub", *self.client, "-t", "a", "-n").returncode == 0
        )
        bed.start(
            "results", "mosquitto_sub", *self.client, "-v", "-t", "fridge/+/statistics", "-t", "+/+/alarm"
        )
        self.await_subscription("alarm")

    def await_subscription(self, word):
        until(f"a client subscribes to {word}", lambda: word in (bed.directory / "mosquitto.log").read_text())

    def run(self):
        commands = [
            ["mosquitto_pub", *self.client, "-l", "-t", f"fridge/{it}/temperature"] for it in self.COLD
        ]
        cold = [
            subprocess.Popen(command, stdin=subprocess.PIPE, text=True, bufsize=1) for command in commands
        ]
        bed.processes += cold
        while not self.is_over:
            self.readings += 1
            for fridge in cold:
                fridge.stdin.write(f"{-self.readings}\n")
            if self.readings % 5 == 0:
                self.warm += 1
                topic = f"fridge/warm{self.warm}/temperature"
                bed.run("mosquitto_pub", *self.client, "-t", topic, "-m", 12).check_returncode()
            time.sleep(0.1)

    def results(self):
        """The payloads of each topic."""
        results = collections.defaultdict(list)
        for line in (bed.directory / "results.log").read_text().split("\n")[:-1]:
            topic, payload = line.split(" ", 1)
            results[topic].append(payload)
        return results

    def await_results(self):
        """Waits for the results of the readings so far, and of some more."""
        count = self.readings + (0 if self.is_over else 5)

        def are_there():
            results = self.results()
            return all(count <= len(results[f"fridge/{it}/statistics"]) for it in self.COLD)

        until(f"each fridge has {count} results", are_there, pause=0.3)

    def check_books(self):
        self.is_over = True
        self.join()
        self.await_results()
        alarms = [f"fridge/warm{number + 1}/alarm" for number in range(self.warm)]
        until("each warm fridge has its alarm", lambda: set(alarms) <= set(self.results()), pause=0.3)
        results = self.results()
        for fridge in self.COLD:
            seen = [
                (it["count"], -it["last"]) for it in map(json.loads, results[f"fridge/{fridge}/statistics"])
            ]
            wrong = [it for count, it in enumerate(seen, 1) if it != (count, count)]
            assert not wrong and len(seen) == self.readings, (fridge, len(seen), self.readings, wrong[:5])
        claim(f"each of {len(self.COLD) * self.readings} readings was counted once, in order")
        assert all(len(results[topic]) == 1 and results[topic][0].startswith("alarm 1:") for topic in alarms)
        claim(f"each of {self.warm} timers has raised one alarm")


def await_markers():
    """A broker that dies between a commit and its markers may never write them, which is Kafka's defect."""
    reader = Consumer(kafka.settings | {"group.id": "markers"})
    ends = []

    def is_quiet():
        ends.append(reader.get_watermark_offsets(TopicPartition("__transaction_state", 0), 5))
        return len(ends) > 4 and ends[-5] == ends[-1]

    until("no transaction is being committed", is_quiet, pause=0.4)
    reader.close()


def fridge():
    kitchen, site = Kitchen(), Site()
    module = (EXAMPLES / "fridge/module.yaml").read_text()
    os.environ["BROKER"] = f"127.0.0.1:{kitchen.port}"
    node = start_node("node", f"{module}---\n{site.document}", "--workers", 3)
    kitchen.await_subscription("temperature")
    say("The node runs the Fridge. Flink starts, with two TaskManagers.")
    site.start("node.yaml", "--data", "node", workers=2)
    site.await_checkpoint()
    kitchen.start()
    kitchen.await_results()
    say("The application moves while readings come in.")
    printed, code = move("node")
    assert code == 0
    check_text_of_move(printed)
    kitchen.await_results()
    assert "moved" in bed.run(program, "state", "list", "--data", "node").stderr
    print(node.ask("status"), end="")

    say("The node is killed.")
    kill(node.process)
    node.start()
    kitchen.await_results()
    say("`serve` is killed.")
    kill(site.serve)
    site.start_serve()
    kitchen.await_results()
    say("A TaskManager is killed.")
    kill(site.flink.workers[0])
    site.flink.start_worker()
    kitchen.await_results()
    say("Kafka is killed.")
    site.flink.manager.send_signal(signal.SIGSTOP)
    await_markers()
    kill(kafka.brokers[0])
    site.flink.manager.send_signal(signal.SIGCONT)
    kafka.start(0)
    kitchen.await_results()
    say("The readings end.")
    kitchen.check_books()
    assert not dead_letters(node) and not gateway(node)["has_restarted"]


def own_run(example, *arguments):
    """The example's script waits at each start of its node until the application has moved."""
    site = Site()
    os.environ.update(PAYMENT_BOOK=str(bed.directory / "unused"), OFFER_MS="8000")
    settings = {"FOGFUN_FLINK": site.document, "TMPDIR": str(bed.directory)}
    settings["FOGFUN_EXAMPLES"] = str(pathlib.Path(program).parent)
    script = subprocess.Popen([EXAMPLES / example / "run", *arguments], env=os.environ | settings)
    try:
        data = until(
            "the example has a node", lambda: next(bed.directory.glob("fogfun-example-*/data"), None)
        )
        until("it serves", lambda: bed.run(program, "status", "--serves", "--data", data).returncode == 0)
        site.start(data.parent / "module.yaml", "--data", data)
        assert move(data)[1] == 0
        assert script.wait() == 0
    finally:
        script.terminate()
        script.wait()
    site.check_no_restart()


class Counting:
    """The topics `in` and `out`. Each id's results must count 1, 2, 3 and so on."""

    PROGRAM = f"""---
kind: io.statefun.endpoints.v2/http
spec: {{functions: counting/*, program: [python, "{HERE}/functions.py"]}}
"""

    def __init__(self):
        for topic in ("in", "out"):
            kafka.create(topic, PARTITIONS)
        self.module = f"""kind: io.statefun.kafka.v1/ingress
spec:
  id: counting/in
  address: {kafka.address}
  startupPosition: {{type: earliest}}
  topics: [{{topic: in, format: text, targets: [counting/count]}}]
---
kind: io.statefun.kafka.v1/egress
spec: {{id: counting/out, address: "{kafka.address}", topic: out, format: text}}
"""
        self.producer, self.counts = kafka.producer({"linger.ms": 1}), collections.Counter()
        self.reader = reader_of("out")

    def write(self, key, text):
        while True:
            try:
                return self.producer.produce("in", text, key)
            except BufferError:
                self.producer.poll(0.01)

    def read(self, count, wait=0.05):
        """Checks this many results, and returns each one's text with the time of its arrival."""
        results = []

        def are_there():
            for record in self.reader.consume(min(count - len(results), 1000), wait):
                number, text = record.value().decode().split(" ", 1)
                self.counts[record.key()] += 1
                assert int(number) == self.counts[record.key()], (record.key(), number)
                results.append((text, time.monotonic()))
            return count <= len(results)

        until(f"{count} results have come", are_there, pause=0)
        return results

    def count(self, ids, text="hello"):
        for key in ids:
            self.write(str(key), text)
        parts = [ids[first : first + 1_000] for first in range(0, len(ids), 1_000)]
        return [text for part in parts for text, _ in self.read(len(part))]


def partitions_of(topic):
    return until(f"{topic} exists", lambda: kafka.admin.list_topics(timeout=5).topics.get(topic)).partitions


def reader_of(topic):
    settings = {"group.id": "reader", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    reader = Consumer(kafka.settings | settings | {"isolation.level": "read_committed"})
    reader.assign([TopicPartition(topic, number, 0) for number in partitions_of(topic)])
    return reader


def python():
    base_bytes, ballast, step = 16 << 20, 64 << 10, 256
    site, counting = Site(), Counting()
    board = bed.write("board.toml", f"base_bytes = {base_bytes}\n")
    node = start_node("node", f"{counting.module}{counting.PROGRAM}---\n{site.document}", "--board", board)
    site.start("node.yaml", "--data", "node")
    counting.count(range(step))
    assert move("node")[1] == 0
    counting.count(range(step))
    claim("the counts of a program in Python go on after the move")
    counting.write("0", "fail")
    letters = until("the node has a dead letter", lambda: dead_letters(node))
    assert len(letters) == 1 and "this message fails" in letters[0]["reason"], letters
    claim("a message that fails on Flink is a dead letter on the node")
    for key in "01201":
        counting.write(key, "exit")
    counting.count(range(10))
    until("the node has five more dead letters", lambda: len(dead_letters(node)) == 6)
    claim("so are several that end the program at the same time, and no other message")
    assert not json.loads(node.ask("status", "--json"))["node"].get("programs")
    assert not list((bed.directory / "node").glob("functions-*.sock"))
    claim("the node has stopped its own copy of the program")

    def use():
        stored = sum(file.stat().st_blocks * 512 for file in (bed.directory / "node").rglob("*"))
        return node.figure("status", "RssAnon"), stored

    uses, ids = [], 10 * base_bytes // ballast
    for first in range(0, ids, step):
        counting.count(range(first, first + step), f"grow {ballast}")
        uses.append(use())
    assert counting.count(range(ids), "weigh") == [str(ballast)] * ids
    claim(f"{ids} ids have {ballast >> 10} KiB each; the board's base has room for at most {ids // 10}")
    (memory, stored), (last_memory, last_stored) = uses[0], uses[-1]
    assert last_memory < memory + base_bytes / 4 and last_stored < stored + base_bytes / 4, uses
    size = site.flink.ask("checkpoints")["latest"]["completed"]["state_size"]
    assert 10 * base_bytes <= size, size
    claim(f"Flink has {size >> 20} MiB of state, ten times the board's base")
    claim(f"the node's memory went from {memory >> 10} to {last_memory >> 10} KiB")
    claim(f"the node's storage went from {stored >> 10} to {last_stored >> 10} KiB")
    site.check_no_restart()
    site.end()


def start_site(site: Site, twins: Twins) -> None:
    os.environ.update(twins.moved.variables)
    site.start("moved.yaml", "--data", "moved", slots=2)
    site.await_checkpoint()
    say("Flink runs.")


def move_twin() -> None:
    assert move("moved")[1] == 0
    say("One twin has moved.")


def classes() -> None:
    site = Site()
    os.environ["KAFKA"] = kafka.address
    for topic in ("moved", "stayed"):
        kafka.create(topic, 1)
    twins = Twins(bed, program, home_script.install(bed), site.document)
    home_script.follow_recipe(twins)
    home_script.use_features(twins, 0)

    start_site(site, twins)
    home_script.move_and_continue(twins, move_twin)
    twins.compare()
    home_script.check_differences(twins)
    site.check_no_restart()
    site.end()


def objects() -> None:
    site = Site()
    os.environ["OBJECTS"] = "sensor"
    twins = Twins(bed, program, "", site.document)

    start_site(site, twins)
    home_script.move_with_timers(twins, move_twin)
    home_script.end_sessions(twins)
    home_script.check_timers(twins)
    twins.compare()
    site.check_no_restart()
    site.end()


def install(binary: str, sources: pathlib.Path) -> str:
    """Replaces the binary and the Python module for later starts, as a package would. Returns the binary."""
    os.environ["PYTHONPATH"] = str(sources / "src/python")
    (bed.directory / "installed").unlink(missing_ok=True)
    return str(shutil.copy(binary, bed.directory / "installed"))


def upgrade() -> None:
    installed = install(sys.argv[3], pathlib.Path(sys.argv[4]))
    site, counting = Site(), Counting()
    mqtt, http = bed.port(), bed.port()
    os.environ.update(KAFKA=kafka.address, MQTT_PORT=str(mqtt), HTTP_PORT=str(http))
    bank = KeyedService()
    os.environ.update(BANK=f"http://127.0.0.1:{bank.port}", CLOSED=f"http://127.0.0.1:{bed.port()}")
    shutil.copy(HERE / "app.py", bed.directory)
    module = bed.write("node.yaml", f"{(HERE / 'app.yaml').read_text()}---\n{site.document}")
    node = Node(bed, installed, "node", module)
    until("the node serves", node.sessions)

    def remind(seconds: int, path: str = "count/0/remind") -> str:
        url = f"127.0.0.1:{http}/counting/{path}"
        options = ["-s", "-w", " %{http_code}", "-H", "prefer: wait=60", "-d", f"seconds={seconds}"]
        return bed.run("curl", *options, url).stdout

    def ask(seconds: int) -> None:
        """Leaves one question open for so long."""
        assert remind(seconds, "order/0/place") == "fine rejected 200"
        assert counting.read(1)[0][0] == "bank answered"

    def use_each_input(room: str) -> None:
        counting.count(range(20))
        client = ["-h", "127.0.0.1", "-p", mqtt, "-q", 1]
        subscribe = ["mosquitto_sub", *client, "-c", "-i", room, "-t", f"lit/{room}", "-R"]
        bed.run(*subscribe, "-E")
        for payload in ('{"battery": 9}', '{"occupancy": true}'):
            bed.run("mosquitto_pub", *client, "-t", f"room/{room}_motion", "-m", payload)
        assert counting.read(1)[0][0] == f"room/{room}_motion"
        assert bed.run(*subscribe, "-C", 2, "-W", 60).stdout.split() == ["true", "false"]
        assert remind(1) == "1 200"
        assert counting.read(1)[0][0] == "timer"
        assert remind(-1).endswith(" 500")
        ask(10)
        assert counting.read(1)[0][0] == "timeout failed"

    use_each_input("hall")
    claim("on the node, a class takes Kafka, MQTT and HTTP, and has calls, timers and a field that expires")
    assert "Next:" in node.ask("flink", "files", "files")
    script = Script(bed.directory / "files")
    try:
        script.start()
        until("Flink has a checkpoint", lambda: list(script.directory.glob("checkpoints/*/chk-*/_metadata")))
        ask(120)
        remind(120)
        assert "runs on Flink" in node.ask("flink", "move")
        assert counting.count(range(20)) == ["hello"] * 20
        assert remind(60, "count/1/remind") == "60 200"
        checkpoint = script.stop()
        assert counting.reader.poll(1) is None, "the move took longer than the timers"

        say("Version 0.1.2 has moved the application. The job restarts with this version.")
        install(program, EXAMPLES.parent)
        script.start()
        assert sorted(text for text, _ in counting.read(3)) == ["timeout failed", "timer", "timer"]
        assert str(checkpoint) in (bed.directory / "start.log").read_text()
        use_each_input("attic")
        claim("the job continues from its checkpoint, with the fields, timers and question of version 0.1.2")

        node.crash()
        until("the node serves", node.sessions)
        use_each_input("cellar")
        assert len(dead_letters(node)) == 3 and not gateway(node)["has_restarted"]
        assert counting.count(["orders"]) == ["hello"]
        assert (len(bank.counted), bank.repeats) == (4, [])
        claim("it also continues after the node's upgrade, and each question was continued once")
    finally:
        script.stop()


def alone():
    site, counting = Site(), Counting()
    module = bed.write("alone.yaml", counting.module + counting.PROGRAM)
    site.start(module, "--functions", f"http://127.0.0.1:{site.port}")
    counting.count(range(100))
    counting.write("0", "fail")
    counting.count(range(100))
    claim("Flink and `serve` run a module of Kafka's ingresses and egresses without a node")
    reader = reader_of("counting-in.dead-letters")
    letter = json.loads(until("there is a dead letter", lambda: reader.poll(1)).value())
    assert letter["id"] == "0" and "this message fails" in letter["reason"], letter
    claim("a message that fails is a record in the topic for dead letters")
    site.check_no_restart()
    site.end()


def guarded():
    site, counting = Site(), Counting()
    bed.write("password", f"{PASSWORD}\n")
    login = f"user: {USER}, passwordFile: password, properties: [sasl.mechanism: SCRAM-SHA-512]"
    tls = "caFile: ca.pem, clientCertificateFile: node.crt, clientKeyFile: node.key"
    document = site.document.replace(f'"{kafka.address}"', f'"{kafka.guarded}", {login}, {tls}')
    start_node("node", f"{counting.module}---\n{document}")
    site.start("node.yaml", "--data", "node")
    assert "SASL_SSL" in (bed.directory / "home-files/flink-module.yaml").read_text()
    counting.count(range(100))
    assert move("node")[1] == 0
    counting.count(range(100))
    claim("node and Flink share a Kafka that wants TLS, a client certificate and SCRAM")
    site.check_no_restart()
    site.end()


def refusals():
    counting, site = Counting(), Site("unsafe")
    node = start_node("node", f"{counting.module}---\n{site.document}")
    site.start("node.yaml", "--data", "node", has_checkpoints=False)
    text, code = move("node")
    assert code == 1 and "execution.checkpointing.interval" in text
    counting.count(range(10))
    claim("M3: a Flink without checkpoints is refused, and the node goes on")
    site.end()
    kill(node.process)

    site = Site()
    module = f"{counting.module}---\n{site.document}"
    node = start_node("node", module)
    assert "creates the topics" in " ".join(node.ask("doctor", "node.yaml").split())
    site.start("node.yaml", "--data", "node")
    # Flink's two topics share a line if both are found.
    findings = [line for line in node.ask("doctor", "node.yaml").splitlines() if " kafka " in line]
    assert len(findings) == 3 and all("reached all brokers" in line for line in findings), findings
    claim("`doctor` finds Flink's topics, or says how to create them")
    before = node.ask("snapshot", "create", ".").strip()
    assert move("node")[1] == 0
    after = node.ask("snapshot", "create", ".").strip()
    counting.count(range(10))
    start_node("other", module.replace("topic: in,", "topic: none,"))
    text, code = move("other")
    assert code == 1 and "another move" in text
    counting.count(range(10))
    assert not gateway(node)["has_restarted"]
    claim("M6: a job that has had a move takes no other")
    blocking = "kind: io.statefun.endpoints.v2/http\nspec: {functions: far/*, program: cat, onFailure: block}"
    found = node.ask("doctor", bed.write("blocking.yaml", f"{blocking}\n---\n{module}"))
    assert "moved to Flink, and the node does not start" in " ".join(found.split()), found
    claim("`doctor` fails a module with which a moved node would not start")
    kill(node.process)

    assert "moved" in bed.run(program, "snapshot", "inspect", after).stdout
    assert "will repeat" in bed.run(program, "snapshot", "restore", after, "--data", "after").stdout
    node = start_node("after", module)
    counting.write("0", "hello")
    assert "data was rolled back" in node.ask("status") and counting.reader.poll(5) is None
    assert move("after")[1] == 1 and move("after", "--yes")[1] == 0
    until("results come again", lambda: counting.reader.poll(1))
    claim("a snapshot from after the move passes nothing until the operator agrees")
    kill(node.process)

    bed.run(program, "snapshot", "restore", before, "--data", "before").check_returncode()
    node = start_node("before", module)
    until("the node warns", lambda: "has moved to Flink" in node.ask("status"))
    files = bed.run(program, "flink", "files", "again", "before.yaml", "--data", "before")
    assert "already used for a move" in files.stdout, files
    claim("a node with a snapshot from before the move says so")


class Script:
    """Runs the start.sh in `directory`, on free ports and with little memory."""

    def __init__(self, directory):
        self.directory, self.process = directory, None
        (directory / "lib").mkdir()
        (directory / "lib/bin").symlink_to(PYFLINK / "bin")
        for jar in jars():
            (directory / "lib" / jar.name).symlink_to(jar)
        self.set("rest.port", bed.port())
        self.set("jobmanager.rpc.port", bed.port())
        self.set("taskmanager.memory.process.size", "1200m")
        self.set("akka.ask.timeout", "120 s")
        self.set("cluster.registration.error-delay", 500)
        os.environ["JAVA_TOOL_OPTIONS"] = " ".join(JAVA[1:] + QUICK_START)

    def set(self, key, value):
        with (self.directory / "flink-conf.yaml").open("a") as settings:
            settings.write(f"{key}: {value}\n")

    def start(self, *options):
        self.process = bed.start("start", self.directory / "start.sh", *options)

    def stop(self):
        """Returns the newest complete checkpoint."""
        if self.process:
            self.process.terminate()
            self.process.wait()
        complete = self.directory.glob("checkpoints/*/chk-*/_metadata")
        return max(complete, key=lambda file: file.stat().st_mtime, default=self.directory).parent


def restarts():
    site, counting = Site(), Counting()
    node = start_node("node", f"{counting.module}{counting.PROGRAM}---\n{site.document}")
    counting.count(range(20))
    early = bed.start("early", program, "flink", "move", "--data", "node")
    until("the node misses its topics", lambda: node.sessions()["fogfun/flink"].get("problems"))
    assert move("node", "--cancel")[1] == 0 and early.wait() == 1
    written = bed.run(program, "flink", "files", "files", "--data", "node")
    print(written.stdout + written.stderr, end="")
    (described,) = kafka.admin.describe_configs([ConfigResource("topic", "home.in")]).values()
    assert len(partitions_of("home.in")) == 8 and described.result()["retention.ms"].value == "2592000000"
    claim("an early move creates no topic, and `flink files` creates them for the node's module")
    script = Script(bed.directory / "files")
    try:
        script.start()
        assert move("node")[1] == 0
        counting.count(range(20))
        claim("start.sh runs Flink and `serve`, and the application moves")
        older = script.stop()
        rescale(script, counting, node, older)
        go_back(script, counting, node, older)
        trim(script, counting, node)
        lose_state(script, counting, node)
    finally:
        script.stop()


def rescale(script, counting, node, checkpoint):
    checkpoint.with_name("chk-999999").mkdir()
    script.set("parallelism.default", 3)
    script.start()
    for _ in range(3):
        counting.count(range(20))
        time.sleep(6)
    assert node.ask("status").startswith("All is well")
    claim(
        "after a stop, start.sh passes over an incomplete checkpoint, and the counts go on with three tasks"
    )


def go_back(script, counting, node, older):
    right = script.stop()
    say("The job starts from an older checkpoint.")
    script.start("--from", older)
    until("the node holds the results", lambda: gateway(node)["has_restarted"], pause=0.5)
    repeats = counting.reader.consume(1_000, 3)
    assert len(repeats) <= 20 and "older checkpoint" in node.ask("status"), len(repeats)
    claim(f"M7: the node holds the results back; {len(repeats)} of 60 have come again")
    counting.write("0", "held")
    assert counting.reader.poll(5) is None
    assert "in Kafka on this node" not in " ".join(node.ask("status").split())
    script.stop()
    assert move("node", "--discard")[1] == 0
    assert "start.sh --from" in " ".join(node.ask("status").split())
    say("The wrong job is continued.")
    script.start()
    until("the node holds the results again", lambda: gateway(node)["lacks_discarded"], pause=0.5)
    text, code = move("node")
    assert code == 1 and "discarded results" in text and counting.reader.poll(1) is None
    claim("M9: the node notices that the discarded results have not come again")
    script.stop()
    assert move("node", "--discard")[1] == 0
    listed = bed.run(script.directory / "start.sh", "--from").stdout
    print(listed, end="")
    assert listed.splitlines()[3].endswith(str(right)), right
    claim("`start.sh --from` lists the right checkpoint behind those of the two wrong starts")
    script.start("--from", right)
    assert [text for text, _ in counting.read(1)] == ["held"]
    counting.count(range(20))
    until("all is well", lambda: node.ask("status").startswith("All is well"), pause=0.5)
    claim("after `--discard`, the job from the right checkpoint delivers each result once")
    assert "can keep running" in bed.run(program, "flink", "files", "files", "--data", "node").stdout
    claim("`flink files` asks for no restart if no file has changed")


def trim(script, counting, node):
    time.sleep(6)
    script.stop()
    say("Kafka deletes records while Flink is down.")
    for key in range(20):
        counting.write(str(key), "lost")
    time.sleep(8)
    ends = [TopicPartition("home.in", number, -1) for number in partitions_of("home.in")]
    for deletion in kafka.admin.delete_records(ends).values():
        deletion.result()
    script.start()
    counting.count(range(20))
    until("the node reports a gap", lambda: "skipped records" in node.ask("status"), pause=0.5)
    assert "accepted" in node.ask("doctor", "--accept")
    until("all is well", lambda: node.ask("status").startswith("All is well"), pause=0.5)
    claim("M8: the node reports the records that Flink has skipped, until `doctor --accept`")


def lose_state(script, counting, node):
    script.stop()
    say("The checkpoints are lost.")
    shutil.rmtree(script.directory / "checkpoints")
    script.start()
    until("the node holds the results", lambda: gateway(node)["has_restarted"], pause=0.5)
    if not gateway(node)["has_lost_state"]:
        # A repeated mark has come before the first hello.
        text, code = move("node")
        assert code == 1 and "state is lost too" in text
        move("node", "--yes")
        until("the node knows of the loss", lambda: gateway(node)["has_lost_state"], pause=0.5)
    text, code = move("node")
    assert code == 1 and "has lost its state" in text
    assert move("node", "--yes")[1] == 0
    until("all is well", lambda: node.ask("status").startswith("All is well"), pause=0.5)
    claim("M7: the node says that the state is lost, and goes on without it only after `--yes`")


def boards():
    site, counting = Site(), Counting()
    module = bed.write("boards.yaml", f"{counting.module}---\n{site.document}")
    cluster = cluster_options(bed, program, 3)
    nodes = [Node(bed, program, f"board{number}", module, *options) for number, options in enumerate(cluster)]

    def find_active():
        return until("a board is active", lambda: next((it for it in nodes if gateway(it)), None))

    def await_boards(away):
        until(f"{away} boards are away", lambda: len(gateway(find_active())["lagging_boards"]) == away)

    counting.count(range(5_000))
    site.start(module, "--data", find_active().name)
    standby = next(it for it in nodes if it is not find_active())
    nodes.remove(standby)
    kill(standby.process)
    await_boards(away=1)
    text, code = move(find_active().name)
    assert code == 1 and "is unreachable" in text
    claim("no move begins while a board is away")
    standby.start()
    nodes.append(standby)
    await_boards(away=0)

    site.await_checkpoint()
    active = find_active()
    bed.start("move", program, "flink", "move", "--data", active.name)
    until("states are on their way", lambda: gateway(active).get("states"), pause=0)
    say(f"The active board is killed at {gateway(active)}.")
    nodes.remove(active)
    kill(active.process)
    assert move(find_active().name)[1] == 0
    counting.count(range(5_000))
    claim("another board finishes the move, and each count goes on")
    site.check_no_restart()


def bench():
    counting, ids = Counting(), int(os.environ.get("IDS", "100000"))
    rows = [f"| | move of {ids:,} ids | median delay | records/s, each to another id | over 100 ids |"]
    rows.append("|---|---|---|---|---|")

    def rate(keys):
        begun = time.monotonic()
        counting.count(keys)
        return f"{len(keys) / (time.monotonic() - begun):,.0f}"

    def measure(what, moved, keys):
        def trickle():
            for key in itertools.islice(itertools.cycle(keys), 250):
                counting.write(key, str(time.monotonic()))
                time.sleep(0.02)

        burst = keys[:30_000]
        rates = [rate(burst), rate(keys[:100] * (len(burst) // 100))]
        threading.Thread(target=trickle).start()
        delay = statistics.median(at - float(text) for text, at in counting.read(250, wait=0.002))
        rows.append(f"| {what} | {moved} | {delay * 1000:,.0f} ms | {' | '.join(rates)} |")
        say(rows[-1])

    for workers, what in [(1, "one TaskManager"), (2, "two TaskManagers")]:
        site, keys = Site(f"bench{workers}"), [f"{workers}-{number}" for number in range(ids)]
        module = counting.module.replace("earliest", "latest")
        node = start_node(f"node{workers}", f"{module}---\n{site.document}")
        until("the node reads", lambda node=node: node.sessions()["counting/in"].get("lag") == 0)
        counting.count(keys)
        if workers == 1:
            measure("on the node", "", keys)
        site.start(f"{node.name}.yaml", "--data", node.name, workers=workers, is_timed=True)
        site.await_checkpoint()
        begun = time.monotonic()
        assert move(node.name)[1] == 0
        measure(f"on Flink, {what}", f"{time.monotonic() - begun:.0f} s", keys)
        site.check_no_restart()
        site.end()
        kill(node.process)
    print(*rows, sep="\n")


def stay():
    site, files = Site(), bed.directory / "files"
    print(f"Add this to module.yaml, and start the node:\n\n---\n{site.document}")
    print(f"Then run `flink files {files}`, and `serve --listen {site.port}`.", flush=True)
    while not (files / "start.sh").exists():
        time.sleep(0.5)
    first = (files / "flink-conf.yaml").read_text()
    flink = Flink(bed, files / "flink-module.yaml", first, options=QUICK_START)
    print(f"Flink starts at {flink.url}, with its logs in {bed.directory}.")
    print("Run `flink move`. Ctrl-C ends Kafka and Flink, and deletes their data.", flush=True)
    flink.manager.wait()


TRIALS = {it.__name__: it for it in (fridge, python, alone, guarded, refusals, restarts, boards, bench, stay)}
TRIALS |= {it.__name__: it for it in (classes, objects, upgrade)}
TRIALS |= {"payment": lambda: own_run("payment"), "rides": lambda: own_run("rides", "6", "2", "8")}
program = sys.argv[2]
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
with Bed() as bed:
    settings = "auto.create.topics.enable=true" if sys.argv[1] == "restarts" else ""
    kafka = Kafka(bed, tls=sys.argv[1] == "guarded", more=settings)
    TRIALS[sys.argv[1]]()
    say("Done.")
