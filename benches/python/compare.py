"""Compares a counter in Python and in Rust on the listener with two paho scripts behind Mosquitto.

The Python that runs it needs paho-mqtt and StateFun's SDK. TMPDIR must be on the disk that is to be measured.
"""

from __future__ import annotations

import argparse
import getpass
import os
import shutil
import socket
import statistics
import sys
import time
from pathlib import Path
from typing import NamedTuple

from load import Load

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, figure_of, until, use_this_python  # noqa: E402

PEERS = {
    "script": "a paho script behind Mosquitto, which stores nothing",
    "sqlite": "the same with SQLite, synced",
    "class": "the listener and a class in Python",
    "other": "the same with the other version",
    "python": "the listener and a function with the SDK",
    "rust": "the listener and Rust",
}
# The figure of the first peer is divided by that of the second.
RATIOS = [
    ("A class's rate, against the script", "rate", "class", "script"),
    ("A class's rate, against the other version", "rate", "class", "other"),
    ("CPU time of the node, against the other version", "server_us", "class", "other"),
    ("CPU time of Python, against the other version", "python_us", "class", "other"),
    ("A class's median delay, against the other version", "delay_ms", "class", "other"),
    ("A class's median delay, against the script with SQLite", "delay_ms", "class", "sqlite"),
    ("CPU time of the node, against that with Rust", "server_us", "class", "rust"),
    ("A function's rate, against the script", "rate", "python", "script"),
]
DELAY_RATE = 200
LISTENER = """kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: %d}
"""
APP = """---
kind: fogfun.python.v1/app
spec: {file: app.py}
"""
MODULE = (
    LISTENER
    + """---
kind: fogfun.mqtt.v1/ingress
spec:
  id: counting/in
  address: listener
  topics: [{topic: "in/{id}", qos: 1, format: json, targets: [counting/json]}]
---
kind: fogfun.mqtt.v1/egress
spec: {id: counting/out, address: listener, topic: "out/{caller.id}", qos: 1, format: json}
"""
)
ENDPOINT = f"""---
kind: io.statefun.endpoints.v2/http
spec: {{functions: counting/*, program: ["{sys.executable}", "{HERE}/function.py"]}}
"""


class Figures(NamedTuple):
    """The server is the node or Mosquitto."""

    rate: float
    server_us: float
    python_us: float
    delay_ms: float
    server_mb: float
    python_mb: float


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("counting", type=os.path.abspath, nargs="?", help="the example `counting`")
    add_other_version(parser)
    parser.add_argument("--board", default="generic", help="the profile of the nodes")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=4, help="of each measurement")
    parser.add_argument("--peers", nargs="+", choices=PEERS, default=list(PEERS))
    arguments = parser.parse_args()
    use_this_python()
    has_binary = {"rust": arguments.counting, "other": arguments.other}
    peers = [peer for peer in arguments.peers if has_binary.get(peer, True)]
    rounds = []
    for _ in range(arguments.rounds):
        rounds.append({peer: measure(peer, arguments) for peer in peers})
        # No peer always runs in the wake of the same other one.
        peers.reverse()
    report(rounds)


def add_other_version(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--other",
        type=os.path.abspath,
        nargs=2,
        metavar=("FOGFUN", "PYTHONPATH"),
        help="another version: its binary, and the folder that has its Python module",
    )


def measure(peer: str, arguments: argparse.Namespace) -> Figures:
    with Bed() as bed:
        port = bed.port()
        if peer in ("script", "sqlite"):
            sides = start_script(bed, port, ["counts.db"] if peer == "sqlite" else [])
        elif peer == "class":
            sides = start_class(bed, port, arguments.fogfun, os.environ["PYTHONPATH"], arguments.board)
        elif peer == "other":
            sides = start_class(bed, port, arguments.other[0], arguments.other[1], arguments.board)
        elif peer == "python":
            sides = start_node(bed, arguments.fogfun, MODULE % port + ENDPOINT, arguments.board)
        else:
            sides = start_node(bed, arguments.counting, MODULE % port, arguments.board)
        load = Load(port)
        load.flood(0.2)
        delay = load.median_delay(arguments.seconds, DELAY_RATE)
        memory = [megabytes(side) for side in sides]
        before = [cpu_seconds(side) for side in sides]
        begin = time.monotonic()
        records = load.flood(arguments.seconds)
        rate = records / (time.monotonic() - begin)
        server_us, python_us = (
            (cpu_seconds(side) - used) * 1e6 / records for side, used in zip(sides, before)
        )
        load.check_counts()
        return Figures(rate, server_us, python_us, delay * 1e3, *memory)


