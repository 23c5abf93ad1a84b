"""Counts the instructions that Python needs for a record, and compares the replies of two versions.

A node first runs each application, and the program records the frames that it gets. Each version of the
package then answers those frames under callgrind, without a node. The calls of a frame have one message each.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any

from compare import APP, HERE, LISTENER, ROOT, start_node
from house import CLASS, HEAD, Readings
from load import IDS, Load
from processes import Bed, use_this_python

METER = """from fogfun import App, Function, Output, Window, on, on_window

app = App("home", zone="UTC")


class Meter(Function, app=app):
    kwh: float = 0
    out = Output("out/{id}", int, qos=1)

    @on("in/{id}")
    def reading(self, *, celsius: float):
        self.kwh = celsius
        self.hours.add(celsius)
        self.out(1)

    @on_window(86_400)
    def hours(self, window: Window):
        pass
"""
QUESTION = """from fogfun import App, Failed, Function, Output, on

app = App("shop", zone="UTC")


class Stock(Function, app=app):
    def price(self, celsius: float) -> float:
        return 2 * celsius


class Order(Function, app=app):
    out = Output("out/{id}", float, qos=1)

    @on("in/{id}")
    def reading(self, *, celsius: float):
        self.ask(Stock.of(self.id).price, celsius, timeout=60).then(self.priced)

    def priced(self, price: float | Failed):
        self.out(price)
"""
APPLICATIONS = {
    "the counter": (HERE / "app.py").read_text(),
    "the house": HEAD + CLASS % {"kind": 0},
    "a meter with a window": METER,
    "a question with its continuation": QUESTION,
}
RECORDER = """
from fogfun._serving.frames import Link

def recording(self, read=Link._read):
    received = read(self)
    with open("frames", "ab") as frames:
        frames.write(received)
    return received

Link._read = recording
"""
AT_ONCE = 24
RECORDS = 20 * AT_ONCE


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument(
        "--other", metavar="PYTHONPATH", help="the folder with another version of the package"
    )
    arguments = parser.parse_args()
    use_this_python()
    versions = [str(ROOT / "src/python"), *filter(None, [arguments.other])]

    for name, source in APPLICATIONS.items():
        with Bed() as bed:
            record(bed, arguments.fogfun, source, versions[0])
            results = [replay_under_callgrind(bed, version) for version in versions]
        counts = " against ".join(f"{instructions / 1000:,.0f}" for instructions, _ in results)
        print(f"{name}: {counts} thousand instructions", flush=True)
        assert len({replies for _, replies in results}) == 1, "the versions reply with different bytes"


def record(bed: Bed, fogfun: str, source: str, python_path: str) -> None:
    """Leaves the frames of `RECORDS` readings for ids that have state."""
    port = bed.port()
    bed.write("app.py", source + RECORDER)
    start_node(bed, fogfun, LISTENER % port + APP, PYTHONPATH=python_path)
    if "Kind0" in source:
        load: Load = Readings(port, 1)
    else:
        load = Load(port)
        load.publish(IDS)
        load.drain()

    (bed.directory / "frames").unlink()
    for _ in range(RECORDS // AT_ONCE):
        load.publish(AT_ONCE)
        load.drain()
    (bed.directory / "frames").rename(bed.directory / "recorded")
    bed.write("plain.py", source)


def replay_under_callgrind(bed: Bed, python_path: str) -> tuple[float, str]:
    """Returns the instructions for a record, and the hash of the replies."""
    callgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=profile"]
    environment = os.environ | {"PYTHONPATH": python_path, "PYTHONHASHSEED": "0"}
    command = [*callgrind, sys.executable, __file__, "--replay"]
    replay = subprocess.run(
        command, cwd=bed.directory, env=environment, capture_output=True, text=True, check=False
    )
    assert replay.returncode == 0, replay.stderr
    total = re.findall(r"^totals: (\d+)", (bed.directory / "profile").read_text(), re.MULTILINE)[0]
    return int(total) / RECORDS, replay.stdout


class Connection:
    """Stands for the node's socket."""

    def __init__(self, frames: list[bytes]) -> None:
        self.frames = frames[::-1]
        self.sent: list[bytes] = []
        self.sendall = self.sent.append

    def setblocking(self, _: bool) -> None:
        pass

    def recv(self, _: int) -> bytes:
        return self.frames.pop()


def replay() -> None:
    from fogfun._serving.batch import Handler, wait_on_thread
    from fogfun._serving.frames import Link

    handler = Handler(runpy.run_path("plain.py")["app"])
    frames = split_frames(Path("recorded").read_bytes())

    def answer_all() -> list[bytes]:
        connection: Any = Connection(frames)
        link = Link(connection, handler)

        async def answer_frames() -> None:
            while connection.frames:
                for number, call in link.receive().items():
                    await link.answer(number, call, wait_on_thread)
                link.flush()

        for _ in answer_frames().__await__():
            raise AssertionError("a call was suspended")
        return list(connection.sent)

    answer_all()
    os.system(f"callgrind_control --instr=on {os.getpid()} >/dev/null 2>&1 </dev/null")
    replies = answer_all()
    os.system(f"callgrind_control --instr=off {os.getpid()} >/dev/null 2>&1 </dev/null")
    print(hashlib.sha256(b"".join(replies)).hexdigest())


def split_frames(recorded: bytes) -> list[bytes]:
    frames = []
    while recorded:
        # A pickle's frame has three bytes, and then its length in eight.
        length = 11 + int.from_bytes(recorded[3:11], "little")
        frames.append(recorded[:length])
        recorded = recorded[length:]
    return frames


if __name__ == "__main__":
    replay() if sys.argv[1:] == ["--replay"] else main()
