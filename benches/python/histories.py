"""Measures a plant of 50 machines with a rolling history each, beside a paho script and Bytewax.

    python3 benches/python/histories.py FOGFUN OBJECTS [--items 60 600 6000] [--seconds 10]

OBJECTS is the example `objects`. The Python that runs it needs StateFun's SDK, paho-mqtt and Bytewax. All
machines send together, ten times a second and with QoS 1.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import shutil
import sys
import time
import timeit
from pathlib import Path

import paho.mqtt.client as mqtt

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, cpu_seconds_of, descendants, until, use_this_python  # noqa: E402

MACHINES = 50
KINDS = ("counter", "list", "deque", "two fields", "rust", "paho", "bytewax")
BROKER = "kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://127.0.0.1:%d'}\n"
PYTHON = "---\nkind: fogfun.python.v1/app\nspec: {file: app.py}\n"
# The two fields fill their history at the 25th reading, and write it in their own spelling at the 50th.
WARM_UP_TICKS = 55


def start(bed: Bed, kind: str, items: int, port: int, arguments: argparse.Namespace) -> int:
    """Returns the id of the process."""
    if kind != "rust":
        shutil.copy(HERE / "histories_app.py", bed.directory / "app.py")
    through = ["env", f"KIND={kind}", f"ITEMS={items}", f"PORT={port}", "OBJECTS=plant"]
    if kind in ("paho", "bytewax"):
        process = bed.start(kind, *through, sys.executable, "app.py")
    else:
        program, documents = (arguments.objects, "") if kind == "rust" else (arguments.fogfun, PYTHON)
        process = Node(
            bed, program, "node", bed.write("module.yaml", BROKER % port + documents), through=through
        ).process
    until("it has subscribed", lambda: "machine/+" in (bed.directory / "broker.log").read_text())
    return int(process.pid)


def send(client: mqtt.Client, ticks: int) -> None:
    began = time.monotonic()
    for tick in range(ticks):
        for machine in range(MACHINES):
            sample = [round(random.uniform(20, 90), 2), round(random.random(), 3)]
            client.publish(f"machine/{machine}", json.dumps(sample), 1)
        time.sleep(max(0, began + (tick + 1) / 10 - time.monotonic()))


def used_by(pid: int) -> list[float]:
    """Returns the CPU seconds of the process and of its children, and the bytes that it has written."""
    [written] = re.findall(r"^write_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)
    return [cpu_seconds_of(pid), sum(map(cpu_seconds_of, descendants(pid))), int(written)]


def measure(kind: str, items: int, arguments: argparse.Namespace) -> list[float]:
    """Returns those three figures for one reading."""
    with Bed() as bed:
        port = bed.port()
        settings = f"listener {port} 127.0.0.1\nallow_anonymous true\nlog_type subscribe\n"
        settings += "max_inflight_messages 1000\nmax_queued_messages 100000\nset_tcp_nodelay true\n"
        bed.start("broker", "mosquitto", "-c", bed.write("broker.conf", settings))
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        client.max_inflight_messages = 1000
        until("the broker runs", lambda: client.connect("127.0.0.1", port) == 0, transient=[OSError])
        client.loop_start()
        pid = start(bed, kind, items, port, arguments)

        def at_rest() -> list[float]:
            while True:
                before = used_by(pid)
                time.sleep(0.3)
                if sum(used_by(pid)[:2]) - sum(before[:2]) < 0.05:
                    return used_by(pid)

        send(client, WARM_UP_TICKS if kind == "two fields" else 5)
        before = at_rest()
        send(client, 10 * arguments.seconds)
        after = at_rest()
        client.loop_stop()
        return [(new - old) / (10 * arguments.seconds * MACHINES) for old, new in zip(before, after)]


def report(items: int, arguments: argparse.Namespace) -> None:
    print(f"\n| {items} items, for each reading | process | its Python | written |\n|---|---|---|---|")
    figures = {}
    for kind in KINDS:
        own, python, written = figures[kind] = measure(kind, items, arguments)
        print(f"| {kind} | {own * 1e6:.0f} µs | {python * 1e6:.0f} µs | {written:,.0f} B |", flush=True)

    text = json.dumps([[round(random.uniform(20, 90), 2), round(random.random(), 3)] for _ in range(items)])
    round_trip = min(timeit.repeat(lambda: json.dumps(json.loads(text)), number=20)) / 20
    counter, bytewax = figures["counter"], figures["bytewax"][0]
    for what, ratio in {
        "a list beyond a counter, in JSON round trips": (figures["list"][1] - counter[1]) / round_trip,
        "Python with a deque, against a counter": figures["deque"][1] / counter[1],
        "Python with a deque, against Bytewax": figures["deque"][1] / bytewax,
        "node and Python with two fields, against Bytewax": sum(figures["two fields"][:2]) / bytewax,
        "writes with two fields, against a counter": figures["two fields"][2] / counter[2],
    }.items():
        print(f"{what}: {ratio:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("fogfun", type=os.path.abspath)
    parser.add_argument("objects", type=os.path.abspath)
    parser.add_argument("--items", type=int, nargs="+", default=[60, 600, 6000])
    parser.add_argument("--seconds", type=int, default=10)
    arguments = parser.parse_args()
    use_this_python()
    for items in arguments.items:
        report(items, arguments)


if __name__ == "__main__":
    main()
