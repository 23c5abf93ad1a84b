"""Fields, inputs, timers and outputs of classes, in the harness."""

from __future__ import annotations

import asyncio
import enum
import unittest
import warnings
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, ClassVar, Literal

import fogfun
from fogfun import (
    App,
    Field,
    Function,
    Output,
    Reject,
    Tick,
    Window,
    on,
    on_kafka,
    on_message,
    on_request,
    on_schedule,
    on_window,
)
from fogfun._application.wiring import wiring
from fogfun.testing import Harness
from statefun import Context, Message
from statefun.request_reply_pb2 import TypedValue

app = App("home", zone="Europe/Berlin")


class Mode(enum.Enum):
    ECO = "eco"
    HOT = "hot"


@dataclass
class Load:
    began: datetime
    mode: Mode = Mode.ECO
    parts: list[Load] = field(default_factory=list)


class Washer(Function, app=app):
    IDLE_WATTS: ClassVar[int] = 5
    loads: list[Load] = Field([])
    limit: int | None = 3
    watts: float | None = Field(None, expires=60)
    is_running: bool = Field(False, publish="washer/{id}/running", home_assistant={})
    costs: dict[date, tuple[Decimal, timedelta]] = Field({})
    codes: set[int] = Field(set())
    photo: bytes = b""
    anything: Any = None

    @on("zigbee2mqtt/{id}_plug", retained="ignored")
    def plug(self, *, power: float, mode: Mode = Mode.ECO) -> None:
        self.watts = power
        if power > self.IDLE_WATTS:
            if not self.is_running:
                self.loads.append(Load(self.now, mode))
            self.is_running = True
            self.after(180).done()

    def done(self) -> None:
        self.is_running = False
        Phone.of().notify(self.id, load=self.loads[-1])

    @on("run/{id}")
    def run(self, code: str) -> None:
        exec(code)


class Phone(Function, app=app, id="ada"):
    push = Output("http://127.0.0.1:1/{id}", str)
    lamp = Output("lamps/{room}/set", dict)

    async def notify(self, washer: str, load: Load) -> None:
        await asyncio.sleep(0)
        self.push(f"{washer}: {load.mode.name} since {load.began:%H:%M}")
        await self.after(1).blink(washer)

    async def blink(self, room: str) -> None:
        self.lamp({"effect": "blink"}, room=room)

    @on("forget")
    def forget(self) -> None:
        self.blink("hall")  # type: ignore[unused-coroutine]


class Counting(Function):
    count: int = 0
    seen = Output("seen/{id}", str)

    @on("gate/{floor}/{id}")
    def passed(self, floor: int, way: Literal["in", "out"]) -> None:
        self.count += floor


class CarPark(Counting, app=app):
    def passed(self, floor: int, way: Literal["in", "out"]) -> None:
        super().passed(floor, way)
        self.hours.add(floor)

    @on_window(timedelta(hours=1))
    def hours(self, hour: Window) -> None:
        self.seen(f"{hour.sum} of {self.count}")

    @on_schedule(at="23:00")
    def closing(self, tick: Tick) -> None:
        self.seen(f"closed at {tick.time:%H}")

    @on_request
    def reserve(self, *, plate: str, minutes: int) -> dict[str, int]:
        self.after(60 * minutes, key=plate).done(plate)
        return {"minutes": minutes}

    @on_request
    def stay(self, *, hours: int) -> dict[str, Any]:
        return {"stay": timedelta(hours=hours)}

    def book(self, plates: list[str]) -> None:
        for plate in plates:
            self.at(time(13), key=plate).done(plate)

    @on("arrived", id="{/park}")
    def arrived(self, *, plate: str, time: datetime | None = None) -> None:
        self.cancel(self.done, key=plate)
        self.seen(str(time and self.now - time))

    def done(self, plate: str) -> None:
        self.seen(plate[:3])

    @on_kafka("arrived.v2")
    def streamed(self, is_open: bool) -> None:
        self.seen(f"open: {is_open}")

    @on("level/{id}")
    def level(self, level: float | str) -> None:
        self.seen(repr(level))

    @on_message
    def other(self, text: str) -> None:
        self.seen(text)


@app.bind("old/echo")
def echo(context: Context, message: Message) -> None:
    fogfun.send(context, "home/car_park", "x", fogfun.value(message))


