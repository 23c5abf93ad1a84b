"""Home Assistant shows what functions send, and operates them.

The applications are examples/thermostat and the recipes of the guide. They run behind a real Mosquitto, and
some then move to their listener with their data.
"""

import contextlib
import os
import re
import signal

import pages
import pytest
from mosquitto_broker import Mosquitto
from neighbours import HEALTH_CHECK, HomeAssistant
from processes import Node, claim, kill, until
from runner.shell import ROOT

pytestmark = [pytest.mark.home_assistant, pytest.mark.needs("mosquitto", "mosquitto-clients")]

PYTHON_APP = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n"
ECHO_FUNCTIONS = """
import fogfun
from statefun import StatefulFunctions

functions = StatefulFunctions()


@functions.bind("home/echo")
def echo(context, message):
    value = fogfun.value(message)
    fogfun.send_egress(context, "home/pump" if isinstance(value, bool) else "home/tank", value)


fogfun.serve(functions)
"""
ECHO_MODULE = """
kind: io.statefun.endpoints.v2/http
spec: {functions: home/*, program: python3 functions.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: "mqtt://${BROKER}"}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: home/in, topics: [{topic: "echo/{id}", format: json, targets: [home/echo]}]}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: home/tank
  topic: home/{caller.id}/tank
  format: json
  homeAssistant:
    - component: sensor
      suffix: level
      unit: L
      valueTemplate: "{{ value_json.level }}"
      discovery: {icon: "mdi:water"}
    - component: sensor
      suffix: flow
      unit: L/h
      valueTemplate: "{{ value_json.flow }}"
      discovery: {expire_after: 10}
    - {component: binary_sensor, suffix: full, valueTemplate: "{{ value_json.full }}"}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: home/pump
  topic: home/{caller.id}/pump
  format: json
  homeAssistant: {component: switch, discovery: {command_topic: "echo/{caller.id}"}}
"""
GATE = """
from fogfun import App, Field, Function, on

app = App("yard")


class Gate(Function, app=app):
    bolt: bool | None = Field(
        None, publish="yard/{id}/bolt", home_assistant={"component": "lock"}, settable=True
    )
    tap: bool | None = Field(None, publish="yard/{id}/tap", home_assistant={"component": "valve"})
    blind: bool | None = Field(None, publish="yard/{id}/blind", home_assistant={"component": "cover"})

    @on("gate/{id}")
    def report(self, *, value: bool | None):
        self.bolt = self.tap = self.blind = value
"""


class House:
    """One application, whose files are in the bed's directory, and the broker's port."""

    def __init__(self, bed, program):
        self.bed = bed
        self.program = program
        self.node = None
        self.broker = Mosquitto(bed, "allow_anonymous true\nlog_type subscribe\n")
        os.environ["BROKER"] = f"127.0.0.1:{self.broker.port}"

    def save_recipe(self, title):
        self.bed.write("app.py", pages.block("recipes.md", title, "python", 1))

    def change(self, file, old, new):
        text = (self.bed.directory / file).read_text()
        assert old in text
        self.bed.write(file, text.replace(old, new, 1))

    def start(self, *filters):
        """Waits for these subscriptions, because what is published before them is lost."""
        known = len(self.broker.log())
        self.node = Node(self.bed, self.program, "node", "module.yaml")
        until("the node has subscribed", lambda: all(f" {it}" in self.broker.log()[known:] for it in filters))

    def move_to_listener(self):
        """Replaces Mosquitto by a listener on the same port. The node keeps its data."""
        kill(self.broker.process)
        module = (self.bed.directory / "module.yaml").read_text().split("kind: fogfun.metrics")[0]
        module = re.sub(r'address: "?mqtt://\$\{BROKER(:-localhost)?\}"?', "address: listener", module)
        listener = f"kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, port: {self.broker.port}}}\n"
        self.bed.write("module.yaml", f"{module}---\n{listener}")
        self.listen()

    def listen(self):
        self.start()
        until("the node listens", lambda: self.broker.try_to_publish("ready", [1], qos=1))

    @contextlib.contextmanager
    def awaiting_birth(self):
        """Waits for a birth message after the block, because a later one would announce each entity again."""

        def is_subscribed():
            self.publish("ready", "subscribed")
            return "subscribed" in log.read_text()

        log = self.bed.write("birth.log", "")
        command = self.broker.command("mosquitto_sub", "-t", "homeassistant/status", "-t", "ready")
        subscriber = self.bed.start("birth", *command)
        until("the trial has subscribed", is_subscribed)
        yield
        until("Home Assistant is online", lambda: "online" in log.read_text())
        kill(subscriber)

    def publish(self, topic, payload, *options):
        self.broker.publish(topic, [payload], *options, qos=1)

    def retained(self, topic):
        return self.bed.run(*self.broker.command("mosquitto_sub", "-W", 1, "-t", topic)).stdout

    def run(self, *command):
        return self.bed.run(self.program, *command, "--data", "node")


