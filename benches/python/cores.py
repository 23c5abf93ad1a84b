"""Measures a method that computes for 2 ms: in one process and in two, on one board and as replicas on three.

The Python that runs it needs StateFun's SDK. The boards need root, for their control groups.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from load import Load

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, cluster_options, serving, until, use_this_python  # noqa: E402

APP = """import time
from fogfun import App, Function, Output, on

app = App("bench", processes=%d)

class Forecast(Function, app=app):
    count: int = 0
    out = Output("out/{id}", dict, qos=1)

    @on("in/{id}")
    def reading(self, *, celsius: float):
        end = time.thread_time() + 0.002
        while time.thread_time() < end:
            sum(range(1000))
        self.count += 1
        self.out({"count": self.count})
"""
MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: "${PORT:-1883}"}
"""
# Three boards and the load fit on two cores.
SHARE_PERCENT = 40
PERIOD_US = 20_000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("what", choices=["processes", "boards"])
    parser.add_argument("--rounds", type=int, default=5)
    # The readings under way take two seconds, at whose end one process idles.
    parser.add_argument("--seconds", type=float, default=5, help="of each measurement")
    arguments = parser.parse_args()
    use_this_python()
    start, many = (with_processes, 2) if arguments.what == "processes" else (with_boards, 3)
    with start(arguments.fogfun, 1) as one, start(arguments.fogfun, many) as several:
        # The first call of each id and process is not measured.
        loads = [Load(port) for port in (one, several)]
        for load in loads:
            load.flood(0.1)
        rounds = [[rate(load, arguments.seconds) for load in loads] for _ in range(arguments.rounds)]
        for load in loads:
            load.check_counts()
    ratios = [of_several / of_one for of_one, of_several in rounds]
    of_one, of_several = map(statistics.median, zip(*rounds))
    print(
        f"{many} {arguments.what} against one: {statistics.median(ratios):.2f} ({min(ratios):.2f} to"
        f" {max(ratios):.2f}); {of_several:,.0f} against {of_one:,.0f} records/s"
    )


def rate(load: Load, seconds: float) -> float:
    begin = time.monotonic()
    return load.flood(seconds) / (time.monotonic() - begin)


@contextlib.contextmanager
def with_processes(fogfun: str, count: int) -> Iterator[int]:
    """Yields the port of a node."""
    with Bed() as bed:
        bed.write("app.py", APP % count)
        bed.write("module.yaml", MODULE)
        port = bed.port()
        node = Node(bed, fogfun, "node", "module.yaml", "--board", "generic", through=["env", f"PORT={port}"])
        until("the node serves", node.sessions)
        yield port


@contextlib.contextmanager
def with_boards(fogfun: str, count: int) -> Iterator[int]:
    """Yields the port of the active board. One board runs alone, and starts its program itself."""
    with contextlib.ExitStack() as stack, Bed() as bed:
        bed.write("app.py", APP % 1)
        bed.write("module.yaml", MODULE)
        boards = [(bed.port(), bed.port()) for _ in range(count)]
        replicas = ",".join(f"http://127.0.0.1:{replica}" for _, replica in boards)
        ports = {}
        for (port, replica), options in zip(boards, cluster_options(bed, fogfun, count)):
            held = [*stack.enter_context(share_of_core(port)), "env", f"PORT={port}"]
            options += ["--board", "generic"]
            if count > 1:
                bed.start(f"replica{port}", *held, fogfun, "replica", "--listen", replica)
                options += ["--replicas", replicas]
            ports[Node(bed, fogfun, f"node{port}", "module.yaml", *options, through=held)] = port
        yield ports[serving(ports)]


@contextlib.contextmanager
def share_of_core(number: int) -> Iterator[list[str]]:
    """Yields the words that run a command in a new control group, of version 1 or 2."""
    root = Path("/sys/fs/cgroup")
    quota_us = PERIOD_US * SHARE_PERCENT // 100
    if (root / "cgroup.controllers").exists():
        settings = {"../cgroup.subtree_control": "+cpu", "cpu.max": f"{quota_us} {PERIOD_US}"}
    else:
        root /= "cpu"
        settings = {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(quota_us)}
    group = root / f"fogfun-{os.getpid()}-{number}"
    group.mkdir()
    try:
        for name, text in settings.items():
            (group / name).write_text(text)
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]
    finally:
        # A program ends a moment after its node.
        until("the group is empty", lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


if __name__ == "__main__":
    main()
