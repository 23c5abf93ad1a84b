"""What the twins of home.py are sent, before and after one of them moves."""

import pathlib
import shutil
import time
from collections.abc import Callable

import pages
from processes import Bed, claim, until
from twins import Twins

HERE = pathlib.Path(__file__).resolve().parent
RECIPE = "Replace a schedule for all ids"
LAST_TICK = '    @on_schedule(at="start")\n'
# The delay of the timers that wait during the move. It leaves a busy machine time to move and to cancel them.
PENDING_SECONDS = 150
SAMPLE = {
    "PM2.5": 7.5,
    "raw": "Zm9n",
    "price": "0.10",
    "at": "2026-07-01T12:00:00",
    "day": "2026-07-01",
    "wake": "06:30",
    "span": 90,
    "mode": "eco",
    "side": "left",
    "pair": [1, "ON"],
    "level": "unavailable",
    "extra": {"Köln": [None]},
}


def install(bed: Bed) -> str:
    """Writes the application, whose doors have a schedule for all ids. Returns its module."""
    shutil.copy(HERE / "home.py", bed.directory)
    carts = (HERE.parent / "endings/app.py").read_text()
    bed.write("sessions.py", replaced(carts, 'app = App("home", zone="UTC")', "from door import app"))
    schedules = (pages.GUIDE / "schedules.md").read_text(encoding="utf-8")
    bed.write("door.py", schedules.split("```python\n")[1].split("```")[0])
    return (HERE / "home.yaml").read_text()


