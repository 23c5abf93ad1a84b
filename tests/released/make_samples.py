"""Makes the samples of a release with the programs in the samples of the release before it.

    PYTHONPATH=tests/trials/support:tests/trials/listener:SOURCES/src/python \\
        python3 tests/released/make_samples.py BINARIES EARLIER_FOLDER FOLDER [SAMPLE...]

BINARIES is a directory with the release's `fogfun`, and its examples `fridge` and `released_shelf`. The
script needs Mosquitto with its clients, and a `python3` with StateFun's SDK. It prints the `Idempotency-Key`
of each waiting request, which the tests in `tests/system/operation/released` need. They say what is in each
sample.

Use a machine whose clock is not synchronised. Otherwise a sample's age counts as downtime, and its message
ids expire after 30 days.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from connection import Connection, dial
from processes import Bed, Node, cluster_options, kill, serving, until

HERE = Path(__file__).parent
APP_MODULE = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n"
LISTENER_MODULE = """---
kind: fogfun.mqtt.v1/listener
spec:
  port: ${PORT}
---
kind: fogfun.mqtt.v1/broker
spec: {address: listener}
"""
BROKER_SETTINGS = "listener %d 127.0.0.1\nallow_anonymous true\nmax_queued_messages 0\n"
# The listener stores a will at most 10 s after its client has connected.
WILL_STORED_SECONDS = 12


def make_fridges(maker: Maker) -> list[str]:
    shutil.copy(HERE / "251d80b/fridge/module.yaml", maker.bed.directory)
    maker.start_broker()

    def count_to(node: Node, last: int, readings: int) -> None:
        until("the node has subscribed", node.is_subscribed)
        for number in range(1, 13):
            maker.publish("BROKER", f"fridge/f{number}/temperature", [4.5] * readings)
            maker.await_state(node, f"example/fridge f{number} statistics", f'"count":{last},')
            until("all is sent", lambda: node.sessions()["example/statistics"]["outbox_entries"] == 0)

    with maker.write_into_base("fridge") as node:
        count_to(node, 2_400, readings=2_400)
    node = maker.start("fridge")
    count_to(node, 2_500, readings=100)
    maker.publish("BROKER", "fridge/f1/temperature", ["unavailable"])
    until("the reading is a dead letter", lambda: "unavailable" in node.ask("dlq", "list"))

    (maker.bed.directory / "snap").mkdir()
    node.ask("snapshot", "create", "snap")
    maker.publish("BROKER", "fridge/warm/temperature", [9.5])
    until("the timer is set", lambda: "still-warm" in node.ask("timers"))
    kill_after_commit(node)
    return ["data", "snap"]


def make_listener(maker: Maker) -> list[str]:
    files = maker.copy_programs("module.yaml")
    with maker.write_into_base("fridge") as node:
        subscription = ["-c", "-i", "absent", "-q", 2, "-t", "fridge/+/statistics", "-E"]
        maker.bed.run("mosquitto_sub", "-p", maker.ports["PORT"], *subscription).check_returncode()
        maker.publish("PORT", "house/mode", ["away"], "--retain")
        maker.publish("PORT", "fridge/a/temperature", [4.5] * 15)
        maker.await_state(node, "example/fridge a statistics", '"count":15,')

    node = maker.start("fridge")
    maker.publish("PORT", "fridge/a/temperature", [4.5] * 15)
    maker.publish("PORT", "house/door", ["shut"], "--retain")
    maker.await_state(node, "example/fridge a statistics", '"count":30,')
    kill_after_commit(node)
    return ["data", *files]


def make_home(maker: Maker) -> list[str]:
    files = maker.copy_programs("module.yaml", "functions.py")

    def send(node: Node, numbers: range, hour: int) -> None:
        readings = [json.dumps({"n": number, "time": f"2026-06-01T{hour}:00:00Z"}) for number in numbers]
        maker.publish("PORT", "sensor/attic", readings)
        maker.await_state(node, "home/room attic hours", f'"sum": {sum(numbers)}')

    with maker.write_into_base() as node:
        send(node, range(1, 11), hour=10)
    node = maker.start()
    send(node, range(11, 21), hour=12)
    with Connection(dial(maker.ports["PORT"]), "lamp", will=("lamp/state", "offline")):
        time.sleep(WILL_STORED_SECONDS)
        node.kill()
    return ["data", *files]


def make_classes(maker: Maker) -> list[str]:
    """A clean stop writes the journal of the first five readings. The kill loses that of the others."""
    files = maker.copy_programs("module.yaml", "app.py")
    node = maker.start()

    def send(numbers: range, total: int) -> None:
        readings = [json.dumps({"kwh": kwh, "time": "2026-06-01T12:00:00+02:00"}) for kwh in numbers]
        maker.publish("PORT", "meter/attic", readings)
        maker.await_state(node, "home/meter attic total", str(total))

    send(range(1, 6), total=15)
    stop(node)
    node.start()
    serving([node])
    node.ask("replay", "--save", "night.replay")
    send(range(6, 11), total=55)
    kill_after_commit(node)
    return ["data", "night.replay", *files]


def make_questions(maker: Maker) -> list[str]:
    files = maker.copy_programs("module.yaml", "app.py")
    node = maker.start()
    maker.publish("PORT", "order/ada", [3])
    with maker.await_request():
        maker.await_state(node, "shop/order ada _questions", "in stock")
        kill_after_commit(node)
    return ["data", *files]


def make_sites(maker: Maker) -> list[str]:
    """The hub sends its commands 15 s after the first value, when the shop is down."""
    files = maker.copy_programs(
        "hub/module.yaml", "hub/app.py", "hub/access", "shop/module.yaml", "shop/app.py"
    )
    made = maker.bed.run(maker.binaries / "fogfun", "passwd", "--file", "hub/users", "--random", "north")
    maker.bed.write("shop/north.password", made.stdout)
    hub = maker.start(folder="hub")
    shop = maker.start(folder="shop")
    until("the shop has subscribed", shop.is_subscribed)

    maker.publish("PORT", "sale/till", [1, 2])
    maker.await_state(hub, "hub/shop north seen", "12")
    kill_after_commit(shop)
    until("the commands wait", lambda: json.loads(hub.ask("sites", "--json"))["sites"][0]["queued"] == 5)
    kill_after_commit(hub)

    shop = maker.start(folder="shop")
    maker.publish("PORT", "sale/till", [3, 4, 5])
    with maker.await_request():
        kill_after_commit(shop)
    return ["hub/data", "hub/users", "shop/data", "shop/north.password", *files]


def make_objects(maker: Maker) -> list[str]:
    files = maker.copy_programs("module.yaml")
    node = maker.start("released_shelf")
    maker.publish("PORT", "shelf/a/fill", ["now"])
    maker.publish("PORT", "shelf/a/weigh", ["[1780000000, 1.5]", "[1780000060, 2.25]"])
    maker.await_state(node, "sample/shelf a days", '"sum":3.75')
    with maker.await_request():
        kill_after_commit(node)
    return ["data", *files]


def make_outputs(maker: Maker) -> list[str]:
    """The pump runs 8 s after its record, when the broker is down."""
    files = maker.copy_programs("app.py")
    maker.bed.write("module.yaml", APP_MODULE)
    broker = maker.start_broker()
    node = maker.start()
    until("the node has subscribed", node.is_subscribed)
    for pump, limit in [("north", 7), ("south", 6)]:
        maker.publish("BROKER", f"pump/{pump}/limit/set", [limit])
        maker.bed.run("mosquitto_sub", "-p", maker.ports["BROKER"], "-t", f"pump/{pump}/limit", "-C", 1)

    maker.publish("BROKER", "water/north", ["now"])
    until("the timer is set", lambda: "run()" in node.ask("timers"))
    kill(broker)
    node.ask("state", "delete", "farm/pump", "south", "--yes")
    maker.await_state(node, "farm/pump north runs", "7")
    kill_after_commit(node)
    return ["data", *files]


def make_books(maker: Maker) -> list[str]:
    """Afterwards the release continues on a copy. `expected` has the rows that it writes, with their keys."""
    files = maker.copy_programs("module.yaml", "app.py")
    node = maker.start(variables=["DOWN=1"])
    maker.publish("PORT", "sale/a", [json.dumps({"uuid": f"s{n}", "cents": n}) for n in range(1, 6)])
    maker.await_state(node, "shop/till a total", "15")
    until("the function fails", lambda: "the database is down" in node.ask("status"))
    node.ask("dlq", "add", "shop/write")
    until("one result is a dead letter", lambda: "shop/write" in node.ask("dlq", "list"))
    kill_after_commit(node)

    maker.bed.run("cp", "--archive", "data", "copy").check_returncode()
    rows = maker.bed.write("rows", "")
    copy = maker.start(data="copy")
    until("the waiting results are written", lambda: rows.read_text().count("\n") == 4)
    copy.ask("dlq", "retry", "--type", "fogfun/session", "--yes")
    until("the dead letter is written", lambda: rows.read_text().count("\n") == 5)
    rows.rename(rows.with_name("expected"))
    return ["data", "expected", *files]


def make_tills(maker: Maker) -> list[str]:
    """The gate's field is renamed for the second start, so that its class is held."""
    code = (HERE / "5141983/tills/app.py").read_text(encoding="utf-8")
    maker.bed.write("app.py", code)
    maker.bed.write("module.yaml", APP_MODULE + LISTENER_MODULE)
    with maker.write_into_base() as node:
        maker.publish("PORT", "gate/north", [5])
        maker.publish("PORT", "sale/a", [json.dumps({"uuid": f"s{n}", "cents": 1}) for n in range(200)])
        maker.publish("PORT", "weight/a", range(1_050))
        maker.await_state(node, "shop/till a total", "200")
        until("all weights are dead letters", lambda: count_dead_letters(node) == 1_050)

    maker.bed.write("app.py", code.replace("opened", "passes"))
    node = maker.start(variables=["DOWN=1"])
    maker.publish("PORT", "gate/north", [2])
    maker.publish("PORT", "weight/a", range(1_050, 1_100))
    maker.publish("PORT", "sale/a", [json.dumps({"uuid": "s199", "cents": 7})])
    maker.publish("PORT", "cart/ada", ["tea"])
    until("the lookup fails", lambda: "the database is down" in node.ask("status"))
    until("all weights are dead letters", lambda: count_dead_letters(node) >= 1_100)
    kill_after_commit(node)
    return ["data", "app.py", "module.yaml"]