class Classes(unittest.TestCase):
    def test_a_field_and_the_storage_share_their_state_within_a_call(self) -> None:
        shared = App("shared")

        class Meter(Function, app=shared):
            count: int = 0
            total: int = 0

            @on("meter/{id}")
            def reading(self) -> None:
                self.count += 10
                self.context.storage.total = self.context.storage.count
                self.total += 1

        harness = Harness(shared)
        harness.publish("meter/a", "")
        self.assertEqual(harness.state(Meter, "a", "total"), 11)

    def setUp(self) -> None:
        self.harness = Harness(app, start=datetime(2027, 1, 4, 12))

    def run_in_washer(self, code: str) -> list[Any]:
        return self.harness.publish("run/x", code).published

    def test_a_timer_a_message_and_an_async_method_follow_a_record(self) -> None:
        effects = self.harness.publish("zigbee2mqtt/x_plug", {"power": 900, "mode": "hot"})
        self.assertEqual(effects.published, [("washer/x/running", True)])
        self.harness.advance(120)
        self.assertEqual(self.harness.publish("zigbee2mqtt/x_plug", {"power": 80}).published, [])
        stopped, pushed, blinked = self.harness.advance(600).published
        self.assertEqual((stopped.value, stopped.time.time()), (False, time(12, 5)))
        self.assertEqual(pushed, ("home/push", "x: HOT since 12:00"))
        self.assertEqual(blinked, ("lamps/x/set", '{"effect": "blink"}'))

    def test_fields_come_back_as_they_were(self) -> None:
        for name, code in [
            ("loads", "[Load(datetime(2027, 1, 1), parts=[Load(datetime(2027, 1, 2).astimezone())])]"),
            ("limit", "None"),
            ("limit", "0"),
            ("watts", "0.0"),
            ("costs", "{date(2027, 1, 1): (Decimal('0.10'), timedelta(hours=2))}"),
            ("codes", "{3, 1}"),
            ("photo", "bytes([0, 255])"),
            ("anything", "{'a': [1, None]}"),
        ]:
            self.run_in_washer(f"self.{name} = {code}")
            self.assertEqual(self.harness.state(Washer, "x", name), eval(code))

    def test_a_change_in_place_is_stored_and_leaves_the_default_alone(self) -> None:
        self.run_in_washer("self.codes.add(7)")
        self.assertEqual([self.harness.state(Washer, id, "codes") for id in "xy"], [{7}, set()])

    def test_a_field_that_is_deleted_or_has_expired_has_its_default(self) -> None:
        self.harness.set_state(Washer, "x", "limit", 9)
        self.run_in_washer("self.watts = self.limit; del self.limit; assert self.limit == 3")
        self.assertEqual(self.harness.state(Washer, "x", "watts"), 9)
        self.harness.advance(60)
        self.assertEqual([self.harness.state(Washer, "x", name) for name in ("watts", "limit")], [None, 3])

    def test_a_published_field_appears_with_the_first_call(self) -> None:
        self.assertEqual(self.run_in_washer("pass"), [("washer/x/running", False)])
        self.assertEqual(self.run_in_washer("self.is_running = False"), [])

    def test_mistakes_in_a_method_name_their_cause(self) -> None:
        for code, expected in [
            ("self.wats = 1", "Washer has no field `wats`"),
            ("self.IDLE_WATTS = 1", "no field `IDLE_WATTS`"),
            ("self.is_running = None", "`is_running` must be a bool"),
            ("self.watts = True", "`watts` must be a number"),
            ("self.loads.append(Load('now'))", r"`loads\[0\].began` must be a `datetime`"),
            ("self.anything = {1: 2}", "only strings as keys"),
            ("self.after(1).done(2)", "too many"),
            ("Phone.of().blink()", "missing a required argument"),
            ("Phone.of().blink(5)", "`room` must be a string"),
            ("Washer.of('y').watts", "not a method"),
            ("Washer.of().done()", "needs a string as the id"),
            ("Washer()", r"Washer.of\(id\)"),
            ("self.cancel('done')", "takes the timer's method"),
            ("self.after(1).don()", "Washer has no method `don`. Its methods are .*'done'"),
            ("Phone.of().push('x')", "`push` is an output: call a method"),
            ("self.done = True", "`done` is a method"),
            ("self.at('07:00')", "needs a datetime"),
        ]:
            with self.subTest(code), self.assertRaisesRegex((TypeError, AttributeError), expected):
                self.run_in_washer(code)

    def test_a_plain_method_stays_off_the_event_loop_of_async_methods(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "no running event loop"):
            self.run_in_washer("asyncio.get_running_loop()")

    def test_a_forgotten_await_fails_the_call(self) -> None:
        with warnings.catch_warnings(record=True), self.assertRaisesRegex(TypeError, "never awaited"):
            self.harness.publish("forget")

    def test_a_record_without_the_field_is_skipped(self) -> None:
        payloads: list[Any] = [{"battery": 9}, {"power": None}, '{"power": nan}', [], "null"]
        for payload in payloads:
            effects = self.harness.publish("zigbee2mqtt/x_plug", payload)
            self.assertEqual(effects.published, [])
            self.assertRegex(effects.skipped[0], "zigbee2mqtt/x_plug: Washer.plug needs `power`")

    def test_a_union_takes_a_number_or_a_word(self) -> None:
        for payload, expected in [("2", "2.0"), ("unavailable", "'unavailable'"), ("nan", "'nan'")]:
            self.assertEqual(self.harness.publish("level/x", payload).published, [("seen/x", expected)])

    def test_a_wrong_type_is_a_dead_letter_that_names_the_field(self) -> None:
        for topic, payload, expected in [
            ("zigbee2mqtt/x_plug", {"power": "off"}, "`power` must be a number, but is 'off'"),
            ("zigbee2mqtt/x_plug", {"power": 9, "mode": []}, "`mode` must be 'eco' or 'hot'"),
            ("gate/top/x", "in", "`floor` must be a whole number"),
            ("gate/1/x", {"way": "in"}, r"write `\*` before the parameter"),
        ]:
            with self.subTest(expected), self.assertRaisesRegex(Reject, expected):
                self.harness.publish(topic, payload)

    def test_the_harness_refuses_what_no_ingress_would_pass_on(self) -> None:
        self.assertEqual(self.harness.publish("zigbee2mqtt/x_plug", {"power": 9}, retained=True).egress, [])
        for topic, payload in [("zigbee2mqtt/x", "{}"), ("zigbee2mqtt/x_plug", "{"), ("arrived", "{}")]:
            with self.assertRaisesRegex(ValueError, topic):
                self.harness.publish(topic, payload)

    def test_no_value_from_outside_chooses_a_method(self) -> None:
        for typename, content in [
            ("fogfun.types/call", b'{"method": "done", "args": ["abc"]}'),
            ("fogfun.types/windows-message", b'{"windows": "hours", "due": 1}'),
        ]:
            value = TypedValue(typename=typename, has_value=True, value=content)
            for caller in [None, ("fogfun/http", "1")]:
                with self.assertRaises(Reject):
                    self.harness._call(Message("home/car_park", "x", value), caller)
        with self.assertRaisesRegex(ValueError, "no method with `@on_request`"):
            self.harness.request("/home/car_park/x/done")

    def test_inherited_inputs_fill_windows_and_schedules_reach_each_object(self) -> None:
        self.harness.publish("gate/2/x", "in")
        self.harness.publish("gate/3/x", "in", properties=[("long", "-" * 200)])
        effects = self.harness.advance(timedelta(days=1), schedules=True)
        self.assertEqual(effects.published, [("seen/x", "5.0 of 5"), ("seen/x", "closed at 23")])

    def test_each_key_has_its_own_timer(self) -> None:
        for plate in ["abc", "def" * 50, "ghi" * 50]:
            effects = self.harness.request("/home/car_park/x/reserve", {"plate": plate, "minutes": "5"})
            self.assertEqual(effects.reply, {"minutes": 5})
        arrival = {"park": "x", "plate": "def" * 50, "time": "2027-01-04 11:59"}
        self.assertEqual(self.harness.publish("arrived", arrival).published, [("seen/x", "0:01:00")])
        self.assertEqual(self.harness.advance(300).published, [("seen/x", "abc"), ("seen/x", "ghi")])

    def test_each_target_has_its_own_timer(self) -> None:
        self.run_in_washer("for id in 'xyz': CarPark.of(id).at(time(13)).done('abc')")
        self.run_in_washer("self.cancel(CarPark.of('y').done); self.cancel(self.done)")
        self.assertEqual(self.harness.advance(3600).published, [("seen/x", "abc"), ("seen/z", "abc")])

    def test_each_key_has_its_own_timer_for_a_time_of_day(self) -> None:
        self.run_in_washer("for key in ['abc', 'def']: CarPark.of('x').at(time(13), key=key).done(key)")
        self.harness.call(CarPark, "y", "book", plates=["ghi", "jkl"])
        expected = [("seen/x", "abc"), ("seen/x", "def"), ("seen/y", "ghi"), ("seen/y", "jkl")]
        self.assertCountEqual(self.harness.advance(3600).published, expected)

    def test_each_class_on_a_kafka_topic_is_its_target(self) -> None:
        shared = App("shared")

        class Meter(Function, app=shared):
            @on_kafka("readings")
            def add(self, kwh: float) -> None:
                pass

        class Bill(Function, app=shared):
            @on_kafka("readings")
            def charge(self, kwh: float) -> None:
                pass

        self.assertIn("targets: [shared/meter, shared/bill]", wiring(shared, "app.py"))

    def test_a_timedelta_in_a_result_keeps_its_days(self) -> None:
        effects = self.harness.request("/home/car_park/x/stay", {"hours": 49})
        self.assertEqual(effects.reply, {"stay": 49 * 3600})

    def test_a_field_with_capitals_has_a_state_in_lower_case(self) -> None:
        shared = App("shared")

        class Meter(Function, app=shared):
            kWh: float = 0.0

            @on("meter/{id}")
            def reading(self, added: float) -> None:
                self.kWh += added

        harness = Harness(shared)
        harness.publish("meter/a", 1.5)
        self.assertEqual(harness.state(Meter, "a", "kWh"), 1.5)
        self.assertIsNotNone(harness.state("shared/meter", "a", "kwh"))

    def test_the_harness_calls_a_method_by_its_name(self) -> None:
        effects = self.harness.call(Phone, "ada", "notify", "x", load=Load(datetime(2027, 1, 1, 7)))
        self.assertEqual(effects.published, [("home/push", "x: ECO since 07:00")])
        with self.assertRaisesRegex(AttributeError, "Phone has no method `ring`"):
            self.harness.call(Phone, "ada", "ring")

    def test_in_a_backlog_a_record_overtakes_the_message_of_an_earlier_one(self) -> None:
        with self.harness.downtime(60) as later:
            self.run_in_washer("CarPark.of('x').done('abc')")
            direct = self.harness.publish("level/x", "low")
        self.assertEqual(direct.published + later.published, [("seen/x", "'low'"), ("seen/x", "abc")])

    def test_a_long_token_begins_with_its_types_and_cancels_that_of_an_earlier_version(self) -> None:
        effects = self.harness.publish("arrived", {"park": "x", "plate": "a" * 70})
        self.assertEqual(effects.cancelled[0], "home/car_park.done:" + "a" * 70)
        self.assertRegex(effects.cancelled[1], r"^home/car_park\.#\w{24}$")

    def test_kafka_and_functions_of_the_sdk_reach_their_methods(self) -> None:
        self.assertEqual(
            self.harness.publish("arrived.v2", "ON", key="x").published, [("seen/x", "open: True")]
        )
        self.assertIn(
            ("seen/x", "hi"), self.run_in_washer("fogfun.send(self.context, 'old/echo', 'x', 'hi')")
        )


