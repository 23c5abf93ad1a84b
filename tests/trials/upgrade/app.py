"""Each meter counts on two outputs and two fields. The topic of `power` crosses that of `alarm`."""

from fogfun import App, Field, Function, Output, on, on_request

app = App("home")


class Meter(Function, app=app):
    total: int = Field(0, publish="total/{id}")
    power: int = Field(0, publish="home/{id}/power")
    alarm = Output("home/alarm/{id}", int)
    valve = Output("valve/{id}", int)

    @on("count/{id}")
    def count_to(self, last: int):
        if self.total >= last:
            return

        self.total += 1
        self.power = self.total
        self.alarm(self.total)
        self.valve(self.total)
        Meter.of(self.id).count_to(last)


class Desk(Function, app=app):
    rentals: int = 0

    @on_request
    def rent(self) -> int:
        self.rentals += 1
        return self.rentals
