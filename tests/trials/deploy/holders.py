"""Finds and moves the holder of the shared address, and starts the devices of house.py."""

from pathlib import Path

from engines import Engine, run, until
from logins import NAMES
from user import PATIENCE_SECONDS, User, claim

HERE = Path(__file__).resolve().parent
SHARED = "10.99.0.50"


class Devices:
    def __init__(self, user: User, address: str, room: str) -> None:
        self.process = user.laptop.start(f"exec python3 {HERE}/house.py {address} {room}")

    def check(self, text: str) -> int:
        """Returns how often the sensor has connected since the last check."""
        assert self.process.stdin and self.process.stdout
        print(file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line[:1].isdigit(), line + self.process.communicate()[0]
        readings, gap, connections = line.split()
        claim(f"{text}; {readings} readings count once, with a gap of {gap} s")
        return int(connections)

    def close(self) -> None:
        self.process.communicate()


def holds(board: Engine) -> bool:
    return bool(run(*board.host.inside("ip", "address", "show", "dev", "eth0", "to", SHARED)))


def holder(user: User) -> Engine:
    def only_holder() -> Engine | None:
        holders = [board for board in user.site.lan.engines if holds(board)]
        return holders[0] if len(holders) == 1 else None

    return until("exactly one board holds the address", only_holder)


def move_address(user: User, board: Engine) -> None:
    others = [name for name in NAMES if name != board.name]
    for name in others:
        user.type(f"ssh root@{name} systemctl stop fogfun-address")
    assert holder(user) is board
    for name in others:
        user.type(f"ssh root@{name} systemctl enable --now fogfun-address")


def await_cluster(user: User) -> None:
    def is_whole() -> bool:
        return all(user.laptop.succeeds(f"fogfun status --ready --on root@{name}") for name in NAMES)

    until("all boards are ready", is_whole, seconds=PATIENCE_SECONDS, pause=1)
    holder(user)
