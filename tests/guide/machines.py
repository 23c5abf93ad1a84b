"""Runs the applications of docs/guide/machines.md against the machines that heaters.py simulates.

    python3 tests/guide/machines.py FOGFUN

This Python needs StateFun's SDK and both libraries.
"""

import json
import os
import re
import signal
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))

from pages import Command, block, commands  # noqa: E402
from processes import Bed, Node, claim, kill, until  # noqa: E402

PAGE = "machines.md"
OUTAGE_SECONDS = 60
MACHINE_PORTS = (5020, 5021, 5022, 4840)
WITH_PYTHON = [
    "env",
    f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}",
    f"PYTHONPATH={ROOT}/src/python",
]


class Plant:
    """The page's application and its machines, on free ports."""

    def __init__(self, bed: Bed, fogfun: Path) -> None:
        self.bed = bed
        self.fogfun = fogfun
        self.ports = {port: bed.port() for port in (8090, *MACHINE_PORTS)}
        self.start_machines()
        self.node = self.start_node("node", "app.py", block(PAGE, "Read two machines", "python", 1))

    def start_node(self, name: str, file: str, code: str) -> Node:
        return Node(
            self.bed, self.fogfun, name, self.bed.write(file, self.with_ports(code)), through=WITH_PYTHON
        )

    def start_machines(self) -> None:
        script = ROOT / "tests/guide/heaters.py"
        self.machines = self.bed.start(
            "machines", sys.executable, script, *map(self.ports.get, MACHINE_PORTS)
        )

    def events(self, words: str) -> list[str]:
        """Returns the lines with these words that the machines have printed."""
        lines = (self.bed.directory / "machines.log").read_text().splitlines()
        return [line for line in lines if words in line]

    def await_events(self, words: str, count: int) -> None:
        total = len(self.events(words)) + count
        until(f"{words} {count} more times", lambda: len(self.events(words)) >= total)

    def replay(self, node: Node, file: str) -> None:
        replay = self.bed.run(*WITH_PYTHON, self.fogfun, "replay", "--module", file, "--data", node.name)
        assert re.search(r"[1-9]\d* \w+ replayed", replay.stdout), replay
        assert replay.returncode == 1 and "These states end differently" in replay.stdout, replay

    def switch_local_mode(self) -> None:
        switches = self.events("mode is switched")
        self.machines.send_signal(signal.SIGUSR2)
        until("the boiler has switched its mode", lambda: self.events("mode is switched") != switches)

    def heat(self, machine: str, celsius: int, origin: str = "localhost:8090") -> None:
        line = f"curl -H 'prefer: wait=60' -d to={celsius} {origin}/plant/{machine}/heat"
        assert json.loads(self.run(line)) == {"wanted": celsius}

    def follow(self, heading: str) -> None:
        for command in commands(PAGE, heading, 1):
            until(f"`{command.line}` prints {command.shown}", partial(self.prints, command), pause=1)

    def prints(self, command: Command) -> bool:
        return self.run(command.line).splitlines() == command.shown

    def await_readings(self, boiler: int, oven: int) -> None:
        expected = [{"celsius": celsius, "accepted": celsius, "fault": None} for celsius in (boiler, oven)]
        until(f"the heaters show {expected}", lambda: self.shown() == expected, pause=1)

    def await_faults(self) -> None:
        def have_faults() -> bool:
            return all(heater.get("fault") and heater["celsius"] is None for heater in self.shown())

        until("both heaters show a fault", have_faults, pause=1)

    def shown(self) -> list[Any]:
        return [json.loads(self.run(it.line) or "{}") for it in commands(PAGE, "Read two machines", 1)]

    def run(self, line: str) -> str:
        return self.bed.run("env", "no_proxy=*", "sh", "-c", self.with_ports(line)).stdout

    def with_ports(self, text: str) -> str:
        return re.sub(r"\b\d{4}\b", lambda number: str(self.ports.get(int(number[0]), number[0])), text)


def set_points(plant: Plant) -> None:
    plant.follow("Read two machines")
    plant.follow("Write a set point")
    plant.await_readings(boiler=60, oven=180)
    claim("both machines are read, and get their set points, the oven without a time stamp")

    plant.heat("boiler/main", 90)
    plant.heat("oven/main", 250)
    plant.await_readings(boiler=85, oven=200)
    writes = plant.events("is written")
    plant.await_events("boiler is polled", 4)
    assert plant.events("is written") == writes
    assert writes.count("boiler is written 90.0") == 1
    claim("a set point that the machine limits is not written again")

    plant.heat("oven/main", 180)
    plant.await_readings(boiler=85, oven=180)
    claim("a new set point after a limited one is written")


