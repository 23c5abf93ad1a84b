"""The program of the sample `8a4b1a8-time`, which was written with the variable `STALL`."""

from __future__ import annotations

import os
import time

from fogfun import App, Function, Tick, Window, on_schedule, on_window

app = App("home", zone=os.environ["ZONE"])


def stall(seconds: int):
    if "STALL" in os.environ:
        time.sleep(seconds)


class Meter(Function, app=app):
    events: list[str] = []  # noqa: RUF012

    def fill_mailbox(self):
        meter = Meter.of(self.id)
        meter.reading(1, "2025-12-31T10:10:00Z")
        meter.reading(2, "2025-12-31T10:20:00Z")
        meter.reading(4, "2025-12-31T11:10:00Z")
        meter.bill()
        meter.reading(0, "2025-12-31T12:10:00Z")

    def reading(self, kwh: float, at: str):
        self.hours.add(kwh, at)

    @on_window(3600)
    def hours(self, hour: Window):
        # Only a window that was committed before the end of its call leaves a tombstone.
        stall(2)
        # The last hour has the sum 0, because the length of the downtime decides when it closes.
        if hour.sum:
            self.events.append(f"hour {hour.sum:g}")

    def bill(self):
        stall(600)
        self.events.append("bill")

    @on_schedule(cron="0,5 0 12 1 1 * 2026")
    def poll(self, tick: Tick):
        self.events.append(f"poll {tick.time:%H:%M:%S}")


class Bell(Function, app=app, id="tower"):
    events: list[str] = []  # noqa: RUF012

    @on_schedule(cron="0 0 12 1,2 1 * 2026", missed="all")
    def noon(self, tick: Tick):
        self.events.append(tick.time.isoformat())