def replaced(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, old
    return text.replace(old, new)


def follow_recipe(twins: Twins) -> None:
    """Here a day lasts five seconds, and a day without an opening has no report."""
    twins.expect("said/boot started")
    twins.send("door/old", "open", "report/old opened")
    node = twins.moved.node
    refusal = twins.bed.run(node.program, "flink", "files", "refused", "--data", node.name)
    assert refusal.returncode == 1 and f"flink.md#{RECIPE.lower().replace(' ', '-')}" in refusal.stderr, (
        refusal
    )

    recipe = pages.block("flink.md", RECIPE, "python", 1)
    recipe = replaced(recipe, "self.at(datetime.combine(tomorrow, time()))", "self.after(5)")
    recipe = replaced(recipe, 'self.report(f"openings', 'self.today and self.report(f"openings')
    recipe = replaced(recipe, 'App("home"', 'App("home", processes=2')
    twins.restart(lambda: twins.bed.write("door.py", recipe))
    twins.expect("report/old openings: 1")
    twins.expect("said/boot started", 2)

    twins.restart(lambda: twins.bed.write("door.py", replaced(recipe, LAST_TICK, "")))
    twins.expect("said/boot started", 3)
    claim("a schedule for all ids is refused with a link to the recipe, whose last tick starts the timers")


def use_features(twins: Twins, turn: int) -> None:
    """Each turn continues the objects of the turn before, and creates some."""
    use_windows(twins, turn)
    use_questions(twins, turn)
    repeat_requests(twins, turn)
    twins.send("in/house/await-tick", "now", "said/house tick")
    for door in ("old", f"new{turn}"):
        twins.send(f"door/{door}", "open", f"report/{door} openings: 1")

    for room in ("hall", f"Küche{turn}"):
        use_room(twins, room, turn)
    twins.send("in/stairs/motion", "now", "light/stairs/lit false")


def use_room(twins: Twins, room: str, turn: int) -> None:
    said = f"said/{room}"
    twins.send(f"in/{room}/sample", SAMPLE, said, f"paced/{room}", f"hub/{room}/sample")
    twins.send(f"room/{room}/target/set", 21 + turn, f"room/{room}/target {21 + turn}")
    twins.send(f"in/{room}/desk_switch", {"battery": 9})
    twins.send(f"in/{room}/desk_switch", {"state": "ON"}, f"{said} switched")
    twins.send("in/radio/badge", {"room": room, "guest": "ada"}, "said/house guests:")
    twins.send(f"remote/{room}/badge", {"guest": f"guest{turn}"}, "said/house guests:")
    twins.send(f"in/{room}/archive", "this", f"{said} Kafka")

    twins.send(f"in/{room}/sample", {**SAMPLE, "mode": "unknown"})
    twins.send(f"in/{room}/fail", "rejected")
    twins.send(f"in/{room}/fail", "raised")
    twins.send(f"in/{room}/clean", "now", f"{said} clean")
    assert twins.request(f"chamber/{room}/total", {"factor": 2}).endswith(" 200")
    assert twins.request(f"chamber/{room}/total", {"factor": -1}).endswith(" 500")


def use_windows(twins: Twins, turn: int) -> None:
    """Each reading waits for the one before, because on Flink it would overtake a closed window."""
    for hour in (2 * turn, 2 * turn + 1):
        closed = ["meter/main/hours", "meter/main/listed", "meter/main/sliding"] if hour else []
        for minute, awaited in ((20, closed), (50, [])):
            reading = {"value": hour + minute, "at": f"2026-01-05T{hour:02}:{minute}:00"}
            twins.send("in/main/reading", reading, "said/main read", *awaited)
    twins.send("in/main/reading", {"value": 1, "at": "2026-01-05T00:00:00"}, "said/main late")


def use_questions(twins: Twins, turn: int) -> None:
    reply = twins.request("order/ada/place", {"stocks": ["tea", "empty", "broken"]})
    assert f'"{3 * (turn + 1)}"' in reply and reply.count("rejected: True") == 2, reply
    twins.send("in/ada/pay", 3600, "said/ada bank answered")
    twins.send("in/ada/knock", "now", "said/ada closed failed")


def repeat_requests(twins: Twins, last_turn: int) -> None:
    """Sends each request of this turn twice, and repeats those of the earlier turns."""
    for turn in [*range(last_turn + 1), last_turn]:
        for ending, start, status in (
            ("reply", f"{4 * turn + 1}", 200),
            ("refusal", f"not {4 * turn + 2}", 409),
            ("failure", "the request failed", 500),
            ("later reply", f"{4 * turn + 3}", 200),
            ("later refusal", f"not {4 * turn + 4}", 409),
            ("later failure", "the request failed", 500),
        ):
            reply = twins.request("desk/ada/rent", {"ending": ending}, key=f"{ending}-{turn}")
            assert reply.startswith(start) and reply.endswith(f" {status}"), (ending, turn, reply)
    claim("a repeated request gets its first reply, refusal or failure, also from a continuation")


def set_timers(twins: Twins, group: str) -> None:
    for fate in ("removed", "reborn", "calmed", "replaced"):
        twins.send(f"in/{group}-{fate}/watch", PENDING_SECONDS)
    twins.send(f"in/{group}-kept/watch", PENDING_SECONDS + 5, f"said/{group}-kept watching")


def change_timers(twins: Twins, group: str) -> None:
    twins.send(f"in/{group}-removed/retire")
    twins.send(f"in/{group}-reborn/retire")
    twins.send(f"in/{group}-reborn/watch", 1)
    twins.send(f"in/{group}-replaced/watch", 1)
    twins.send(f"in/{group}-calmed/calm", "now", f"said/{group}-calmed calm")


def move_with_timers(twins: Twins, move: Callable[[], None]) -> None:
    set_timers(twins, "early")
    move()
    change_timers(twins, "early")
    assert not twins.stayed.count("said/early-removed-peer"), "the move took longer than the timers"

    set_timers(twins, "late")
    change_timers(twins, "late")


def check_timers(twins: Twins) -> None:
    for group in ("early", "late"):
        twins.expect(f"said/{group}-kept last")
        twins.expect(f"said/{group}-removed-peer peer")
        assert twins.moved.count(f"said/{group}-removed") == 2, f"{group}-removed has come back"
    claim("a removed object loses its own timers, also keyed and moved ones, but not one for another object")


def end_sessions(twins: Twins) -> None:
    for session in (1, 2):
        for verb, number in (("use", 2), ("buy", 5 * session), ("end", session)):
            twins.send("carts", {"cart": "ada", "verb": verb, "number": number})
        twins.expect(f"bill/ada {session}: {2 + 5 * session}")
    claim("a session that ends is billed with its last window and the answer to that window's question")


def move_and_continue(twins: Twins, move: Callable[[], None]) -> None:
    twins.send("in/staying/visit", PENDING_SECONDS, "said/staying visiting")
    move_with_timers(twins, move)
    twins.send("in/leaving/visit", PENDING_SECONDS)
    twins.send("in/leaving/leave")
    twins.send("in/clock/await-tick")
    use_features(twins, 1)
    end_sessions(twins)

    check_timers(twins)
    for awaited in (
        "said/clock tick",
        "said/staying served:",
        "said/leaving stayed",
        "guest/staying/here false",
    ):
        twins.expect(awaited)
    twins.restart(lambda: None)
    twins.expect("said/boot started", 4)
    assert twins.request("chamber/hall/total", {"factor": 1}) == "2 200"
    repeat_requests(twins, 1)


def check_differences(twins: Twins) -> None:
    """Both nodes are off while a timer is due. It fires on Flink, whose question then expires in Kafka."""
    twins.send("in/bob/pay-later", 30, "said/bob planned")
    twins.restart(lambda: time.sleep(45))
    twins.moved.await_count("said/bob bank failed", 1)
    twins.send("in/bob/pay", 3600)
    twins.moved.await_count("said/bob bank answered", 1)
    assert [path for path, _ in twins.moved.web.counted.values()].count("/bank/bob") == 1
    claim("a question that has timed out while the node was off is not sent")

    node = twins.moved.node
    for command in ("state list", "state export home/sensor", "call home/sensor a calm", "why", "timers"):
        refusal = twins.bed.run(node.program, *command.split(), "--data", node.name)
        assert "moved to Flink" in refusal.stdout + refusal.stderr, refusal

    twins.send("in/ada/knock", "now", "said/ada closed failed")
    until("the node reports the failed question", lambda: "to home/closed failed" in node.ask("status"))
    status = " ".join(node.ask("status").split())
    assert "fogfun why" not in status, status
    claim("`state`, `call`, `why` and `timers` say that the application has moved; `status` advises no `why`")
