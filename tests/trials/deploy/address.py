"""Three boards are one broker at one address, and a board's Mosquitto stops or dies.

The devices of house.py know only one address, and check that each reading counts once.
"""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

from engines import Engine, until
from holders import HERE, SHARED, Devices, await_cluster, holder, move_address
from logins import LAPTOP, NAMES, WithDocker, install_mosquitto
from networks import beside_network_manager, own_address_is_lost
from pages import commands
from standby import bad_days_of_standby
from user import BOARDS, PATIENCE_SECONDS, User, claim

ATTIC = "10.99.0.1"


class WithStandIn(WithDocker):
    """A machine with Docker, on which a script runs the unit of the shared address."""

    def script(self) -> str:
        root = self.directory / "root"
        boot = f"cp {HERE}/systemctl {root}/usr/local/bin/; chroot {root} /usr/local/bin/systemctl boot"
        return super().script().replace("dockerd ", f"{boot}; dockerd ")


def services_at_one_address(user: User, guest: User, release: Path) -> None:
    user.create_with_classes(release)
    user.follow("cluster.md", "Set up the boards")
    with user.books("°C", "three services run behind a broker"):
        user.expect(f"fogfun deploy --address {SHARED}", "--unset BROKER", code=1)
    user.type("rm deploy.env")
    for address, problem in ((ATTIC, "own address"), (LAPTOP, "Another machine"), ("10.99.0.255", "subnet")):
        user.expect(f"fogfun deploy --unset BROKER --address {address}", problem, code=1)

    command = guide_command("cluster.md")
    user.expect(f"{command} --dry-run", "add     listener", f"add     address: {SHARED}", "queue is read")
    user.expect(command, "retained values", "holds the address", f"connect to {SHARED}:1883")
    with contextlib.closing(Devices(user, SHARED, "hall")) as devices:
        devices.check("the boards have replaced the broker")
        bad_days(user, devices)
        own_address_is_lost(user, devices)
        beside_network_manager(user, devices)
        second_laptop(user, guest, devices, "")

        user.site.insert_new_cards("kitchen")
        user.expect("fogfun deploy", "pi@kitchen: share the address")
        lose_power(user, devices, user.site.lan.engines[2])

    user.type("ssh root@cellar systemctl disable fogfun-address")
    user.expect("fogfun status --on attic", "cannot move to pi@cellar", code=4)
    for name in NAMES:
        user.type(f"ssh root@{name} systemctl stop fogfun-address")
    for command in ("status", "status --all", "status --json", "cluster status"):
        user.expect(f"fogfun {command} --on attic", "devices cannot connect", code=4)
    guest.expect("cd; fogfun status --on pi@attic", "Devices cannot connect", "were not asked", code=4)
    user.expect("fogfun deploy", "holds the address")
    claim("status reports an address that no board holds, and deploy repairs it")

    user.type("ssh root@kitchen fogfun uninstall")
    assert_removed(user, "kitchen")
    user.expect("fogfun deploy --unset address", f"give up {SHARED}")
    assert_removed(user, *NAMES)
    claim("uninstall and --unset address remove the address and its settings")


def leaving_own_broker(user: User, release: Path) -> None:
    """Follows the guide from the Mosquitto of a board to the shared address."""
    install_mosquitto(user.site.lan.engines[0])
    user.type("ssh root@attic systemctl enable --now mosquitto")
    user.create_with_classes(release)
    user.type(f"echo BROKER={ATTIC} >deploy.env; fogfun deploy {BOARDS}")
    user.broker = f"-h {ATTIC}"
    command = guide_command("cluster.md")
    with user.books("°C", "three services use a board's Mosquitto, which deploy does not stop"):
        user.expect(f"rm deploy.env; {command}", "all is well", "disable --now mosquitto", code=1)

    user.expect("fogfun status --on attic", "All is well")
    user.type("ssh root@attic systemctl disable --now mosquitto")
    output = user.expect(command, f"{ATTIC}:1883 is stopped", "holds the address")
    assert "warning" not in output and "cannot reach" not in output, output
    with contextlib.closing(Devices(user, SHARED, "hall")) as devices:
        devices.check("the boards replace the stopped Mosquitto without a warning")
    user.expect("fogfun status --on attic", "All is well")


