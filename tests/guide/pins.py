"""Runs the applications of docs/guide/pins.md with gpiozero's mock pins and a pseudo-terminal.

    python3 tests/guide/pins.py FOGFUN

This Python needs StateFun's SDK, gpiozero and pySerial.
"""

import os
import re
import signal
import sys
import threading
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))

from pages import block  # noqa: E402
from processes import Bed, Node, claim, until  # noqa: E402

PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
WITH_PYTHON = ["env", "no_proxy=*", f"PATH={PATH}", f"PYTHONPATH={ROOT}/src/python"]

# Mock pins exist only inside the program. This code logs the relay's pin, and lets SIGUSR1 press the button.
WIRES = """
import os, signal
from gpiozero import Device
from gpiozero.pins.mock import MockFactory, MockPin

class LoggedPin(MockPin):
    def _change_state(self, value):
        has_changed = super()._change_state(value)
        if has_changed and self.info.name == "GPIO17":
            self.log("on" if value else "off")
        return has_changed

    def close(self):
        super().close()
        if self.info.name == "GPIO17":
            self.log("released")

    def log(self, event):
        with open("pins.log", "a") as log:
            print(os.getpid(), event, file=log)

@cache
def button(of_page=button):
    of_page().pin.log("watching")
    return of_page()

def press(*_):
    button().pin.drive_low()
    button().pin.drive_high()

Device.pin_factory = MockFactory(pin_class=LoggedPin)
signal.signal(signal.SIGUSR1, press)
"""


def relay_and_button(bed: Bed, fogfun: Path) -> None:
    log = bed.write("pins.log", "")
    node = start(bed, fogfun, code_of("A relay and a button").replace("8090", str(bed.port())) + WIRES)

    def await_event(event: str) -> int:
        """Returns the process that has logged it."""
        found = until(f"a pin is {event}", lambda: re.search(rf"(\d+) {event}\n", log.read_text()))
        return int(found[1])

    first = await_event("watching")
    os.kill(first, signal.SIGUSR1)
    assert await_event("on") == first
    await_field(node, "garden/pump", "well", "true")
    claim("the button switches the relay")

    log.write_text("")
    os.kill(first, signal.SIGKILL)
    second = await_event("watching")
    assert await_event("on") == second != first
    os.kill(second, signal.SIGUSR1)
    await_event("off")
    claim("relay and button work again after a kill of Python")

    assert "released" not in log.read_text()
    node.process.terminate()
    assert await_event("released") == second
    claim("a clean stop releases the relay's pin")

    node.process.wait()
    log.write_text("")
    assert "replayed" in replay(bed, node)
    assert log.read_text() == ""
    claim("a replay opens no pin")


def slow_handler(bed: Bed, fogfun: Path) -> None:
    log = bed.write("pins.log", "")
    code = code_of("A relay and a button").replace("8090", str(bed.port())) + WIRES
    node = start(bed, fogfun, code + "import atexit, time; atexit.register(time.sleep, 3600)")
    until("the pins are open", lambda: "watching" in log.read_text())

    node.process.terminate()
    until("the node warns", lambda: "`atexit` handlers, may not have finished" in node.log())
    claim("the log says that a slow handler was killed")


def serial_meter(bed: Bed, fogfun: Path) -> None:
    meter, port = os.openpty()
    questions = []

    def answer() -> None:
        with open(meter, "r+b", buffering=0) as wire:
            while wire.readline() == b"TOTAL?\n":
                questions.append(b"TOTAL?")
                wire.write(b"1234.5\r\n")

    threading.Thread(target=answer, daemon=True).start()
    node = start(bed, fogfun, code_of("A serial meter").replace("/dev/ttyUSB0", os.ttyname(port)))
    await_field(node, "cellar/meter", "main", "1234.5")
    claim("the meter is read through its serial port")

    until("the meter has been asked several times", lambda: len(questions) > 5)
    node.process.terminate()
    node.process.wait()
    asked_before = len(questions)
    assert re.search(r"replayed.*kwh: 1234.5 → nothing", replay(bed, node), re.DOTALL)
    # The meter's thread may count the node's last question late, if the stop has cut it off.
    assert len(questions) <= asked_before + 1
    claim("a replay sends the meter nothing, and reports its reading as a difference")


def code_of(heading: str) -> str:
    return re.sub(r"every=\d+", "every=0.2", block("pins.md", heading, "python", 1))


def start(bed: Bed, fogfun: Path, code: str) -> Node:
    """Neither application has a topic, so the node connects to no broker."""
    return Node(bed, fogfun, "node", bed.write("app.py", code), through=WITH_PYTHON)


def replay(bed: Bed, node: Node) -> str:
    return bed.run(*WITH_PYTHON, node.program, "replay", "--data", node.name).stdout


def await_field(node: Node, function: str, id: str, value: str) -> None:
    until(f"{function} stores {value}", lambda: value in node.ask("state", "get", function, id).split())


if __name__ == "__main__":
    for trial in (relay_and_button, slow_handler, serial_meter):
        with Bed() as bed:
            trial(bed, Path(sys.argv[1]).resolve())
