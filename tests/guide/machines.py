"""Runs the application of docs/guide/machines.md against the servers of pymodbus and asyncua.

    python3 tests/guide/machines.py FOGFUN

This Python needs StateFun's SDK and both libraries.
"""

import json
import os
import signal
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


class Plant:
    """The page's application and its machines, on free ports."""

    def __init__(self, bed: Bed, fogfun: Path) -> None:
        self.bed = bed
        self.ports = {port: bed.port() for port in (8090, 5020, 4840)}
        self.start_machines()

        app = bed.write("app.py", self.with_ports(block(PAGE, "Read two machines", "python", 1)))
        path = f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
        self.node = Node(bed, fogfun, "node", app, through=["env", path, f"PYTHONPATH={ROOT}/src/python"])

    def start_machines(self) -> None:
        script = ROOT / "tests/guide/heaters.py"
        self.machines = self.bed.start("machines", sys.executable, script, self.ports[5020], self.ports[4840])

    def follow(self, heading: str) -> None:
        for command in commands(PAGE, heading, 1):
            until(f"`{command.line}` prints {command.shown}", partial(self.prints, command), pause=1)

    def prints(self, command: Command) -> bool:
        return self.run(command.line).splitlines() == command.shown

    def await_readings(self, boiler: int, oven: int) -> None:
        expected = [{"celsius": celsius, "fault": None} for celsius in (boiler, oven)]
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
        for port, free in self.ports.items():
            text = text.replace(f":{port}", f":{free}").replace(f"={port}", f"={free}")
        return text


def trial(plant: Plant) -> None:
    plant.follow("Read two machines")
    plant.follow("Write a set point")
    plant.await_readings(boiler=60, oven=180)
    claim("both machines are read, and get their set points")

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
    broken = {"celsius": None, "fault": "the sensor has no reading"}
    until("the oven shows its broken sensor", lambda: broken in plant.shown(), pause=1)
    claim("a temperature of NaN is a fault")

    assert "session timeout" not in plant.node.log()
    claim("the server accepts the session's timeout")

    assert [worker["dead_letters"] for worker in plant.node.status()["workers"]] == [0]
    assert "Traceback" not in plant.node.log()
    claim("the outages leave no dead letter and no traceback")


if __name__ == "__main__":
    with Bed() as bed:
        trial(Plant(bed, Path(sys.argv[1]).resolve()))
