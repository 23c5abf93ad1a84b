"""The application of small_window.py and rabbitmq.py."""

from fogfun import App, Field, Function, Output, on

app = App("home", zone="UTC")


class Meter(Function, app=app):
    volts: int = Field(0, publish="home/{id}/volts")
    amperes: int = Field(0, publish="home/{id}/amperes")
    watts: int = Field(0, publish="home/{id}/watts")
    hertz: int = Field(0, publish="home/{id}/hertz")
    phase: int = Field(0, publish="home/{id}/phase")
    energy: int = Field(0, publish="home/{id}/energy")
    returned: int = Field(0, publish="home/{id}/returned")
    reactive: int = Field(0, publish="home/{id}/reactive")
    apparent: int = Field(0, publish="home/{id}/apparent")
    celsius: int = Field(0, publish="home/{id}/celsius")
    signal: int = Field(0, publish="home/{id}/signal")
    uptime: int = Field(0, publish="home/{id}/uptime")

    @on("meter/{id}", qos=1)
    def reading(self, number: int) -> None:
        self.volts = number
        self.amperes = number
        self.watts = number
        self.hertz = number
        self.phase = number
        self.energy = number
        self.returned = number
        self.reactive = number
        self.apparent = number
        self.celsius = number
        self.signal = number
        self.uptime = number


class Pump(Function, app=app):
    debug = Output("debug/{id}", str, qos=1)
    speed = Output("pump/{id}", int, qos=1)

    @on("level/{id}", qos=1)
    def level(self, level: int) -> None:
        if level == 0:
            self.debug("empty")
        else:
            self.speed(level)
