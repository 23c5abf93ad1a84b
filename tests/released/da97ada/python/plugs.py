from fogfun import App, Field, Function, on

app = App("home")
ENERGY = {"deviceClass": "energy", "unit": "kWh", "stateClass": "total_increasing"}


class Plug(Function, app=app):
    appliance: str = ""
    meter: float = 0

    @on("zigbee2mqtt/{id}/plug")
    def reading(self, *, energy: float):
        if self.appliance and 0 < self.meter < energy:
            Appliance.of(self.appliance).add(self.id, energy - self.meter)
        self.meter = energy or self.meter  # A plug may report 0 while it starts.

    def assign(self, appliance: str):
        self.appliance = appliance
        Appliance.of(appliance).use(self.id)


class Appliance(Function, app=app):
    plug: str = ""
    total: float = Field(0, publish="home/{id}/total", home_assistant=ENERGY)

    def use(self, plug: str):
        self.plug = plug

    def add(self, plug: str, energy: float):
        if plug == self.plug:
            self.total = round(self.total + energy, 6)