def swarm_at_one_address(user: User, guest: User, release: Path) -> None:
    user.create_with_classes(release)
    user.type("echo FOGFUN_OPTIONS=--metrics 0.0.0.0:9464 >deploy.env")
    (user.folder / "access.acl").write_text(
        "user fogfun\ntopic #\ntopic $SYS/#\nuser devices\ntopic home/#\n"
    )
    user.follow("swarm.md", "Deploy")
    for board in user.site.lan.engines:
        user.expect(f"curl -s http://{board.address}:9464/metrics", "fogfun_")

    failed_switch(user)

    password = (user.folder / "devices-password").read_text().strip()
    user.expect(guide_command("swarm.md"), "queue is read", "holds the address")
    user.expect(f"mosquitto_pub -h {SHARED} -u devices -P {password} -V 5 -q 1 -t other -n", "Not authorized")
    with contextlib.closing(Devices(user, SHARED, "hall")) as devices:
        devices.check("Mosquitto has given way, and its password and access list apply")
        bad_days(user, devices)
        second_laptop(user, guest, devices, "--swarm")

    user.type("fogfun deploy --unset address")
    assert_removed(user, *NAMES)
    claim("--unset address removes the address and its settings")


def failed_switch(user: User) -> None:
    """The new version passes its check, and fails only in a node's container."""
    mistake = 'assert b"--peers" not in open("/proc/1/cmdline", "rb").read()\napp = '
    user.edit("app = ", mistake)
    deploy = user.laptop.open(guide_command("swarm.md"))
    deploy.await_text("keep the devices from the broker")
    with contextlib.closing(Devices(user, ATTIC, "porch")) as devices:
        assert deploy.finish() == 1 and "run the old application" in deploy.output, deploy.output
        devices.check("after a failed switch, Mosquitto returns and gets the kept readings")
    user.edit(mistake, "app = ")


def swarm_without_its_broker(user: User, release: Path) -> None:
    """Takes both ways out after the death of Mosquitto's board, and then returns to Mosquitto."""
    user.create_with_classes(release)
    user.follow("swarm.md", "Deploy")
    for room, is_interrupted in (("hall", False), ("porch", True)):
        with new_card_for_broker(user, room) as devices:
            if is_interrupted:
                deploy = user.laptop.open("fogfun deploy")
                deploy.await_text("admit the devices")
                deploy.press_ctrl_c()
                deploy.finish()
                devices.check("after an interrupted deploy, the board admits the devices by itself")
            user.type("fogfun deploy")
            devices.check("a new broker gets the readings that the devices have kept")

    attic = user.site.lan.engines[0]
    attic.pull_power()
    await_swarm(user, asked="cellar", state_of_attic="Down")
    without = "fogfun deploy --without pi@attic"
    user.expect(without, "broker is on the missing board", f"{without} --address", code=4)
    user.expect(f"{without} --address {ATTIC}", "own address of pi@attic", code=1)
    user.expect(f"{without} --address {SHARED} || [ $? = 4 ]", "Deployed.", "holds the address")
    with contextlib.closing(Devices(user, SHARED, "stairs")) as devices:
        devices.check("two boards become the broker while Mosquitto's board is dead")
        user.expect(f"{without} --unset address", "needs all boards", code=1)
        user.site.power_on(attic)
        # The returning manager may cause an election, after which all machines are unknown for a moment.
        await_swarm(user, asked="attic", state_of_attic="Ready")
        user.expect("fogfun deploy", "pi@attic: share the address")
        devices.check("the next full deploy completes the address")

    user.type("fogfun deploy --unset address")
    user.expect("fogfun deploy --back", "without --listener", f"connect to {ATTIC}:1883")
    with contextlib.closing(Devices(user, ATTIC, "roof")) as devices:
        devices.check("--back returns to Mosquitto")