class Expiry(unittest.TestCase):
    def setUp(self) -> None:
        pets = App("pets")

        class Cat(Function, app=pets):
            is_fed: bool = Field(False, expires=60, publish="fed/{id}")
            grams: int | None = Field(None, expires=100, publish="grams/{id}")

            @on("bowl/{id}")
            def ate(self, grams: int) -> None:
                self.is_fed = grams > 0
                self.grams = grams or None

            @on("flap/{id}")
            def came(self) -> None:
                pass

            @on("early/{id}")
            def hasten_timer(self) -> None:
                self.after(0, key="grams")._expired("grams")

        self.harness = Harness(pets)
        self.harness.publish("bowl/x", 20)

    def test_a_field_is_published_when_its_last_assignment_expires(self) -> None:
        self.harness.advance(30)
        self.harness.publish("bowl/x", 20)
        self.assertEqual(self.harness.advance(59).published, [])
        self.harness.publish("flap/x")
        self.assertEqual(self.harness.advance(1).published, [("fed/x", False)])
        self.assertEqual(self.harness.advance(40).published, [("grams/x", None)])
        self.assertEqual(self.harness.advance(1000).published, [])

    def test_a_field_that_was_reset_is_not_published_again(self) -> None:
        self.harness.publish("bowl/x", 0)
        self.assertEqual(self.harness.advance(1000).published, [])

    def test_an_early_timer_waits_for_the_state(self) -> None:
        self.harness.publish("early/x")
        self.assertEqual(self.harness.advance(99).published, [("fed/x", False)])
        self.assertEqual(self.harness.advance(1).published, [("grams/x", None)])

    def test_a_default_is_published_once_however_long_it_stays(self) -> None:
        published = []
        for _ in range(3):
            published += self.harness.publish("flap/y").published + self.harness.advance(120).published
        self.assertEqual([it for it in published if it.topic == "fed/y"], [("fed/y", False)])
        self.assertEqual(self.harness.publish("flap/x").published, [])

    def test_a_downtime_publishes_each_expiry_once(self) -> None:
        with self.harness.downtime(1000) as overdue:
            queued = self.harness.publish("flap/x")
        self.assertEqual(queued.published + overdue.published, [("fed/x", False), ("grams/x", None)])


class WebServices(unittest.TestCase):
    def test_an_output_takes_the_keys_of_its_egress_and_leaves_out_nan(self) -> None:
        metering = App("metering")

        class Meter(Function, app=metering):
            points = Output("http://db/", dict, format="influx", refused=[403], give_up_after="1 d")

            @on("meter/{id}")
            def reading(self, watts: str) -> None:
                self.points({"measurement": "m", "fields": {"a": 1, "b": float(watts)}})

        sent = Harness(metering).publish("meter/x", "nan").egress
        self.assertEqual(sent[0][1]["fields"], {"a": 1, "b": None})
