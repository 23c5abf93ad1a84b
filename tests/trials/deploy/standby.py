"""A standby holds the shared address, and fails. Subscribers must see only the wills of devices that die."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable, Iterator

from engines import Engine, until
from holders import HERE, SHARED, Devices, await_cluster, holder, move_address
from logins import WithDocker
from user import PATIENCE_SECONDS, User, claim

# After a takeover, a device has this long to return before its will is due (docs/reference/listener.md).
TAKEOVER_WILL_SECONDS = 60
# The wills of all connections through one board are due at about the same time.
MARGIN_SECONDS = 5

Seen = dict[str, list[str]]


class Room:
    """The devices of wills.py."""

    def __init__(self, user: User, name: str) -> None:
        self.process = user.laptop.start(f"exec python3 {HERE}/wills.py {SHARED} {name}")
        self.await_seen("five devices are online", lambda seen: sum(map(len, seen.values())) >= 5)

    def ask(self, method: str) -> Seen:
        assert self.process.stdin and self.process.stdout
        print(method, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line.startswith("{"), line + self.process.communicate()[0]
        return json.loads(line)

    def await_seen(self, what: str, is_so: Callable[[Seen], bool]) -> None:
        try:
            until(what, lambda: is_so(self.ask("look")), seconds=PATIENCE_SECONDS, pause=1)
        except TimeoutError as error:
            raise AssertionError(self.ask("look")) from error

    def close(self) -> None:
        self.process.communicate()


def bad_days_of_standby(user: User, devices: Devices) -> None:
    give_address_to_standby(user)
    with contextlib.closing(Room(user, "healthy")) as room:
        healthy_board(room)

    for name, event in FAILURES.items():
        board = give_address_to_standby(user)
        devices.check(f"the address is on the standby {board.name}")
        with contextlib.closing(Room(user, event.__name__)) as room:
            room.ask("kill_pump_and_window")
            with event(user, board):
                room.await_seen("the dead devices' wills are published", has_wills_of_dead)
                time.sleep(MARGIN_SECONDS)
            await_cluster(user)
            assert_only_dead_are_offline(room.ask("look"))
        devices.check(f"that standby {name}, and only the dead devices go offline")

    give_address_to_standby(user)
    with contextlib.closing(Room(user, "update")) as room:
        user.edit("°C", "degrees")
        user.type("fogfun deploy")
        time.sleep(TAKEOVER_WILL_SECONDS + MARGIN_SECONDS)
        assert_returned(room.ask("look"))
    devices.check("the application is updated, and no device goes offline")


def healthy_board(room: Room) -> None:
    room.ask("command_lamp_without_radio")
    room.await_seen("the lamp confirms or reconnects", lambda seen: len(seen["lamp"]) > 1)
    assert (seen := room.ask("look"))["lamp"] == ["online", "on"], seen
    claim("a lamp gets a command that was sent while its radio was silent")

    room.ask("restart_pump")
    room.await_seen("the pump is back", lambda seen: seen["pump"].count("online") == 2)
    assert (seen := room.ask("look"))["pump"] == ["online", "offline", "online"], seen
    claim("a device that restarts at a healthy board goes offline and online")


def give_address_to_standby(user: User) -> Engine:
    active = user.active()
    if holder(user).name == active:
        move_address(user, next(board for board in user.site.lan.engines if board.name != active))
    return holder(user)


def has_wills_of_dead(seen: Seen) -> bool:
    return "offline" in seen["pump"] and "window offline" in seen["contacts"]


def assert_only_dead_are_offline(seen: Seen) -> None:
    assert_returned(seen)
    assert seen["pump"] == ["online", "offline"], seen
    assert seen["contacts"].count("window offline") == 1, seen


def assert_returned(seen: Seen) -> None:
    """A device with a client id never goes offline, and one without ends online."""
    door = [payload.removeprefix("door ") for payload in seen["contacts"] if payload.startswith("door ")]
    assert "offline" not in seen["lamp"], seen
    for payloads in (seen["lamp"], seen["plug"], door):
        assert len(payloads) > 1 and payloads[-1] == "online", seen


@contextlib.contextmanager
def power_cut(user: User, board: Engine) -> Iterator[None]:
    board.pull_power()
    yield
    user.site.power_on(board)


@contextlib.contextmanager
def freeze(user: User, board: Engine) -> Iterator[None]:
    send_signal(user, board, "STOP")
    yield
    # systemd's watchdog or the Swarm may have ended the frozen node by now.
    with contextlib.suppress(AssertionError, subprocess.CalledProcessError):
        send_signal(user, board, "CONT")


@contextlib.contextmanager
def stop(user: User, board: Engine) -> Iterator[None]:
    if isinstance(board, WithDocker):
        # The Swarm starts a new container.
        send_signal(user, board, "TERM")
        yield
    else:
        user.type(f"ssh root@{board.name} systemctl stop fogfun")
        yield
        user.type(f"ssh root@{board.name} systemctl start fogfun")


@contextlib.contextmanager
def release(user: User, board: Engine) -> Iterator[None]:
    user.type(f"ssh root@{board.name} systemctl stop fogfun-address")
    yield
    user.type(f"ssh root@{board.name} systemctl enable --now fogfun-address")


def send_signal(user: User, board: Engine, name: str) -> None:
    if isinstance(board, WithDocker):
        container = board.docker("ps", "--quiet", "--filter", "name=home_fogfun").strip()
        board.docker("kill", "--signal", name, container)
    else:
        user.type(f"ssh root@{board.name} systemctl kill --kill-whom=main --signal={name} fogfun")


FAILURES = {"loses its power": power_cut, "freezes": freeze, "stops": stop, "gives up the address": release}
