"""Counts the temperature readings of each room. Run it with `fogfun dev`."""

from fogfun import App, Function, Output, on

app = App("example")


class Room(Function, app=app):
    # Each room has its own count, which survives restarts and crashes.
    count: int = 0
    report = Output("example/{id}/report", str)

    @on("example/{id}/temperature")
    def reading(self, celsius: float) -> None:
        self.count += 1
        self.report(f"reading {self.count}: {celsius} °C")
