"""Counts each device's records, and publishes each count through a call of another class."""

from fogfun import App, Function, Output, on

app = App("home")


class Counter(Function, app=app):
    count: int = 0

    @on("in/{id}_motion")
    def motion(self) -> None:
        self.count += 1
        Reporter.of(self.id).report(self.count)


class Reporter(Function, app=app):
    out = Output("out/{id}", str)

    def report(self, count: int) -> None:
        self.out(f"{count} {count}")


class Total(Function, app=app, id="all"):
    count: int = 0

    @on("in/#")
    def anything(self) -> None:
        self.count += 1
        Reporter.of(self.id).report(self.count)
