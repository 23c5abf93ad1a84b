"""Measures what the code of docs/guide/histories.md writes to an SD card. Run it with `unshare --mount`.

50 machines with full histories send ten readings a second to the listener, with QoS 1. The bytes are those
that a loop device with ext4 gets.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import time

import paho.mqtt.client as mqtt
from compare import APP, LISTENER, await_line

# isort: split
import pages
from card import Card
from processes import Bed, use_this_python

MACHINES = 50
ROWS = 600
READINGS_A_SECOND = 10
DAY_SECONDS = 86_400


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--seconds", type=int, default=30)
    arguments = parser.parse_args()
    use_this_python()

    one_field = pages.block("histories.md", "Histories and models", "python", 1)
    two_fields = pages.apply_diff(pages.block("histories.md", "Spare the card", "diff", 1), one_field)
    print("| the guide's code | for a reading | a day |\n|---|---|---|")
    for name, code in [("one field", one_field), ("two fields", two_fields)]:
        written = measure(code, arguments)
        daily = written * MACHINES * READINGS_A_SECOND * DAY_SECONDS
        print(f"| {name} | {written / 1e3:.1f} kB | {daily / 1e9:.0f} GB |", flush=True)


def measure(code: str, arguments: argparse.Namespace) -> float:
    """Returns the bytes for one reading."""
    with Bed() as bed, Card(bed, "data") as card:
        port = bed.port()
        bed.write("app.py", code)
        bed.write("module.yaml", LISTENER % port + APP)
        bed.start("node", arguments.fogfun, "run", "--board", "rpi3bplus", "--page", "off")
        await_line(bed, "node", "is serving")

        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        client.max_inflight_messages = MACHINES
        client.connect("127.0.0.1", port)
        client.loop_start()
        for _ in range(ROWS):
            send_readings(client)
        # Python may still be working on that backlog.
        time.sleep(10)

        before = card.written_bytes()
        began = time.monotonic()
        ticks = arguments.seconds * READINGS_A_SECOND
        for tick in range(1, ticks + 1):
            send_readings(client)
            time.sleep(max(0, began + tick / READINGS_A_SECOND - time.monotonic()))
        client.loop_stop()
        return float(card.written_bytes() - before) / (ticks * MACHINES)


def send_readings(client: mqtt.Client) -> None:
    """Sends one reading of each machine, and waits for the acknowledgements."""
    sent = []
    for machine in range(MACHINES):
        sample = {"celsius": round(random.uniform(20, 90), 2), "vibration": round(random.random(), 3)}
        sent.append(client.publish(f"machine/{machine}", json.dumps(sample), 1))
    for message in sent:
        message.wait_for_publish()


if __name__ == "__main__":
    main()
