"""The `Parcel` of tests/applications/objects.rs as a class."""

from __future__ import annotations

from dataclasses import dataclass

from fogfun import App, Failed, Function, Output, Window, on, on_window

HOUR = 3600

app = App("post")


@dataclass
class Scan:
    grams: float
    seconds: int


class Parcel(Function, app=app):
    scans: list[Scan] = []  # noqa: RUF012

    depot = Output("${DEPOT}", str, answer=str)
    report = Output("out/{id}", str)

    @on("scan/{id}")
    def scanned(self, scan: Scan) -> None:
        self.hours.add(scan.grams, scan.seconds)
        self.scans.append(scan)

    @on_window(HOUR, silence=HOUR)
    def hours(self, hour: Window) -> None:
        self.report(f"Python: {hour.count} of {len(self.scans)} scans")

    @on("leave/{id}")
    def leave(self, key: str) -> None:
        self.after(HOUR, key=key).remind("never")
        Parcel.of("Köln").after(HOUR, key=key).remind("never")
        self.after(2).remind(text="timer of Python")
        self.ask(self.depot, key, timeout=HOUR).then(self.routed, "question of Python")

    @on("cancel/{id}")
    def cancel_reminders(self, key: str) -> None:
        self.cancel(self.remind, key=key)
        self.cancel(Parcel.of("Köln").remind, key=key)

    def remind(self, text: str) -> None:
        self.report(f"Python: {text}")

    def routed(self, route: str | Failed, text: str) -> None:
        self.report(f"Python: {text}, {route}")
