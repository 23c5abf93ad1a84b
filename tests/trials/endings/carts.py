"""A broker, the records of sessions for app.py, and their bills."""

from __future__ import annotations

import json
import random
import subprocess

from processes import Bed, until

BROKER = "kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://127.0.0.1:%d'}\n"
PYTHON = "---\nkind: fogfun.python.v1/app\nspec: {file: app.py}\n"


class Carts:
    def __init__(self, bed: Bed) -> None:
        self.bed = bed
        port = bed.port()
        self.module = BROKER % port
        self.client = ["-h", "127.0.0.1", "-p", str(port), "-V", "5", "-q", "2"]
        self.expected: list[str] = []

        settings = f"listener {port} 127.0.0.1\nallow_anonymous true\n"
        settings += "max_inflight_messages 1000\nmax_queued_messages 1000000\n"
        bed.start("broker", "mosquitto", "-c", bed.write("broker.conf", settings))
        greeting = ["mosquitto_pub", *self.client, "-r", "-t", "bill/trial", "-m", "begins"]
        until("the broker runs", lambda: bed.run(*greeting).returncode == 0)
        # Mosquitto 2.0.11 exceeds a small Receive Maximum, at which its own client gives up.
        window = ["-D", "connect", "receive-maximum", "65535"]
        bed.start("bills", "mosquitto_sub", *self.client, *window, "-t", "bill/+")
        until("the subscriber listens", lambda: (bed.directory / "bills.log").read_text())

    def send(self, ids: list[str], verbs: tuple[str, ...] = ("buy", "use")) -> None:
        """Sends one session for each id, with an item for each verb."""
        lines = []
        for id in ids:
            items = [(verb, random.randint(1, 99)) for verb in verbs]
            session = len(self.expected)
            steps = [*items, ("end", session)]
            lines += [json.dumps({"cart": id, "verb": verb, "number": number}) for verb, number in steps]
            self.expected.append(f"{session}: {sum(cents for _, cents in items)}")

        # One client's queue of QoS 2 has room for this many records.
        for start in range(0, len(lines), 900):
            text = "\n".join(lines[start : start + 900])
            subprocess.run(
                ["mosquitto_pub", *self.client, "-t", "carts", "-l"], input=text.encode(), check=True
            )

    def bills(self) -> list[str]:
        return (self.bed.directory / "bills.log").read_text().split("\n")[1:-1]

    def check(self) -> int:
        until("each session has a bill", lambda: len(self.bills()) >= len(self.expected), pause=0.02)
        assert sorted(self.bills()) == sorted(self.expected), set(self.bills()) ^ set(self.expected)
        return len(self.expected)
