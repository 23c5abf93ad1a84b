"""Ten sites with a board each, which two laptops update while a device sends readings to all of them."""

import re
import shutil
from pathlib import Path

from engines import until
from logins import LAPTOP
from user import PATIENCE_SECONDS, User, claim

SHOPS = ("away", "north", "south", "t1", "t2", "t3", "t4", "t5", "t6", "t7")
SUBSCRIBE = f"mosquitto_sub -h {LAPTOP} -i books -c -q 2 -v -t '+/kitchen/report'"
PUBLISH = f"mosquitto_pub -h {LAPTOP} -q 2 -t home/kitchen/temperature"
SEND = f"n=$(($(<~/sent) + 1)); {PUBLISH} -m $n; echo $n >~/sent"


def ten_sites(user: User, guest: User, release: Path) -> None:
    create(user, release)
    user.follow("fleet.md", "Deploy")
    for board in user.site.lan.engines:
        passwords = [path.name for path in (board.directory / "root/opt").rglob("*.password")]
        assert passwords == [f"{board.name}.password"], passwords
    claim("ten sites run the application, each with its own password and no other")

    user.type(f"{SUBSCRIBE} -E")
    device = user.laptop.start(f"until read -t 1; do {SEND}; done; {SEND}")
    away = user.site.lan.engines[0]
    away.pull_power()
    user.edit("°C", "degrees")
    endings = deploy_all(user, 4)
    assert endings == dict.fromkeys(SHOPS, "updated") | {"away": "skipped"}, endings
    claim("a good update reaches the nine sites that answer")

    shutil.copytree(user.folder, guest.folder, ignore=shutil.ignore_patterns("deploy.env", "*.password"))
    guest.edit("{celsius}", "{celsuis}", user.code)
    endings = deploy_all(guest, 4)
    assert endings == dict.fromkeys(SHOPS, "not") | {"away": "skipped", "north": "failed"}, endings
    # The site that has failed now goes first, so the one that is away is not even tried.
    endings = deploy_all(guest, 4)
    assert endings == dict.fromkeys(SHOPS, "not") | {"north": "failed"}, endings
    until(
        "a reading is a dead letter",
        lambda: "celsuis" in guest.type("fogfun dlq list --on north || true"),
        seconds=PATIENCE_SECONDS,
    )
    [retry] = re.findall(r"fogfun dlq retry [^`\n]*", guest.follow("fleet.md", "Deploy", 2))
    guest.type(retry)
    claim(
        "a broken update from a fresh clone reaches one site, also when it is repeated, and --back undoes it"
    )

    user.site.power_on(away)
    endings = deploy_all(user, 0)
    assert endings == dict.fromkeys(SHOPS, "has") | {"away": "updated"}, endings
    claim("the same command takes only the site that was away")

    complaints = device.communicate("stop\n")[0]
    assert not complaints, complaints
    check_books(user)


def create(user: User, release: Path) -> None:
    user.create_with_classes(release)
    user.edit("home/{id}/report", "${SHOP}/{id}/report")
    (user.folder / "deploy.env").write_text(f"BROKER={LAPTOP}\n")
    user.follow("fleet.md", "Give each site a folder")
    for shop in SHOPS:
        folder = user.folder / "sites" / shop
        if not folder.exists():
            folder.mkdir()
            (folder / "deploy.conf").write_text(f"boards=pi@{shop}\n")
            (folder / "deploy.env").write_text(f"SHOP={shop}\n")
        (folder / f"{shop}.password").write_text(f"of {shop}")


def deploy_all(user: User, code: int) -> dict[str, str]:
    """Returns the first word of each site's last line."""
    lines = user.type("fogfun deploy --all", code).splitlines()[-len(SHOPS) :]
    return {name: word.rstrip(",:") for name, word, *_ in map(str.split, lines)}


def check_books(user: User) -> None:
    numbers = list(range(1, int(user.sent.read_text()) + 1))
    reports = user.type(f"{SUBSCRIBE} -C {len(numbers) * len(SHOPS)} -W {PATIENCE_SECONDS}")
    for shop in SHOPS:
        own = re.findall(rf"^{shop}/\S+ reading (\d+): (\d+)\.0 (.*)", reports, re.MULTILINE)
        readings = [int(reading) for _, reading, _ in own]
        assert [int(count) for count, _, _ in own] == numbers, own
        # Dead letters count behind later readings.
        assert (sorted(readings) if shop == "north" else readings) == numbers, own
        assert own[-1][2] == "degrees", own
    claim(f"each of the ten sites counts {len(numbers)} readings once")