@pytest.fixture
def house(bed, fogfun) -> House:
    return House(bed, fogfun)


@pytest.fixture
def user(bed, installation, house) -> HomeAssistant:
    with house.awaiting_birth():
        return HomeAssistant(bed, installation, house.broker.port)


def test_the_thermostat_shows_its_devices_and_moves_to_the_listener(bed, house, user, thermostat):
    house.program = thermostat
    metrics = "---\nkind: fogfun.metrics.v1/mqtt\nspec: {address: 'mqtt://${BROKER}', node: trial}\n"
    bed.write("module.yaml", (ROOT / "examples/thermostat/module.yaml").read_text() + metrics)
    house.start("zigbee2mqtt/", "tele/")

    for celsius in (21, 22):
        reading = f'{{"battery":97,"humidity":45.2,"linkquality":105,"temperature":{celsius},"voltage":3005}}'
        house.publish("zigbee2mqtt/kitchen", reading)
    sensor = '"DS18B20":{"Id":"0316A2795AE7","Temperature":22.5}'
    house.publish("tele/küche/SENSOR", f'{{"Time":"2024-03-01T12:00:00",{sensor},"TempUnit":"C"}}')
    user("shows binary_sensor.kitchen_silent off - problem kitchen")
    user("shows binary_sensor.kuche_silent off - problem küche")
    user("shows sensor.kitchen_average 21.5 °C temperature kitchen")
    user("shows sensor.kuche_average 22.5 °C temperature küche")
    user("counts 4")
    claim("each topic is an entity of its device, with its value, whatever the device is called")

    house.node.kill()
    user("shows binary_sensor.kitchen_silent unavailable - problem kitchen")
    user("shows binary_sensor.kuche_silent unavailable - problem küche")
    user("shows sensor.kitchen_average unavailable °C temperature kitchen")
    user("shows sensor.kuche_average unavailable °C temperature küche")
    claim("when the node is dead, its entities are unavailable")

    house.move_to_listener()
    house.publish("zigbee2mqtt/kitchen", '{"temperature":26}')
    house.publish("zigbee2mqtt/cellar", '{"temperature":12}')
    user("shows sensor.kitchen_average 23 °C temperature kitchen")
    user("shows sensor.cellar_average 12 °C temperature cellar")
    claim(
        "a node moves from Mosquitto to its listener with its state; "
        "Home Assistant shows old and new entities"
    )
    try_zigbee_at_the_listener(house, user)


def try_zigbee_at_the_listener(house, user):
    zigbee = user.start_zigbee(f"server: 'mqtt://127.0.0.1:{house.broker.port}'")
    user.shows_bridge("on")
    user.shows_log_level("info")
    user.set_log_level("warning")
    claim("Home Assistant discovers Zigbee2MQTT through the listener, and operates it")

    house.publish("zigbee2mqtt/kitchen", '{"temperature":27}')
    house.node.kill()
    house.listen()
    house.publish("zigbee2mqtt/kitchen", '{"temperature":29}')
    user("shows sensor.kitchen_average 25 °C temperature kitchen")
    health_check = ["mosquitto_rr", "-h", "127.0.0.1", "-p", house.broker.port, *HEALTH_CHECK]
    until("Zigbee2MQTT has returned", lambda: '"healthy":true' in house.bed.run(*health_check).stdout)
    user.shows_bridge("on")
    claim("after a kill of the node both return, and each acknowledged reading has counted once")

    kill(zigbee)
    user.shows_bridge("off")
    claim("Zigbee2MQTT's will reaches Home Assistant")


def test_the_energy_of_a_day(house, user):
    house.save_recipe("Energy per day")
    # The test must not meet a real midnight.
    house.change("app.py", 'cron="0 0 * * *"', 'cron="0 0 0 1 1 * 2099"')
    house.start("zigbee2mqtt/+/plug")
    house.publish("zigbee2mqtt/desk/plug", '{"energy":10}')
    house.publish("zigbee2mqtt/desk/plug", '{"energy":11.25}')
    user("shows sensor.desk_today 1.25 kWh energy desk")
    user("has sensor.desk_today state_class total_increasing")

    house.node.kill()
    house.change("app.py", 'cron="0 0 0 1 1 * 2099"', "every=1")
    house.start()
    user("shows sensor.desk_today 0 kWh energy desk")
    claim("the energy of a day adds up, and begins again at midnight")


