"""Counts the instructions that a node needs for each record, with an object and with a handler in Rust.

The counter of tests/applications/objects.rs runs under callgrind, behind the node's listener and with QoS 1.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import statistics
from pathlib import Path

from compare import LISTENER, await_line
from load import WINDOW, Load
from processes import Bed

BROKER = "address: listener"
TOPIC = '{topic: "in/{id}", format: number, targets: [bench/counter]}'
OF_HANDLERS = f"""---
kind: fogfun.mqtt.v1/ingress
spec: {{id: bench/mqtt, {BROKER}, topics: [{TOPIC}]}}
---
kind: fogfun.mqtt.v1/egress
spec: {{id: bench/out.id, {BROKER}, topic: "out/{{caller.id}}", format: text}}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("objects", type=os.path.abspath, help="the example `objects`")
    parser.add_argument("--records", type=int, default=20_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--keep", type=Path, help="a folder for the profiles of callgrind")
    arguments = parser.parse_args()
    medians = {}
    for kind in ("handlers", "counter"):
        counts = [measure(kind, arguments) for _ in range(arguments.rounds)]
        medians[kind] = statistics.median(counts)
        print(
            f"{kind}: {medians[kind]:,.0f} instructions a record ({min(counts):,.0f} to {max(counts):,.0f})"
        )
    print(f"the object needs {medians['counter'] / medians['handlers']:.2f} times the instructions")


def measure(kind: str, arguments: argparse.Namespace) -> float:
    with Bed() as bed:
        port = bed.port()
        bed.write("module.yaml", LISTENER % port + (OF_HANDLERS if kind == "handlers" else ""))
        callgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=profile"]
        command = [arguments.objects, "run", "module.yaml", "--board", "generic", "--page", "off"]
        node = bed.start("node", *callgrind, *command, env=os.environ | {"OBJECTS": kind})
        await_line(bed, "node", "ready")
        load = Load(port, b"21.5")
        send(load, 2 * WINDOW)
        bed.run("callgrind_control", "--instr=on", node.pid).check_returncode()
        send(load, arguments.records)
        bed.run("callgrind_control", "--dump", node.pid).check_returncode()
        counted = sum(map(int, load.last_results.values()))
        assert counted == load.sent, f"{load.sent} readings, but the counts add up to {counted}"
        profile = bed.directory / "profile.1"
        if arguments.keep:
            shutil.copy(profile, arguments.keep / kind)
        records: int = arguments.records
        return int(re.findall(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)[0]) / records


def send(load: Load, records: int) -> None:
    for _ in range(records // WINDOW):
        load.publish(WINDOW)
        load.drain()


if __name__ == "__main__":
    main()