def make_rentals(maker: Maker) -> list[str]:
    """The broker is frozen before the lock's results leave, so they stay in the outbox."""
    shutil.copy(HERE / "9552750/rentals/app.py", maker.bed.directory)
    maker.bed.write("module.yaml", APP_MODULE)
    broker = maker.start_broker()
    node = maker.start(variables=["DOWN=1"])
    until("the node has subscribed", node.is_subscribed)

    for step, payload in [("begin", "Ada"), ("end", "north"), ("begin", "Bob")]:
        maker.publish("BROKER", f"ride/7/{step}", [payload])
    maker.await_state(node, "park/ride 7 customer", "Bob")
    for minute in range(1, 8):
        maker.request("park/bike/7/move", {"minute": minute, "km": minute / 4}, key=f"m{minute}")

    broker.send_signal(signal.SIGSTOP)
    maker.request("park/lock/7/rent", {}, key="rent")
    kill_after_commit(node)
    kill(broker)
    return ["data", "app.py", "module.yaml"]


def make_cluster(maker: Maker) -> list[str]:
    """The meter counts on after the broker is down, and after the first leader was killed."""
    files = maker.copy_programs("app.py")
    maker.bed.write("module.yaml", APP_MODULE)
    broker = maker.start_broker()
    options = cluster_options(maker.bed, maker.binaries / "fogfun", 3)
    boards = []
    for number in range(3):
        (maker.bed.directory / f"board{number}").mkdir()
        boards.append(maker.launch(data=f"board{number}/data", options=options[number]))

    def await_standbys() -> None:
        until("two standbys", lambda: serving(boards).ask("cluster", "status").count("standby, up to") == 2)

    def count_to(last: int) -> None:
        await_standbys()
        leader = serving(boards)
        leader.ask("call", "home/meter", "attic", "count_to", last, "--yes")
        maker.await_state(leader, "home/meter attic total", str(last))
        time.sleep(1)

    until("the leader has subscribed", lambda: serving(boards).is_subscribed())
    count_to(10)
    kill(broker)
    count_to(30)

    first_leader = serving(boards)
    first_leader.kill()
    serving(boards)
    first_leader.start()
    count_to(50)
    await_standbys()
    for board in boards:
        board.freeze()
    for board in boards:
        board.kill()
    return [*(board.name for board in boards), *files]


