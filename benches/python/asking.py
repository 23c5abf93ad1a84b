"""Measures an asked function: its rate beside that of a URL, and the memory of its waiting questions.

The function and the URL each take one call at a time. The Python that runs this needs StateFun's SDK.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import shutil
import statistics
import sys
import time
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, cpu_seconds_of, descendants, figure_of, until, use_this_python  # noqa: E402

QUESTIONS_PER_ID = 100
PEERS = {"function": "an asked function", "url": "the same function behind a URL on loopback"}
MEMORY_STEPS = 4
ANSWERS_SECONDS_MAX = 1800


class Park:
    """A node with the chargers of `asking_app.py`, and their web service."""

    def __init__(self, bed: Bed, fogfun: str, board: str) -> None:
        port = bed.port()
        through = ["env", f"PORT={port}", f"SERVICE_PORT={bed.port()}"]
        shutil.copy(HERE / "asking_app.py", bed.directory / "app.py")
        bed.start("service", *through, sys.executable, "app.py")
        self.node = Node(bed, fogfun, "node", "app.py", "--board", board, through=through)
        until("the node serves", self.node.sessions)
        self.client = http.client.HTTPConnection("127.0.0.1", port)
        # The reply shows that Python has started.
        self.post("0/progress", {})

    def ask(self, peer: str, ids: range) -> None:
        for id in ids:
            self.post(f"{id}/look_up", {"peer": peer, "count": QUESTIONS_PER_ID})

    def await_answers(self, ids: range) -> None:
        for id in reversed(ids):
            has_answers = partial(self.has_answers, id)
            until(f"the id {id} has its answers", has_answers, seconds=ANSWERS_SECONDS_MAX, pause=0.02)

    def has_answers(self, id: int) -> bool:
        progress = json.loads(self.post(f"{id}/progress", {}))
        assert progress["wrong"] == 0, f"the id {id} has got {progress['wrong']} wrong or failed answers"
        return bool(progress["open"] == 0)

    def post(self, path: str, body: dict[str, object]) -> bytes:
        headers = {"content-type": "application/json", "prefer": "wait=60"}
        self.client.request("POST", f"/bench/charger/{path}", json.dumps(body).encode(), headers)
        response = self.client.getresponse()
        reply = response.read()
        assert response.status in (200, 204), f"{response.status}: {reply!r}"
        return reply


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--rounds", type=int, default=5, help="of the rate")
    parser.add_argument("--questions", type=int, default=10_000, help="of each round")
    parser.add_argument("--waiting", type=int, default=100_000, help="the questions that wait in an outage")
    arguments = parser.parse_args()
    use_this_python()

    with Bed() as bed:
        measure_rates(Park(bed, arguments.fogfun, "generic"), arguments.rounds, arguments.questions)
    with Bed() as bed:
        measure_memory(Park(bed, arguments.fogfun, "rpi3bplus"), arguments.waiting)


def measure_rates(park: Park, rounds: int, questions: int) -> None:
    ids = range(questions // QUESTIONS_PER_ID)

    def cpu_seconds() -> float:
        return sum(
            map(
                cpu_seconds_of,
                [pid for it in park.node.bed.processes for pid in (it.pid, *descendants(it.pid))],
            )
        )

    def measure(peer: str) -> tuple[float, float]:
        """Returns the rate, and the microseconds of CPU time that all processes take for one answer."""
        begin, cpu_before = time.monotonic(), cpu_seconds()
        park.ask(peer, ids)
        park.await_answers(ids)
        count = len(ids) * QUESTIONS_PER_ID
        return count / (time.monotonic() - begin), (cpu_seconds() - cpu_before) * 1e6 / count

    # The first round only warms up.
    measured = [{peer: measure(peer) for peer in PEERS} for _ in range(rounds + 1)][1:]

    print(f"| medians of {rounds} rounds | answers/s | CPU time for each |\n|---|---|---|")
    for peer, name in PEERS.items():
        rate, cpu_us = map(statistics.median, zip(*(it[peer] for it in measured)))
        print(f"| {name} | {rate:,.0f} | {cpu_us:.0f} µs |")
    ratios = [it["function"][0] / it["url"][0] for it in measured]
    print(
        f"\nThe function has {statistics.median(ratios):.2f} times the rate of the URL, and the rounds range"
        f" from {min(ratios):.2f} to {max(ratios):.2f}.\n"
    )


def measure_memory(park: Park, waiting: int) -> None:
    outage = park.node.bed.write("outage", "")
    step = waiting // QUESTIONS_PER_ID // MEMORY_STEPS
    ids = range(step * MEMORY_STEPS)

    print("| waiting questions | the node's own memory | Python's own memory | share of a worker's account |")
    print("|---|---|---|---|")
    print_memory(park.node, 0)
    for first in ids[::step]:
        park.ask("function", range(first, first + step))
        print_memory(park.node, (first + step) * QUESTIONS_PER_ID)

    outage.unlink()
    begin = time.monotonic()
    park.await_answers(ids)
    print(f"\nAll are answered {time.monotonic() - begin:.1f} s after the end of the outage.")


def print_memory(node: Node, waiting: int) -> None:
    share = max(worker["memory_bytes"] / worker["memory_bytes_max"] for worker in node.status()["workers"])
    python = sum(map(own_megabytes, descendants(node.process.pid)))
    print(f"| {waiting:,} | {own_megabytes(node.process.pid):.0f} MB | {python:.0f} MB | {share:.0%} |")
    assert share <= 1, "a worker has exceeded its memory account"


def own_megabytes(pid: int) -> float:
    """Returns `RssAnon`, which leaves out mapped files such as LMDB's."""
    return figure_of(pid, "status", "RssAnon") / 1e6


if __name__ == "__main__":
    main()
