"""Two methods whose topics overlap in `zigbee/status`."""

from fogfun import App, Function, Output, on

app = App("home")


class Device(Function, app=app):
    out = Output("out/{id}/text", str)

    @on("{id}/status")
    def status(self, text: str) -> None:
        self.out(text)

    @on("zigbee/{id}")
    def reading(self, text: str) -> None:
        self.out(text)
