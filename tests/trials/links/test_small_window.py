"""Fields fall behind at a stock Mosquitto, and each advice of `status` cures that.

Thirty meters report each second, each reading changes twelve fields, and a sync takes 50 ms.
"""

import shutil
import subprocess
import time
from collections import defaultdict
from pathlib import Path

import pytest
from connection import Connection, dial
from processes import Bed, Node, claim, until

METERS = 30
FIELDS = 12
SLOW_CARD = ["strace", "-Df", "--seccomp-bpf", "--trace=fdatasync", "--inject=fdatasync:delay_exit=50000"]


class House:
    def __init__(self, bed: Bed, program: str) -> None:
        self.bed = bed
        self.port = bed.port()
        self.readings = 0
        self.start_broker("")

        # Its session outlasts a restart of the broker.
        subscriber = ["mosquitto_sub", "-p", self.port, "-t", "home/#", "-v", "-q", 2, "-c", "-i", "heard"]
        bed.run(*subscriber, "-E").check_returncode()
        bed.start("heard", *subscriber, stderr=subprocess.DEVNULL)

        shutil.copy(Path(__file__).with_name("shared_app.py"), bed.directory / "app.py")
        options = [self.write_module(""), "--board", "rpi3bplus"]
        self.node = Node(bed, program, "node", *options, through=[*SLOW_CARD, "-o/dev/null"])
        until("the node has subscribed", self.node.is_subscribed, pause=1)

    def start_broker(self, settings: str) -> None:
        # The long queue is for the trial's subscriber, which must miss nothing.
        common = "allow_anonymous true\nuser root\npersistence true\nmax_queued_messages 100000\n"
        file = self.bed.write("broker.conf", f"listener {self.port} 127.0.0.1\n{common}{settings}")
        self.broker = self.bed.start("broker", "mosquitto", "-c", file)
        stream = until("the broker listens", lambda: dial(self.port), transient=(OSError,))
        self.meters = Connection(stream, "meters")

    def write_module(self, keys: str) -> Path:
        broker = f"kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://127.0.0.1:{self.port}'{keys}}}\n"
        return self.bed.write(
            "module.yaml", "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n" + broker
        )

    def report(self, seconds: int = 5) -> str:
        """Lets the meters report for a while, and returns the status."""
        begin = time.monotonic()
        for turn in range(seconds * METERS):
            time.sleep(max(0, begin + turn / METERS - time.monotonic()))
            self.meters.publish(f"meter/{turn % METERS}", str(self.readings // METERS + 1).encode())
            self.readings += 1
        return self.node.ask("status")

    def heard(self) -> list[str]:
        return (self.bed.directory / "heard.log").read_text().splitlines()

    def seconds_behind(self) -> float:
        return (self.readings - len(set(self.heard())) / FIELDS) / METERS


@pytest.mark.shared_sessions
@pytest.mark.needs("mosquitto", "mosquitto-clients", "strace")
@pytest.mark.parametrize("advice", ["max_inflight_messages", "oneSession"])
def test_the_advice_of_status_lets_fields_catch_up(bed: Bed, fogfun: str, advice: str) -> None:
    house = House(bed, fogfun)
    until("status gives the advice", lambda: advice in house.report(), seconds=400)
    claim(f"the fields are {house.seconds_behind():.0f} s behind, and status says:\n{house.report()}")

    if advice == "max_inflight_messages":
        house.broker.terminate()
        house.broker.wait()
        house.start_broker("max_inflight_messages 1000\n")
    else:
        house.write_module(", oneSession: false")
        house.node.crash()

    until(
        "they catch up", lambda: "All is well" in house.report() and house.seconds_behind() < 3, seconds=400
    )
    until("all values have arrived", lambda: house.seconds_behind() == 0)

    values = defaultdict(list)
    for topic, value in map(str.split, house.heard()):
        values[topic].append(int(value))
    assert all(of_topic == sorted(of_topic) for of_topic in values.values())
    claim(f"with `{advice}` they catch up while the meters report, and each topic keeps its order")