def ignored_write(plant: Plant) -> None:
    def writes() -> int:
        return len(plant.events("boiler is written 50.0"))

    plant.switch_local_mode()
    plant.heat("boiler/main", 50)
    until("the boiler gets the write", writes)
    plant.await_events("boiler is polled", 2)
    plant.switch_local_mode()
    plant.await_readings(boiler=85, oven=180)
    assert writes() == 1

    plant.heat("boiler/main", 50)
    plant.await_readings(boiler=50, oven=180)
    plant.await_events("boiler is polled", 2)
    assert writes() == 2
    claim("a new request writes a set point once more that the machine has ignored")


def dry_runs(plant: Plant) -> None:
    writes = plant.events("is written")
    stop(plant.node.process)
    polls = plant.events("boiler is polled")
    plant.replay(plant.node, "app.py")
    assert plant.events("boiler is polled") != polls
    assert plant.events("is written") == writes
    claim("a replay polls the machines, and writes nothing")

    command = [*WITH_PYTHON, plant.fogfun, "dev", "app.py", "--dry-run", "--page", "off"]
    dev = plant.bed.start("dev", *command, stdin=subprocess.PIPE)
    log = plant.bed.directory / "dev.log"
    origin = until("the dry run listens", lambda: re.search(r"listens at (http\S+)", log.read_text()))[1]
    until("the dry run serves", lambda: "is serving" in log.read_text())
    plant.heat("boiler/main", 40, origin)
    plant.heat("oven/main", 40, origin)
    plant.await_events("boiler is polled", 3)
    stop(dev)
    assert plant.events("is written") == writes
    claim("a dry run polls the machines, and writes nothing")

    plant.node.start()
    plant.await_readings(boiler=50, oven=180)


def outages(plant: Plant) -> None:
    plant.machines.send_signal(signal.SIGSTOP)
    plant.await_faults()
    claim("a machine that hangs shows a fault, and no reading")

    kill(plant.machines)
    assert "accepted" in plant.run("curl -d to=70 localhost:8090/plant/boiler/main/heat")
    plant.node.crash()
    time.sleep(OUTAGE_SECONDS)
    plant.await_faults()
    plant.start_machines()
    plant.await_readings(boiler=70, oven=180)
    claim("after a minute's outage and a kill of the node, both machines get their newest set points")

    plant.machines.send_signal(signal.SIGUSR1)
    broken = {"celsius": None, "accepted": 180, "fault": "the sensor has no reading"}
    until("the oven shows its broken sensor", lambda: broken in plant.shown(), pause=1)
    claim("a temperature of NaN is a fault")

    assert "session timeout" not in plant.node.log()
    claim("the server accepts the session's timeout")

    assert [worker["dead_letters"] for worker in plant.node.status()["workers"]] == [0]
    assert "Traceback" not in plant.node.log()
    claim("the outages leave no dead letter and no traceback")


def further_machine(plant: Plant) -> None:
    lines = block(PAGE, "Add a machine", "diff", 1).splitlines(keepends=True)
    old = "".join(line[1:] for line in lines if not line.startswith("+"))
    new = "".join(line[1:] for line in lines if not line.startswith("-"))
    stop(plant.node.process)
    plant.node = plant.start_node(
        "node", "app.py", block(PAGE, "Read two machines", "python", 1).replace(old, new)
    )

    plant.follow("Add a machine")
    claim("one class polls a second boiler, and reads its temperature below zero")

    plant.heat("boiler/annex", 30)
    until(
        "the annex gets its set point", lambda: plant.events("annex is written") == ["annex is written 30.0"]
    )
    assert not plant.events("boiler is written 30.0")
    claim("each boiler has its own set point")


def gateway(plant: Plant) -> None:
    node = plant.start_node("cellar", "cellar.py", block(PAGE, "Devices behind a gateway", "python", 1))
    plant.await_events("gateway accepts", 3)
    expected = ["id,watts", "1,100", "3,300"]
    until(
        "the meters are read",
        lambda: set(expected) <= set(node.ask("state", "export", "cellar/meter").split()),
    )
    assert not plant.events("gateway refuses")
    claim("the meters behind a gateway share its connection, and a silent one holds up no other")

    stop(node.process)
    connections = plant.events("gateway")
    plant.replay(node, "cellar.py")
    assert plant.events("gateway") == connections
    claim("a replay leaves the gateway's connection to the service")


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    process.wait()


if __name__ == "__main__":
    with Bed() as bed:
        plant = Plant(bed, Path(sys.argv[1]).resolve())
        for trial in (set_points, ignored_write, dry_runs, outages, further_machine, gateway):
            trial(plant)