def test_a_motion_light(house, user):
    house.save_recipe("A motion light")
    house.start("zigbee2mqtt/+/motion")
    house.publish("zigbee2mqtt/hall/motion", '{"occupancy":true}')
    user("shows binary_sensor.hall_lit on - light hall")

    house.node.kill()
    house.change("app.py", "(120)", "(1)")
    house.start("zigbee2mqtt/+/motion")
    house.publish("zigbee2mqtt/hall/motion", '{"occupancy":true}')
    user("shows binary_sensor.hall_lit off - light hall")
    claim("the motion light goes on and off")


def test_an_alarm_for_silent_sensors(house, user):
    house.save_recipe("An alarm for silent sensors")
    house.start("sensors/+")
    house.publish("sensors/attic", 21)
    user("shows binary_sensor.attic_silent off - problem attic")

    house.node.kill()
    house.change("app.py", "(3600)", "(1)")
    house.publish("sensors/attic", 22)
    house.start()
    user("shows binary_sensor.attic_silent on - problem attic")
    claim("a silent sensor raises its alarm")


def test_a_number_is_an_input_and_returns_after_it_was_deleted(bed, house, user):
    house.save_recipe("An entity of Home Assistant as input")
    house.start("zigbee2mqtt/+/sensor", "home/+/target/set")
    house.publish("zigbee2mqtt/bath/sensor", '{"temperature":21}')
    user("shows number.bath_target 20 °C - bath")
    user("call set_value number.bath_target 22.5")
    user("shows number.bath_target 22.5 °C - bath")
    claim("a number is the input of a function")

    user("delete number.bath_target")
    until("the announcement is cleared", lambda: not house.retained("homeassistant/number/#"))
    user("reload")
    user("shows number.bath_target 22.5 °C - bath")
    claim("a deleted entity returns with its value when Home Assistant comes online, without a record")

    house.node.kill()
    bed.write("module.yaml", PYTHON_APP)
    user.process.send_signal(signal.SIGSTOP)
    house.move_to_listener()
    with house.awaiting_birth():
        user.process.send_signal(signal.SIGCONT)

    house.publish("zigbee2mqtt/study/sensor", '{"temperature":21}')
    user("shows number.study_target 20 °C - study")
    user("call set_value number.study_target 19.5")
    user("shows number.study_target 19.5 °C - study")
    user("delete number.study_target")
    until("the announcement is cleared", lambda: "study" not in house.retained("homeassistant/number/#"))
    user("reload")
    user("shows number.study_target 19.5 °C - study")
    claim("on the listener too a number is the input of a function, and returns after it was deleted")


@pytest.fixture
def echo(bed, house, user) -> None:
    """Starts a function that passes each payload on to a tank, or to a pump if it is a bool."""
    bed.write("functions.py", ECHO_FUNCTIONS)
    bed.write("module.yaml", ECHO_MODULE)
    house.start("echo/+")


def test_templates_and_unknown_values(house, user, echo):
    house.publish("echo/garden", '{"level":80,"flow":3,"full":true}')
    user("shows sensor.garden_flow 3 L/h - garden")
    user("shows sensor.garden_level 80 L - garden")
    user("shows binary_sensor.garden_full on - - garden")
    user("has sensor.garden_level icon mdi:water")
    house.publish("echo/garden", '{"level":null,"flow":4,"full":false}')
    user("shows sensor.garden_level unknown L - garden")
    user("shows binary_sensor.garden_full off - - garden")
    user("shows sensor.garden_flow unavailable L/h - garden")
    claim("entities share a topic, each with its template, icon and expiry")

    house.publish("echo/garden", '{"level":70,"flow":4,"full":true}')
    user("shows sensor.garden_level 70 L - garden")
    house.publish("echo/garden", "null")
    user("shows sensor.garden_level unknown L - garden")
    user("shows binary_sensor.garden_full unknown - - garden")
    claim("an absent value is unknown")

    house.node.kill()
    on_and_off = "\"{{ 'ON' if value == '1' else 'OFF' }}\"}\n    - {component: sensor, suffix: mode}"
    house.change("module.yaml", '"{{ value_json.full }}"}', on_and_off)
    house.start("echo/+")
    house.publish("echo/pond", 1)
    user("shows binary_sensor.pond_full on - - pond")
    house.publish("echo/pond", '"eco"')
    user("shows binary_sensor.pond_full off - - pond")
    user("shows sensor.pond_mode eco - - pond")
    claim("ON and OFF match a binary sensor, and a text in JSON has no quotes")


def test_a_switch_follows_its_changed_topic(house, user, echo):
    house.publish("echo/garden", "false")
    user("shows switch.garden_pump off - - garden")
    user("call turn_on switch.garden_pump")
    user("shows switch.garden_pump on - - garden")
    claim("a switch is the input of a function")

    house.node.kill()
    house.change("module.yaml", "{caller.id}/pump", "{caller.id}/motor")
    house.start("echo/+")
    user("lacks switch.garden_pump")
    house.publish("echo/garden", "true")
    user("shows switch.garden_pump on - - garden")
    claim("a changed topic removes the old entity, so the new one gets its name")

    house.node.kill()
    house.move_to_listener()
    house.publish("echo/lawn", "true")
    user("shows switch.lawn_pump on - - lawn")
    house.node.kill()
    house.change("module.yaml", "{caller.id}/motor", "{caller.id}/engine")
    house.listen()
    user("lacks switch.lawn_pump")
    claim("a changed topic removes the old entity although Home Assistant was away at the listener's start")