class Maker:
    """Runs the release's programs for one sample. Each variable of a module has a free port."""

    def __init__(self, bed: Bed, binaries: Path, earlier_archive: Path) -> None:
        self.bed = bed
        self.binaries = binaries
        self.earlier_archive = earlier_archive
        self.ports = {name: bed.port() for name in ["PORT", "WEB", "HUB", "BROKER"]}

    def copy_programs(self, *names: str) -> tuple[str, ...]:
        self.bed.run("tar", "-xzf", self.earlier_archive, *names).check_returncode()
        return names

    def start_broker(self) -> subprocess.Popen[bytes]:
        port = self.ports["BROKER"]
        broker = self.bed.start("broker", "mosquitto", "-c", self.bed.write("conf", BROKER_SETTINGS % port))
        until("the broker listens", lambda: dial(port), transient=[OSError]).close()
        return broker

    def launch(
        self,
        binary: str = "fogfun",
        *,
        folder: str = ".",
        data: str = "data",
        options: Iterable[object] = (),
        variables: Iterable[str] = (),
    ) -> Node:
        values = {
            **self.ports,
            "BROKER": f"127.0.0.1:{self.ports['BROKER']}",
            "SUPPLIER": f"http://127.0.0.1:{self.ports['WEB']}/",
        }
        through = ["env", *variables, *(f"{name}={value}" for name, value in values.items())]
        name = f"{folder}/{data}"
        return Node(
            self.bed, self.binaries / binary, name, f"{folder}/module.yaml", *options, through=through
        )

    def start(self, binary: str = "fogfun", **arguments: str | list[str]) -> Node:
        return serving([self.launch(binary, **arguments)])

    @contextlib.contextmanager
    def write_into_base(self, binary: str = "fogfun") -> Iterator[Node]:
        """Runs a node with the smallest log, which it folds into the base before it stops."""
        board = self.bed.write("small.toml", "log_bytes_max = 4_194_304\nsegment_bytes = 1_048_576\n")
        node = self.start(binary, options=["--board", str(board)])
        yield node

        # The fridges fill the log by themselves. The other samples have a listener.
        while node.status()["node"]["control"]["folds"] == 0:
            with Connection(dial(self.ports["PORT"]), "padding") as connection:
                for payload in [b"x" * 15_000, b""] * 20:
                    assert connection.publish("padding", payload, retain=True)
        stop(node)

    def publish(self, port_name: str, topic: str, payloads: Iterable[object], *options: str) -> None:
        command = ["mosquitto_pub", "-p", str(self.ports[port_name]), "-q", "2", "-t", topic, "-l", *options]
        lines = "".join(f"{payload}\n" for payload in payloads)
        subprocess.run(command, input=lines, text=True, check=True)

    def request(self, path: str, fields: dict[str, float], key: str) -> None:
        headers = {"content-type": "application/json", "prefer": "wait=30", "idempotency-key": key}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.ports["WEB"])) as connection:
            connection.request("POST", f"/{path}", json.dumps(fields), headers)
            assert connection.getresponse().status in (200, 204)

    def await_state(self, node: Node, address: str, part: str) -> None:
        def has_part() -> bool:
            entries = json.loads(node.ask("state", "get", *address.split(), "--json") or "{}")
            return any(part in entry["value"]["text"] for entry in entries.get("entries", []))

        until(f"{address} has {part}", has_part, pause=0.3)

    def await_request(self) -> socket.socket:
        """Prints the key of the node's next request. Returns its connection, which gets no answer."""
        with socket.create_server(("127.0.0.1", self.ports["WEB"])) as server:
            connection, _ = server.accept()
        with connection.makefile() as lines:
            print(next(line for line in lines if line.lower().startswith("idempotency-key")).strip())
        return connection


