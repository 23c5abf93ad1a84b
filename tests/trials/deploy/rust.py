"""Programs in Rust on several boards. The laptop builds them for its own processor."""

import re
from pathlib import Path

from address import SHARED, holder, with_shared_address
from engines import run, until
from logins import LAPTOP, NAMES
from nas import Nas
from pages import commands
from user import BOARDS, CLONE, OF_STACK, PATIENCE_SECONDS, User, claim

FIVE = (*NAMES, "barn", "garage")
COUNTS = "self.count += 1;"
PANICS = 'assert!(celsius < 0.0, "a typing error"); self.count += 1;'


def objects_as_services(user: User) -> None:
    user.create_in_rust()
    user.expect(f"echo BROKER={LAPTOP} >deploy.env; fogfun deploy {BOARDS}", "with cargo", "Deployed.")
    assert user.follow("cluster.md", "Check them").count("standby, up to date") == 2
    broken_update(user)


def objects_in_swarm(user: User, release: Path) -> None:
    user.create_in_rust()
    user.expect(f"fogfun deploy --swarm --release {release} {BOARDS}", "with cargo", "Deployed.")
    user.broker = OF_STACK
    broken_update(user)


def broken_update(user: User) -> None:
    with user.books("°C", "objects in Rust run on three boards"):
        user.expect("fogfun deploy", "already")
    with user.books("°C", "--back undoes a broken update without a build", may_reorder=True):
        user.edit(COUNTS, PANICS)
        user.expect("fogfun deploy", "a typing error", "fogfun deploy --back", code=4)
        until(
            "a reading is a dead letter",
            lambda: "a typing error" in user.type("fogfun dlq list --on attic || true"),
            seconds=PATIENCE_SECONDS,
        )
        output = user.expect("fogfun deploy --back", "run the previous version")
        assert "cargo" not in output and "Compiling" not in output, output
        assert_early_takeover(output)
        [retry] = re.findall(r"fogfun dlq retry [^`\n]*", output)
        user.type(retry)
    with user.books("degrees", "the fixed program is deployed"):
        user.edit(PANICS, COUNTS)
        user.edit("°C", "degrees")
        user.expect("fogfun deploy", "Deployed.")


def assert_early_takeover(output: str) -> None:
    steps = re.findall(r"pi@(\w+): (start the new version|is active now)", output)
    assert steps[1] == (steps[0][0], "is active now"), output


def fridge_on_five_boards(user: User) -> None:
    """Follows the Fridge's page in a new clone, without any file of a release."""
    user.provide_rust()
    user.provide_cross()
    nas = Nas(user.site)
    nas.mount(*user.site.lan.engines)
    move_to_tokyo(user)
    run("git", "clone", CLONE, user.laptop.home / "fogfun")
    change_folder, deploy = commands("fridge.md", "Deploy", 1)
    user.expect(
        f"cd fogfun; {with_shared_address(deploy.line)}",
        "FogFun's own sources",
        "examples/fridge/boards",
        code=1,
    )
    # The laptop's commands run in the folder `home`.
    user.type(f"cd fogfun; {change_folder.line}; ln -s $PWD ~/home")
    output = user.expect(with_shared_address(deploy.line), "with cross", "Deployed.")
    assert output.count("Compiling fogfun v") == 1 and "install FogFun" not in output, output
    assert not user.type("git status --short")

    [reading] = commands("fridge.md", "Send a reading", 1)
    user.expect(with_shared_address(reading.line), *reading.shown)
    broker = OF_STACK.replace("10.99.0.1", SHARED)
    subscribe = f"mosquitto_sub {broker} -i fridge -c -q 2 -t fridge/kitchen/statistics"
    user.type(f"{subscribe} -E")

    def counts(number: int) -> None:
        until(
            "the address answers",
            lambda: user.laptop.succeeds(f"timeout 5 mosquitto_pub {broker} -t test -n"),
        )
        user.type(f"mosquitto_pub {broker} -q 2 -t fridge/kitchen/temperature -m 4")
        user.expect(f"{subscribe} -C 1 -W {PATIENCE_SECONDS}", f'"count":{number},')

    until("a snapshot", nas.snapshots, seconds=PATIENCE_SECONDS)
    claim("the Fridge runs on five boards at one address, and one of them writes a snapshot")
    assert_local_time(user)

    user.type("ssh root@cellar mv /run/docker.sock /run/docker.away")
    user.expect("fogfun logs --on cellar | cat", "`fogfun status --on` says why")
    status = user.expect("fogfun status --on cellar", "docker.sock", code=1)
    assert "--unset snapshots" not in status, status
    user.type("ssh root@cellar mv /run/docker.away /run/docker.sock")
    claim("a board whose Docker does not answer says so, and does not blame its share")

    user.edit("fridge/{caller.id}/alarm", "alarm/{caller.id}", "module.yaml")
    user.type("fogfun deploy")
    assert_early_takeover(user.type("fogfun deploy --back"))
    counts(2)
    claim("--back makes the first board with the earlier version active")

    needed = (user.active(), holder(user).name)
    for board in sorted(user.site.lan.engines, key=lambda board: board.name not in needed)[:2]:
        board.pull_power()
    counts(3)
    claim("the Fridge counts on without two boards, including the active one and the holder of the address")


def move_to_tokyo(user: User) -> None:
    for board in user.site.lan.engines:
        user.type(f"ssh root@{board.name} ln -sf /usr/share/zoneinfo/Asia/Tokyo /etc/localtime")


def assert_local_time(user: User) -> None:
    why = f"fogfun why example/fridge unknown --since 02:00 --until 02:01 --on {user.active()} || true"
    user.expect(why, "02:00:00", "UTC+9")
    claim("an image without FogFun's release prints the boards' local time")
