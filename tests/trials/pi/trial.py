"""Promise: the README's door survives power cuts on a whole Raspberry Pi, which has no clock.

`fogfun deploy` installs the arm64 package and the application, first behind a Mosquitto on the PC, and then
with the listener. With each of them:

- Every message counts once, and every timer fires once, although the power is cut under traffic.
- The last outage lasts three hours by the time server, which answers late. A timer of two hours fires only
  when the clock is set.
- The node detects its SD card, and `doctor` finds nothing wrong.

The trial judges no speed.
"""

import json
import random
import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from board import BOARD, LOGIN, PC, TIMEOUT_SECONDS, EmulatedPi
from house import OPENING_INTERVAL_SECONDS, PORT, HouseTraffic
from pages import block
from processes import Bed, claim, until
from time_server import TimeServer

CLONE = Path(__file__).resolve().parents[3]
DOORS_BETWEEN_CUTS = 20
OUTAGE_SECONDS = 3 * 3600
CARD = re.compile(r"the data is on the SD card or USB stick mmcblk\d of a Raspberry Pi 3 Model B")
# These checks of `doctor` may warn, because they judge speed.
CHECKS_OF_SPEED = {"storage", "processes", "listener-slow"}

# The door's ten seconds pass in any boot. Only a longer timer shows that the node counts an outage.
OVEN = """

from fogfun import on_schedule


class Oven(Function, app=app):
    alert = Output("alert/{id}", str, retain=True)

    @on("oven/{id}")
    def started(self, dish: str):
        self.after(2 * 3600).done()
        self.alert("started")

    def done(self):
        self.alert("done")

    @on_schedule(at="07:30", id="breakfast")
    def preheat(self):
        self.alert("preheating")
"""
WITH_LISTENER = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/listener
spec: {address: 0.0.0.0, anonymous: true}
"""


class PiTrial:
    def __init__(self, bed: Bed, board: EmulatedPi, program: str, release: str, cuts: int) -> None:
        self.bed = bed
        self.board = board
        self.program = program
        self.release = release
        self.cuts = cuts
        self.time_server = TimeServer(PC)

        self.folder = bed.directory / "home"
        self.folder.mkdir()
        door = block("../../README.md", "A function in Python", "python", 1)
        (self.folder / "app.py").write_text(door + OVEN)

    def behind_mosquitto(self) -> None:
        settings = (CLONE / "cross/mosquitto/fogfun.conf").read_text()
        self.bed.write("broker.conf", f"{settings}user root\nlistener {PORT} {PC}\nallow_anonymous true\n")
        self.bed.start("broker", "mosquitto", "-c", "broker.conf")

        (self.folder / "deploy.env").write_text(f"BROKER={PC}\n")
        self.deploy()
        claim("`deploy` installs the package and the README's door, behind Mosquitto")
        self.survive_cuts(HouseTraffic("mosquitto", PC))

    def with_listener(self) -> None:
        (self.folder / "module.yaml").write_text(WITH_LISTENER)
        self.deploy()
        claim("`deploy` changes the application to the listener")
        self.survive_cuts(HouseTraffic("listener", BOARD))

    def deploy(self) -> None:
        command = [self.program, "deploy", LOGIN, "--release", self.release]
        subprocess.run(
            command, cwd=self.folder, stdin=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS, check=True
        )
        self.await_node()

    def survive_cuts(self, house: HouseTraffic) -> None:
        for _ in range(self.cuts - 1):
            self.cut_under_traffic(house)
            self.board.boot()
            self.await_node()
        self.survive_long_outage(house)

        house.stop_opening()
        wait("each door has raised its alert", lambda: not house.awaited_doors())
        self.check_doctor()
        self.check_counts(house)

    def survive_long_outage(self, house: HouseTraffic) -> None:
        oven = f"{house.name}-oven"
        house.publish(f"oven/{oven}", "bread")
        wait("the oven's timer is committed", lambda: house.alerts(oven))

        self.cut_under_traffic(house)
        self.time_server.is_answering = False
        self.time_server.skipped_seconds += OUTAGE_SECONDS
        self.board.boot()

        await_new_doors(house)
        findings = self.ask("doctor")["findings"]
        assert {"clock", "clock-not-set"} <= complaints(findings), findings
        assert house.alerts(oven) == ["started"], house.alerts(oven)
        claim("without a time server the doors work, a timer of two hours waits, and `doctor` warns")

        self.time_server.is_answering = True
        wait("the overdue timer fires", lambda: "done" in house.alerts(oven))
        self.await_node()
        claim("that timer fires when the time server shows that the board was off for three hours")

    def cut_under_traffic(self, house: HouseTraffic) -> None:
        await_new_doors(house)
        time.sleep(random.uniform(0, OPENING_INTERVAL_SECONDS))
        self.board.cut_power()
        house.reconnect()
        print(f"power cut at door {house.opened}; {len(house.awaited_doors())} await their alert", flush=True)

    def await_node(self) -> None:
        until(
            "the node is subscribed and has the time", self.is_node_ready, seconds=TIMEOUT_SECONDS, pause=10
        )

    def is_node_ready(self) -> bool:
        """A broker queues nothing before the first subscription. Only a set clock can measure an outage."""
        workers = self.ask("status").get("workers", [])
        sessions = {session["name"]: session for worker in workers for session in worker["sessions"]}
        if not sessions:
            return False

        ingress = sessions["home/mqtt"]
        is_subscribed = ingress["connection"] == "connected" and not ingress.get("subscribing")
        schedules = sessions["home/schedules"].get("schedules", [])
        return is_subscribed and any(it["next_ms"] and not it["waits_for_clock"] for it in schedules)

    def check_doctor(self) -> None:
        report = self.ask("doctor")
        for finding in report["findings"]:
            print("{verdict:4}  {check}: {text}".format_map(finding))

        texts = {finding["check"]: finding["text"] for finding in report["findings"]}
        assert CARD.search(texts["board"]), "`doctor` has not detected the card"
        assert CARD.search(self.log()), "the service has not detected the card"
        assert report["worst"] != "fail" and complaints(report["findings"]) <= CHECKS_OF_SPEED, report
        claim("the service and `doctor` detect the SD card, and `doctor` warns at most of speed")

    def check_counts(self, house: HouseTraffic) -> None:
        states = self.ask(f"state list home/door --prefix {house.name} --max {house.opened + 2}")["entries"]
        counts = {state["id"]: state["value"]["json"] for state in states}
        assert counts == dict.fromkeys(house.doors(), 1) | {f"{house.name}-front": house.opened}, counts

        for door in house.doors():
            assert house.alerts(door) == ["still open (opening 1)"], f"{door}: {house.alerts(door)}"
        assert house.alerts(f"{house.name}-oven") == ["started", "done"], (
            "the oven's timer has not fired once"
        )
        claim(f"{2 * house.opened} openings count once, and {house.opened + 1} timers fire once")

    def ask(self, command: str) -> dict[str, Any]:
        answer = self.board.run(f"sudo fogfun {command} --json --data /var/lib/fogfun")
        print(answer.stderr, end="", file=sys.stderr)
        return json.loads(answer.stdout or "{}")

    def log(self) -> str:
        return self.board.run("sudo journalctl --unit fogfun --output cat").stdout


def await_new_doors(house: HouseTraffic) -> None:
    door = f"{house.name}-{house.opened + DOORS_BETWEEN_CUTS}"
    wait(f"the door {door} raises its alert", lambda: house.alerts(door))


def wait(what: str, condition: Callable[[], object]) -> None:
    until(what, condition, seconds=TIMEOUT_SECONDS)


def complaints(findings: list[dict[str, str]]) -> set[str]:
    return {finding["check"] for finding in findings if finding["verdict"] != "ok"}


def main(program: str, release: str, image: str, cuts: str) -> None:
    with Bed() as bed:
        board = EmulatedPi(bed, Path(image))
        trial = PiTrial(bed, board, program, release, int(cuts))
        board.boot()
        try:
            trial.behind_mosquitto()
            trial.with_listener()
        except Exception:
            bed.write("service.log", trial.log())
            raise


if __name__ == "__main__":
    main(*sys.argv[1:])