def count_dead_letters(node: Node) -> int:
    return sum(worker["dead_letters"] for worker in node.status()["workers"])


def stop(node: Node) -> None:
    node.process.terminate()
    node.process.wait()


def kill_after_commit(node: Node) -> None:
    """A command can show a state before its epoch is committed."""
    time.sleep(1)
    node.kill()


def unless_spare(file: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """The bytes of a spare segment mean nothing."""
    return None if "/spare-" in file.name else file


SAMPLES = {
    "fridges": make_fridges,
    "listener": make_listener,
    "home": make_home,
    "classes": make_classes,
    "questions": make_questions,
    "sites": make_sites,
    "objects": make_objects,
    "outputs": make_outputs,
    "books": make_books,
    "tills": make_tills,
    "rentals": make_rentals,
    "cluster": make_cluster,
}


def main(binaries: str, earlier_folder: str, folder: str, *samples: str) -> None:
    for sample in samples or SAMPLES:
        print(sample)
        archive = f"{sample}.tar.gz"
        with Bed() as bed:
            maker = Maker(bed, Path(binaries).resolve(), Path(earlier_folder, archive).resolve())
            names = SAMPLES[sample](maker)
            with tarfile.open(Path(folder, archive), "w:gz") as tar:
                for name in names:
                    tar.add(bed.directory / name, str(Path(name)), filter=unless_spare)


if __name__ == "__main__":
    main(*sys.argv[1:])