def start_script(bed: Bed, port: int, database: list[str]) -> tuple[list[int], list[int]]:
    """Returns the processes of the server, and those of Python."""
    broker = start_broker(bed, port)
    script = bed.start("script", sys.executable, HERE / "script.py", port, *database)
    await_line(bed, "script", "is serving")
    return [broker], [script.pid]


def start_broker(bed: Bed, port: int, more_settings: str = "") -> int:
    settings = f"user {getpass.getuser()}\nlistener {port} 127.0.0.1\nallow_anonymous true\n"
    bed.write("broker.conf", settings + (ROOT / "cross/mosquitto/fogfun.conf").read_text() + more_settings)
    broker = bed.start("broker", shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", "broker.conf")
    until(
        "the broker listens", lambda: socket.create_connection(("127.0.0.1", port)), transient=[OSError]
    ).close()
    return int(broker.pid)


def start_class(
    bed: Bed, port: int, binary: str, python_path: str, board: str = "generic"
) -> tuple[list[int], list[int]]:
    shutil.copy(HERE / "app.py", bed.directory)
    return start_node(bed, binary, LISTENER % port + APP, board, PYTHONPATH=python_path)


def start_node(
    bed: Bed, binary: str, module: str, board: str = "generic", **variables: str
) -> tuple[list[int], list[int]]:
    """Returns the node with its shim, and the process of Python."""
    bed.write("module.yaml", module)
    command = [binary, "run", "module.yaml", "--data", "data", "--board", board, "--page", "off"]
    node = bed.start("node", *command, env=os.environ | variables)
    await_line(bed, "node", "ready")
    if ENDPOINT in module or APP in module:
        await_line(bed, "node", "is serving")
    shims = children([node.pid])
    return [node.pid, *shims], children(shims)


def await_line(bed: Bed, name: str, words: str) -> None:
    def is_logged() -> bool:
        assert all(process.poll() is None for process in bed.processes), "a process has ended"
        return words in (bed.directory / f"{name}.log").read_text()

    until(f"the {name} says `{words}`", is_logged)


def stat(process: int) -> list[str]:
    """Returns the fields after the name, or none if the process has ended."""
    try:
        return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return []


def children(parents: list[int]) -> list[int]:
    processes = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return [process for process in processes if (fields := stat(process)) and int(fields[1]) in parents]


def cpu_seconds(processes: list[int]) -> float:
    # Linux derives the id of a process's CPU clock from its pid, as in `clock_getcpuclockid`.
    return sum(time.clock_gettime(~process << 3 | 2) for process in processes)


def megabytes(processes: list[int]) -> float:
    """Returns the resident memory. A shim runs the node's binary, so mapped files count only once."""
    files = max((figure_of(process, "status", "RssFile") for process in processes), default=0)
    return (files + sum(figure_of(process, "status", "RssAnon") for process in processes)) / 1e6


def report(rounds: list[dict[str, Figures]]) -> None:
    print(
        f"| medians of {len(rounds)} rounds | records/s | CPU per record: server + Python"
        f" | median delay at {DELAY_RATE}/s | memory at that rate: server + Python |\n|---|---|---|---|---|"
    )
    for peer in rounds[0]:
        it = Figures(*map(statistics.median, zip(*(figures[peer] for figures in rounds))))
        print(
            f"| {PEERS[peer]} | {it.rate:,.0f} | {it.server_us:.1f} + {it.python_us:.1f} µs"
            f" | {it.delay_ms:.2f} ms | {it.server_mb:.0f} + {it.python_mb:.0f} MB |"
        )
    print()
    for what, name, peer, other in RATIOS:
        if {peer, other} <= rounds[0].keys():
            ratios = [getattr(it[peer], name) / getattr(it[other], name) for it in rounds]
            print(f"{what}: {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    main()
