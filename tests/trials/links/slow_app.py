"""One end of the link in test_slow.py. With the variable SITE it is the site, and without it the hub."""

import os

from fogfun import App, Function, Output, on

app = App("trial")


if os.environ.get("SITE"):

    class Site(Function, app=app):
        up = Output("up", str, broker="hub", name="out")

        @on("down", id="site", broker="hub")
        def order(self, *, sizes: list[int]) -> None:
            for number, size in enumerate(sizes):
                self.up(str(number).ljust(size))

else:

    class Hub(Function, app=app):
        arrived = Output("arrived", int, qos=1)

        @on("up", id="hub")
        def receive(self, text: str) -> None:
            self.arrived(int(text))
