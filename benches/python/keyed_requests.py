"""Measures requests that wait for their reply, without and with an idempotency key.

    python3 benches/python/keyed_requests.py FOGFUN OBJECTS [--other FOGFUN OBJECTS PYTHONPATH]

OBJECTS is the example `objects`. `--other` names another version, which takes turns with this one.
`--keys with --requests 1000000 --rounds 1` shows the memory with a million stored replies, and `--clients 1`
the syncs of a request that shares no commit. The Python that runs it needs StateFun's SDK.
"""

from __future__ import annotations

import argparse
import os
import socket
import statistics
import sys
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, cpu_seconds_of, until, use_this_python  # noqa: E402

APP = """from fogfun import App, Function, on_request
app = App("hotel", port=%d)

class Desk(Function, app=app):
    guests: int = 0

    @on_request
    def check_in(self, guests: int):
        self.guests += guests
        return self.guests
"""
IDS = 1000
MEMORY_SAMPLES = 5


class Version(NamedTuple):
    fogfun: str
    objects: str
    package: str


class Load(NamedTuple):
    clients: int
    requests: int
    has_keys: bool


class Figures(NamedTuple):
    rate: float
    node_us: float
    syncs: float
    """For 1,000 requests."""
    memory_mb: list[int]


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("fogfun", type=os.path.abspath)
    parser.add_argument("objects", type=os.path.abspath)
    parser.add_argument("--other", type=os.path.abspath, nargs=3)
    parser.add_argument("--keys", choices=["without", "with"], nargs="+", default=["without", "with"])
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--requests", type=int, default=20_000)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    use_this_python()

    versions = {"this": Version(arguments.fogfun, arguments.objects, str(ROOT / "src/python"))}
    if arguments.other:
        versions["other"] = Version(*arguments.other)

    print("| medians | requests/s | the node's CPU time | syncs per 1,000 | its own memory, in MB |")
    print("|---|---|---|---|---|")
    for language in ("Python", "Rust"):
        for keys in arguments.keys:
            load = Load(arguments.clients, arguments.requests, has_keys=keys == "with")
            rounds = [
                {name: measure(version, language, load) for name, version in versions.items()}
                for _ in range(arguments.rounds)
            ]
            report(f"{language} {keys} keys", rounds)


def report(title: str, rounds: list[dict[str, Figures]]) -> None:
    for name, last in rounds[-1].items():
        rate, node_us, syncs = map(statistics.median, zip(*(turn[name][:3] for turn in rounds)))
        print(f"| {title}, {name} | {rate:,.0f} | {node_us:.1f} µs | {syncs:.0f} | {last.memory_mb} |")

    if "other" in rounds[0]:
        ratios = [turn["this"].rate / turn["other"].rate for turn in rounds]
        print(f"| the ratio | {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}) |")


def measure(version: Version, language: str, load: Load) -> Figures:
    requests = load.requests
    with Bed() as bed:
        port = bed.port()
        if language == "Python":
            through = ["env", f"PYTHONPATH={version.package}"]
            node = Node(bed, version.fogfun, "node", bed.write("app.py", APP % port), through=through)
        else:
            through = ["env", "OBJECTS=desk", f"PORT={port}"]
            node = Node(bed, version.objects, "node", bed.write("module.yaml", ""), through=through)
        until("the node serves", node.is_serving)
        send(port, range(IDS), load._replace(has_keys=False))

        syncs_before = syncs_of(node)
        cpu_before = cpu_seconds_of(node.process.pid)
        began = time.monotonic()
        memory_mb = []
        for part in range(MEMORY_SAMPLES):
            send(port, range(part, requests, MEMORY_SAMPLES), load)
            memory_mb.append(node.figure("status", "RssAnon") // 1_000_000)

        rate = requests / (time.monotonic() - began)
        node_us = (cpu_seconds_of(node.process.pid) - cpu_before) * 1e6 / requests
        assert "replies-not-kept" not in node.ask("status", "--json"), "the base is too small for all replies"
        return Figures(rate, node_us, (syncs_of(node) - syncs_before) * 1000 / requests, memory_mb)


def syncs_of(node: Node) -> int:
    return int(node.status()["node"]["store"]["syncs"])


def send(port: int, numbers: range, load: Load) -> None:
    """Each client has one request under way. A request's number is its key."""
    clients = [socket.create_connection(("127.0.0.1", port)) for _ in range(load.clients)]
    for first in range(0, len(numbers), load.clients):
        batch = list(zip(clients, numbers[first : first + load.clients]))
        for position, (client, number) in enumerate(batch, first):
            key = f"idempotency-key: {number}\r\n" if load.has_keys else ""
            head = f"POST /hotel/desk/{position % IDS}/check_in HTTP/1.1\r\nhost: node\r\n{key}"
            head += "prefer: wait=30\r\ncontent-type: application/json\r\ncontent-length: 1\r\n"
            client.sendall(f"{head}\r\n0".encode())
        for client, _ in batch:
            response = client.recv(4096)
            assert response.startswith(b"HTTP/1.1 200"), response

    for client in clients:
        client.close()


if __name__ == "__main__":
    main()
