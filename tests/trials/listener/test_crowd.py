"""1,000 connections at one node with the default board, through kills."""

import asyncio
import random
import resource

import pytest
from counting import LOOPBACK, Books, Counting
from device import Device
from processes import claim, until_async

DEVICES = 1_000
# The default of `memory_bytes`, and the least default of `queueBytesMax`.
MEMORY_BYTES, QUEUE_BYTES = 64 << 20, 16 << 20
# Records that a device may have without their results.
UNDER_WAY_MAX = 5
FLOOD_RECORD_BYTES = 32 << 10
FLOOD_RECORDS = 8 * QUEUE_BYTES // FLOOD_RECORD_BYTES


class Sensor(Device):
    def __init__(self, number):
        name, qos = f"sensor-{number}", 1 if number % 3 == 0 else 2
        self.books = Books(name, qos)
        super().__init__(name, f"+/{name}", self.books.note, level=4 + number % 2, qos=qos)

    def measure(self):
        self.publish(f"in/{self.name}", str(self.published + 1))

    def under_way(self):
        return self.published - (self.books.results[-1][1] if self.books.results else 0)


class Reader(Device):
    """Notes the number at the start of each record of the flood."""

    def __init__(self, name, is_persistent):
        self.numbers = []
        super().__init__(
            name, "flood", lambda _, text: self.numbers.append(int(text)), is_persistent=is_persistent
        )


class Crowd:
    def __init__(self, node, tasks):
        self.node, self.tasks = node, tasks
        self.sensors = [Sensor(number) for number in range(DEVICES)]
        self.deaths = self.peak_bytes = 0

    async def connect(self, devices):
        for device in devices:
            self.tasks.create_task(device.run(self.node.port))
        await until_async("all are subscribed", lambda: all(device.is_subscribed for device in devices))

    def stir(self):
        """Some sensors publish, and some of those die with their record under way."""
        for sensor in random.sample(self.sensors, 20):
            if sensor.under_way() < UNDER_WAY_MAX:
                sensor.measure()
                if sensor.is_connected and random.random() < 0.05:
                    asyncio.get_running_loop().call_later(random.uniform(0, 0.01), sensor.die)
                    self.deaths += 1
        self.peak_bytes = max(self.peak_bytes, self.node.figure("status", "RssAnon"))

    def results(self):
        return sum(len(sensor.books.results) for sensor in self.sensors)

    async def work(self, results):
        goal = self.results() + results
        await until_async("results arrive", lambda: self.stir() or self.results() >= goal)

    async def check_books(self):
        # The last deaths are still due.
        await asyncio.sleep(0.01)
        await until_async("all are connected at once", lambda: all(it.is_connected for it in self.sensors))
        for sensor in self.sensors:
            sensor.measure()
        for it in self.sensors:
            await until_async(
                f"{it.name} has all", lambda it=it: it.books.has(it.published) and not it.unanswered
            )
            it.books.check(it.published)

    async def check_kills(self, kills):
        await self.connect(self.sensors)
        for _ in range(kills):
            await self.work(random.randint(DEVICES, 4 * DEVICES))
            self.node.crash()
        await self.check_books()
        claim(
            f"{DEVICES} clients die {self.deaths} times, the node {kills} times: all have their "
            f"{self.results()} results, with QoS 2 once, with QoS 1 at least once"
        )

    async def check_slow_subscribers(self):
        quick, slow = Reader("quick", True), [Reader("slow-persistent", True), Reader("slow-clean", False)]
        source = Device("source", "nothing", None)
        await self.connect([quick, *slow, source])
        for reader in slow:
            reader.transport.pause_reading()

        def flood():
            if source.published < min(len(quick.numbers) + 32, FLOOD_RECORDS):
                self.stir()
                for _ in range(32):
                    source.publish("flood", str(source.published + 1).ljust(FLOOD_RECORD_BYTES))
            return len(quick.numbers) >= FLOOD_RECORDS

        await until_async("the quick subscriber has the flood", flood)
        assert quick.numbers == list(range(1, FLOOD_RECORDS + 1))
        await self.check_books()
        for reader in slow:
            reader.transport.resume_reading()
            await until_async(f"{reader.name} has the newest", lambda it=reader: FLOOD_RECORDS in it.numbers)
            assert reader.numbers == sorted(set(reader.numbers)), f"{reader.name} has {reader.numbers}"
            lost, counted = FLOOD_RECORDS - len(reader.numbers), self.node.dropped_for(reader.name)
            assert 0 < lost == counted, f"{reader.name} has lost {lost} records, and status counts {counted}"
        claim(
            "subscribers that do not read lose their oldest records, as status counts; no other client does"
        )

    def check_memory(self):
        assert self.peak_bytes <= MEMORY_BYTES, f"the node took {self.peak_bytes} bytes"
        claim(f"the node's own memory was at most {self.peak_bytes >> 20} of {MEMORY_BYTES >> 20} MiB")


async def check_crowd(node, kills):
    async with asyncio.TaskGroup() as tasks:
        crowd = Crowd(node, tasks)
        await crowd.check_kills(kills)
        crowd.check_memory()
        await crowd.check_slow_subscribers()
        crowd.check_memory()
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()


@pytest.mark.listener
def test_a_crowd_keeps_exact_books_through_three_kills(bed, counting):
    try_crowd(bed, counting, kills=3)


@pytest.mark.crowd
@pytest.mark.hours
def test_a_crowd_keeps_exact_books_through_many_kills(bed, counting, length):
    try_crowd(bed, counting, kills=length(200, 10))


def try_crowd(bed, program, *, kills):
    # The first node inherits Debian's usual limit of open files, which is too low, and must raise it.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1_024, files_max))
    node = Counting(bed, program, keys=f"{LOOPBACK}, queueBytesMax: {QUEUE_BYTES}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (2 * DEVICES, files_max))
    asyncio.run(check_crowd(node, kills))