def test_a_bool_as_a_lock_a_valve_and_a_cover(bed, house, user, installation):
    bed.write("app.py", GATE)
    house.start("gate/+")

    without_value = "open" if installation.year == 2024 else "unknown"
    cases = [("false", "unlocked", "closed"), ("true", "locked", "open"), ("null", "unknown", without_value)]
    for value, lock, valve_and_cover in cases:
        house.publish("gate/north", f'{{"value":{value}}}')
        user(f"shows lock.north_bolt {lock} - - north")
        user(f"shows valve.north_tap {valve_and_cover} - - north")
        user(f"shows cover.north_blind {valve_and_cover} - - north")
    claim("a lock, a valve and a cover show a bool, and None is unknown where Home Assistant allows that")


def test_a_function_uses_the_rest_api(bed, house, user):
    def has_seen(text):
        return house.run("why", "home/door", "porch", "--find", text).returncode == 0

    port = bed.port()
    user(f"serves {port} {bed.directory}/token")
    os.environ.update(
        HA_URL=f"http://127.0.0.1:{port}", HA_TOKEN=(bed.directory / "token").read_text().strip()
    )
    device = '"device":{"identifiers":"porch","name":"porch"}'
    lamp = f'{{"name":null,"unique_id":"porch","command_topic":"porch/set",{device}}}'
    house.publish("homeassistant/light/porch/config", lamp, "-r")
    user("shows light.porch unknown - - porch")

    house.save_recipe("Home Assistant's entities and services")
    # A busy machine may need longer than the recipe's timeout.
    house.change("app.py", "timeout=5", "timeout=60")
    house.start("contacts/+")

    user("sets sun.sun above_horizon")
    house.publish("contacts/porch", "open")
    until("the recipe has read the sun", lambda: has_seen("above_horizon"))
    assert not has_seen("light.porch"), "the recipe turns the light on by day"
    user("sets sun.sun below_horizon")
    house.publish("contacts/porch", "open")
    user("shows light.porch on - - porch")
    assert has_seen("below_horizon")
    claim("a function reads an entity and calls a service through the REST API")

    user("call turn_off light.porch")
    user("shows light.porch off - - porch")
    user.process.send_signal(signal.SIGSTOP)
    house.publish("contacts/porch", "open")
    until("the recipe asks", lambda: "sun.sun" in house.node.ask("timers"))
    house.node.kill()
    user.process.send_signal(signal.SIGCONT)
    house.start("contacts/+")
    user("shows light.porch on - - porch")
    claim("a question to Home Assistant outlasts a kill of the node")


def test_a_switch_through_a_correction_a_power_cut_and_a_removal(house, user):
    broker = house.broker
    broker.settings += "persistence true\n"
    broker.restart()
    house.save_recipe("A switch that pauses an automation")
    house.start("zigbee2mqtt/+/sensor", "home/+/automatic/set")

    house.publish("zigbee2mqtt/loft/sensor", '{"humidity":60}')
    user("shows switch.loft_automatic on - - loft")
    user("call turn_off switch.loft_automatic")
    user("shows switch.loft_automatic off - - loft")
    house.run("state", "set", "home/fan", "loft", "automatic", "true").check_returncode()
    user("shows switch.loft_automatic on - - loft")
    claim("a settable field is a switch, and shows a correction")

    broker.process.send_signal(signal.SIGUSR1)
    until("the broker has saved", (broker.folder / "mosquitto.db").exists)
    user("call turn_off switch.loft_automatic")
    user("shows switch.loft_automatic off - - loft")
    kill(broker.process)
    user("shows switch.loft_automatic unavailable - - loft")
    broker.start()
    until("the broker has the new value", lambda: house.retained("home/loft/automatic") == "false\n")
    user("shows switch.loft_automatic off - - loft")
    claim("the switch stays true through the broker's power cut")

    house.run("state", "delete", "home/fan", "loft", "--yes").check_returncode()
    user("lacks switch.loft_automatic")
    house.node.kill()
    house.start("zigbee2mqtt/+/sensor")
    user("reload")
    house.publish("zigbee2mqtt/shed/sensor", '{"humidity":60}')
    user("shows switch.shed_automatic on - - shed")
    user("lacks switch.loft_automatic")
    claim("a removed device stays away after both sides have restarted")