@contextlib.contextmanager
def new_card_for_broker(user: User, room: str) -> Iterator[Devices]:
    user.site.insert_new_cards("attic")
    with contextlib.closing(Devices(user, ATTIC, room)) as devices:
        await_swarm(user, asked="cellar", state_of_attic="Down")
        # By now the node pauses for long between two attempts, so the devices would come first.
        time.sleep(60)
        yield devices


def await_swarm(user: User, *, asked: str, state_of_attic: str) -> None:
    def is_settled() -> bool:
        machines = user.type(
            f"ssh root@{asked} " + "docker node ls --format {{.Hostname}},{{.Status}} || true"
        )
        return set(machines.split()) == {f"attic,{state_of_attic}", "cellar,Ready", "kitchen,Ready"}

    until(f"attic is {state_of_attic}", is_settled, seconds=PATIENCE_SECONDS, pause=1)


def bad_days(user: User, devices: Devices) -> None:
    user.expect("fogfun deploy --back", "--unset address", code=1)
    user.expect("fogfun deploy --unset listener", "--unset address", code=1)
    user.expect(f"fogfun deploy pi@{SHARED} pi@cellar pi@kitchen", "is the shared address", code=1)
    user.type(f"fogfun status --on pi@{SHARED}")
    user.expect("fogfun status --on attic", f"{SHARED} is on pi@{holder(user).name}")
    for name in NAMES:
        traces = user.type(
            f"fogfun status --json --on root@{name}; fogfun logs -n 1000 --on root@{name} | cat"
        )
        assert "client-refused" not in traces and "255 bytes" not in traces, traces

    for board in user.site.lan.engines:
        lose_power(user, devices, board)

    board = holder(user)
    board.cable("down")
    devices.check(f"the cable of {board.name} is cut while it holds the address")
    board.cable("up")
    await_cluster(user)
    devices.check("its cable is plugged in again")

    bad_days_of_standby(user, devices)


def lose_power(user: User, devices: Devices, board: Engine) -> None:
    """Moves the address to the board first, because only then do the devices depend on it."""
    move_address(user, board)
    role = "is active" if user.active() == board.name else "is a standby"
    devices.check(f"the address moves to {board.name}")

    board.pull_power()
    devices.check(f"{board.name} loses its power while it holds the address and {role}")
    user.site.power_on(board)
    await_cluster(user)


def second_laptop(user: User, guest: User, devices: Devices, options: str) -> None:
    login = f"pi@{holder(user).name}"
    guest.expect(f"fogfun status --on {login}", f"{SHARED} is on {login}", "were not asked")
    guest.type(f"cp -r {user.folder} home; cd home; rm -f deploy.* devices-password access.acl")
    guest.expect(f"fogfun deploy {options} {BOARDS}", "keep    listener", "keep    address", "already")
    guest.type(f"cmp devices-password {user.folder}/devices-password")
    assert devices.check("a second laptop keeps the address and the password") == 0


def assert_removed(user: User, *names: str) -> None:
    for name in names:
        assert SHARED not in user.type(f"ssh root@{name} ip address")
        assert user.type(f"ssh root@{name} cat /proc/sys/net/ipv4/conf/all/arp_ignore").strip() == "0"
        assert not user.type(f"ssh root@{name} \"find /etc/systemd /opt -path '*fogfun?address*'\"")
        assert not user.laptop.succeeds(f"ssh root@{name} pgrep keepalived")


def guide_command(page: str) -> str:
    return with_shared_address(commands(page, "Give the boards one address", 1)[0].line)


def with_shared_address(line: str) -> str:
    return line.replace("192.168.1.60", SHARED)
