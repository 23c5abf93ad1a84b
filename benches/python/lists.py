"""Measures a page of a list of objects: its CPU time, its memory, and how it delays live readings.

Members in Python or in Rust have four fields. The page has the 50 with the highest debts.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import socket
import statistics
import threading
import time
from collections.abc import Callable

from compare import APP, LISTENER, await_line, cpu_seconds
from load import PUBLISH, packet, text
from processes import Bed, figure_of, until, use_this_python

CODE = """from fogfun import App, Failed, Found, Function, on, on_request

app = App("club", zone="UTC", port=%d)


class Member(Function, app=app):
    name: str = ""
    cents: int = 0
    visits: int = 0
    active: bool = False

    @on("member/{id}", qos=1)
    def charged(self, cents: int):
        self.name = f"Member {self.id}"
        self.cents = cents
        self.visits += 1
        self.active = True

    @on_request
    def debts(self):
        owing = Member.all("name", "cents").where(active=True).where("cents", ">", 0)
        return self.ask(owing.order_by("-cents").limit(50), timeout=60).then(self.found)

    def found(self, members: Found[dict] | Failed):
        return members
"""
REPETITIONS = 10
RECORDS_AT_ONCE = 200
LIVE_READINGS = 300
LIVE_PAUSE_SECONDS = 0.01
# The size of a CONNACK and of a PUBACK.
ANSWER_BYTES = 4


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--rust", action="store_true", help="the binary is the example `objects`")
    parser.add_argument("--members", type=int, nargs="+", default=[1_000, 10_000, 100_000])
    arguments = parser.parse_args()
    use_this_python()

    columns = []
    for members in arguments.members:
        with Bed() as bed:
            club = Club(bed, arguments.fogfun, is_rust=arguments.rust)
            club.fill(members)
            columns.append(club.measure())

    print("| members |", " | ".join(f"{members:,}" for members in arguments.members), "|")
    print("|---" * (1 + len(columns)) + "|")
    for label in columns[0]:
        print(f"| {label} |", " | ".join(column[label] for column in columns), "|")


class Club:
    def __init__(self, bed: Bed, fogfun: str, *, is_rust: bool) -> None:
        self.bed = bed
        self.http_port = bed.port()
        self.page_port = bed.port()
        mqtt_port = bed.port()
        if is_rust:
            os.environ.update(OBJECTS="club", PORT=str(self.http_port))
            bed.write("module.yaml", LISTENER % mqtt_port)
        else:
            bed.write("app.py", CODE % self.http_port)
            bed.write("module.yaml", LISTENER % mqtt_port + APP)
        self.pid = bed.start("node", fogfun, "run", "--board", "rpi3bplus", "--page", self.page_port).pid
        await_line(bed, "node", "ready" if is_rust else "is serving")

        self.device = socket.create_connection(("127.0.0.1", mqtt_port))
        self.device.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.device.sendall(packet(0x10, text(b"MQTT") + b"\x04\x02\0\0" + text(b"till")))
        self.device.recv(ANSWER_BYTES, socket.MSG_WAITALL)

    def fill(self, members: int) -> None:
        for numbers in itertools.batched(range(members), RECORDS_AT_ONCE, strict=False):
            self.charge(numbers)
        until("each member is listed", lambda: self.debts()["total"] == members, seconds=900, pause=1)

    def charge(self, numbers: tuple[int, ...]) -> None:
        """Sends one record for each member, and waits for the acknowledgements."""
        for packet_id, number in enumerate(numbers, 1):
            head = text(f"member/{number}".encode()) + packet_id.to_bytes(2, "big")
            self.device.sendall(packet(PUBLISH, head + b"%d" % (1 + number * 7919 % 10_000)))
        self.device.recv(ANSWER_BYTES * len(numbers), socket.MSG_WAITALL)

    def measure(self) -> dict[str, str]:
        usual_delay = self.median_delay()
        own_bytes = self.own_bytes()
        list_time = self.cpu_time_of(self.debts)
        growth = self.own_bytes() - own_bytes

        is_done = threading.Event()

        def list_without_pause() -> None:
            while not is_done.is_set():
                self.debts()

        lister = threading.Thread(target=list_without_pause)
        lister.start()
        delay = self.median_delay()
        is_done.set()
        lister.join()

        return {
            "a page of the list": list_time,
            "the live page's sorted table": self.cpu_time_of(self.sorted_table),
            "the memory that ten lists add": f"{growth / 1e6:.1f} MB",
            "a reading's median delay": f"{usual_delay * 1000:.2f} ms",
            "that beside lists without a pause": f"{delay * 1000:.2f} ms",
        }

    def cpu_time_of(self, job: Callable[[], object]) -> str:
        before = cpu_seconds([self.pid])
        for _ in range(REPETITIONS):
            job()
        return f"{(cpu_seconds([self.pid]) - before) / REPETITIONS * 1000:.1f} ms"

    def median_delay(self) -> float:
        delays = []
        for _ in range(LIVE_READINGS):
            time.sleep(LIVE_PAUSE_SECONDS)
            began = time.perf_counter()
            self.charge((0,))
            delays.append(time.perf_counter() - began)
        return statistics.median(delays)

    def debts(self) -> dict[str, object]:
        return fetch(self.http_port, "POST", "/club/member/desk/debts", {"prefer": "wait=30"})

    def sorted_table(self) -> None:
        key = (self.bed.directory / "data/page-key").read_text().strip()
        path = "/v1/ids?type=club/member&sort=cents&descending=1&max=50"
        answer = fetch(self.page_port, "GET", path, {"fogfun-key": key})
        while answer.get("next"):
            answer = fetch(self.page_port, "GET", f"{path}&after={answer['next']}", {"fogfun-key": key})

    def own_bytes(self) -> int:
        return figure_of(self.pid, "status", "RssAnon")


def fetch(port: int, method: str, path: str, headers: dict[str, str]) -> dict[str, object]:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request(method, path, headers=headers)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    assert response.status == 200, body
    answer: dict[str, object] = json.loads(body)
    return answer


if __name__ == "__main__":
    main()
