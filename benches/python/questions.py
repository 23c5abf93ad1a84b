"""Measures questions: to a service that takes a second, and beside 700 that are open.

The Python that runs it needs StateFun's SDK.
"""

from __future__ import annotations

import argparse
import collections
import http.client
import http.server
import os
import statistics
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/trials/support"))
from processes import Bed, Node, until, use_this_python  # noqa: E402

APP = """from __future__ import annotations
from fogfun import App, Failed, Function, Output, on_request

app = App("bench", port=%(port)d)

class Order(Function, app=app):
    bank = Output("http://127.0.0.1:%(service)d/charge", int, answer=str%(options)s)
    report = Output("http://127.0.0.1:%(service)d/report", str)

    @on_request
    def pay(self):
        self.ask(self.bank, 990, timeout=4).then(self.charged)

    def charged(self, receipt: str | Failed):
        self.report("paid" if receipt else "rejected" if receipt.rejected else "unknown")

class Stock(Function, app=app):
    never = Output("http://127.0.0.1:%(service)d/never", int, answer=str)

    @on_request
    def open(self):
        for number in range(700):
            self.ask(self.never, number, timeout=3600).then(self.counted)

    @on_request
    def count(self):
        return self.ask(Stock.of("other").left, timeout=60).then(self.counted)

    def left(self) -> str:
        return "3"

    def counted(self, left: str | Failed):
        return left
"""
REQUESTS_MAX = 64
# The queue takes this long to reach its final length.
WARM_UP_SECONDS = 10


class Service(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    reports: collections.deque[tuple[float, str]] = collections.deque()  # noqa: RUF012

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path == "/report":
            self.reports.append((time.monotonic(), body))
        else:
            time.sleep(1 if self.path == "/charge" else 3600)
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 4 * REQUESTS_MAX
    block_on_close = False

    def handle_error(self, request: object, client_address: object) -> None:
        """The node resets a connection whose question has ended, which is no error."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            raise


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("what", choices=["overload", "open"])
    parser.add_argument("--seconds", type=int, default=20, help="of each measurement of `overload`")
    parser.add_argument("--rounds", type=int, default=9, help="of `open`")
    arguments = parser.parse_args()
    use_this_python()
    with Bed() as bed, Server(("127.0.0.1", 0), Service) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        port = bed.port()
        options = f", requests_max={REQUESTS_MAX}" if arguments.what == "overload" else ""
        bed.write("app.py", APP % {"port": port, "service": server.server_port, "options": options})
        node = Node(bed, arguments.fogfun, "node", "app.py", "--board", "generic")
        until("the node serves", node.sessions)
        client = http.client.HTTPConnection("127.0.0.1", port)
        if arguments.what == "overload":
            for rate in (REQUESTS_MAX, REQUESTS_MAX * 3 // 2):
                measure_overload(client, rate, arguments.seconds)
        else:
            measure_open(client, node, arguments.rounds)


def measure_overload(client: http.client.HTTPConnection, rate: int, seconds: int) -> None:
    begin = time.monotonic()
    for number in range(rate * (WARM_UP_SECONDS + seconds)):
        time.sleep(max(0, begin + number / rate - time.monotonic()))
        post(client, f"order/{rate}-{number}/pay", {})
    first = begin + WARM_UP_SECONDS
    fates = collections.Counter(fate for at, fate in list(Service.reports) if 0 <= at - first < seconds)
    told = ", ".join(f"{fates[fate] / seconds:.1f} {fate}" for fate in ("paid", "rejected", "unknown"))
    print(f"of {rate} questions a second: {told}")


def measure_open(client: http.client.HTTPConnection, node: Node, rounds: int) -> None:
    def cost_us(id: str) -> float:
        before = cpu_ns(node.process.pid)
        for _ in range(200):
            post(client, f"stock/{id}/count", {"prefer": "wait=30"})
        return (cpu_ns(node.process.pid) - before) / 200 / 1000

    post(client, "stock/busy/open", {"prefer": "wait=30"})
    pairs = [(cost_us("idle"), cost_us("busy")) for _ in range(rounds + 1)][1:]
    ratios = [busy / idle for idle, busy in pairs]
    idle, busy = map(statistics.median, zip(*pairs))
    print(
        f"a question beside 700 open ones: {statistics.median(ratios):.2f} times the CPU time"
        f" ({min(ratios):.2f} to {max(ratios):.2f}); {busy:,.0f} against {idle:,.0f} µs"
    )


def post(client: http.client.HTTPConnection, path: str, headers: dict[str, str]) -> None:
    client.request("POST", f"/bench/{path}", b"", headers)
    response = client.getresponse()
    body = response.read()
    assert response.status in (200, 202, 204), body


def cpu_ns(pid: int) -> int:
    """Returns the CPU time of a process and of its descendants."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        total += int((task / "schedstat").read_text().split()[0])
        total += sum(cpu_ns(int(child)) for child in (task / "children").read_text().split())
    return total


if __name__ == "__main__":
    main()
