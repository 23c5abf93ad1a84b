"""A plug with one method for each kind of parameter, and a state that expires."""

from fogfun import App, Field, Function, Output, on

app = App("home")


class Plug(Function, app=app):
    seen: bool = Field(False, expires=1)
    rooms: set[str] = Field(set())
    out = Output("out/{id}", str)

    @on("power/{id}")
    def power(self, watts: float) -> None:
        self.seen = True
        self.out(f"{watts} W")

    @on("state/{id}")
    def state(self, *, mode: str) -> None:
        self.out(mode)

    @on("rooms/{id}")
    def add_rooms(self, names: str) -> None:
        self.rooms.update(names.split())
        self.out(" ".join(self.rooms))
