"""Programs in Rust on several boards. The laptop builds them for its own processor."""

import re
from pathlib import Path

from engines import until
from logins import LAPTOP, NAMES
from pages import block
from user import BOARDS, OF_STACK, PATIENCE_SECONDS, User, claim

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
        [retry] = re.findall(r"fogfun dlq retry [^`\n]*", output)
        user.type(retry)
    with user.books("degrees", "the fixed program is deployed"):
        user.edit(PANICS, COUNTS)
        user.edit("°C", "degrees")
        user.expect("fogfun deploy", "Deployed.")


def fridge_on_five_boards(user: User, release: Path) -> None:
    """Follows the Fridge's README up to its `deploy`, and then the Swarm's guide."""
    user.provide_rust()
    lines = block("../../examples/fridge/README.md", "On a board", "sh", 1).splitlines()
    user.type("; ".join(lines[:-1]))
    # The laptop's commands run in the folder `home`.
    user.type(f"mv fridge home; echo release={release} >home/deploy.conf")
    user.use_this_clone()
    user.follow("swarm.md", "The Fridge on five boards")

    subscribe = f"mosquitto_sub {OF_STACK} -i fridge -c -q 2 -t fridge/kitchen/statistics"
    user.type(f"{subscribe} -E")

    def counts(number: int) -> None:
        user.type(f"mosquitto_pub {OF_STACK} -q 2 -t fridge/kitchen/temperature -m 4")
        user.expect(f"{subscribe} -C 1 -W {PATIENCE_SECONDS}", f'"count":{number},')

    counts(1)
    snapshots = "machine*/root/mnt/backup/*/*.snapshot"
    until("a snapshot", lambda: any(user.site.lan.directory.glob(snapshots)), seconds=PATIENCE_SECONDS)
    claim("the Fridge runs on five boards beside Mosquitto, and one of them writes a snapshot")

    active = user.active()
    beside_broker = user.site.lan.engines[1:]
    for board in sorted(beside_broker, key=lambda board: board.name != active)[:2]:
        board.pull_power()
    counts(2)
    claim("the Fridge counts on without two of its boards")
