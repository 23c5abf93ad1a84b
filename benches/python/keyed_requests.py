"""Measures the rate of requests that wait for their reply, without and with an idempotency key.

    python3 benches/python/keyed_requests.py FOGFUN OBJECTS [--requests N]

OBJECTS is the example `objects`. To compare two versions, run the script with the programs of each, and set
PYTHONPATH to that version's `src/python`. The Python that runs it needs StateFun's SDK.
"""

from __future__ import annotations

import argparse
import os
import socket
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, until  # noqa: E402

APP = """from fogfun import App, Function, on_request
app = App("hotel", port=%d)

class Room(Function, app=app):
    guests: int = 0

    @on_request
    def book(self, guests: int):
        self.guests += guests
        return self.guests
"""
CLIENTS = 32
IDS = 1000


def rate_of(port: int, path: str, requests: int, *, has_key: bool) -> float:
    """Each client has one request under way."""
    clients = [socket.create_connection(("127.0.0.1", port)) for _ in range(CLIENTS)]
    began = time.monotonic()
    for first in range(0, requests, CLIENTS):
        for number, client in enumerate(clients, first):
            key = f"idempotency-key: {began}-{number}\r\n" if has_key else ""
            head = f"POST {path % (number % IDS)} HTTP/1.1\r\nhost: node\r\nprefer: wait=30\r\n{key}"
            client.sendall(f"{head}content-type: application/json\r\ncontent-length: 1\r\n\r\n0".encode())
        for client in clients:
            response = client.recv(4096)
            assert response.startswith(b"HTTP/1.1 20"), response
    for client in clients:
        client.close()
    return requests / (time.monotonic() - began)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("fogfun", type=os.path.abspath)
    parser.add_argument("objects", type=os.path.abspath)
    parser.add_argument("--requests", type=int, default=20_000)
    arguments = parser.parse_args()
    os.environ["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    os.environ.setdefault("PYTHONPATH", str(ROOT / "src/python"))

    for language, program, path in [
        ("Python", arguments.fogfun, "/hotel/room/%d/book"),
        ("Rust", arguments.objects, "/hotel/desk/%d/check_in"),
    ]:
        with Bed() as bed:
            port = bed.port()
            module = bed.write("app.py", APP % port) if language == "Python" else bed.write("module.yaml", "")
            node = Node(bed, program, "node", module, through=["env", "OBJECTS=desk", f"PORT={port}"])
            until("the node serves", node.is_serving)
            for has_key in (False, True):
                rate = rate_of(port, path, arguments.requests, has_key=has_key)
                memory = node.figure("status", "RssAnon") / 1e6
                print(f"{language}, {'with' if has_key else 'without'} keys: {rate:.0f}/s, {memory:.0f} MB")


if __name__ == "__main__":
    main()
