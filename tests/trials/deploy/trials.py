"""The trials of tests/trials/deploy/run: trials.py TRIAL ROOT RELEASE ENVIRONMENT [EARLIER ENVIRONMENT]

A user deploys the application of `fogfun new` with the guide's commands, and keeps books meanwhile. A release
is a folder with FogFun's files, and its environment is the laptop's, into which pip has installed its wheel.
"""

import os
import re
import shutil
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from address import (
    WithStandIn,
    leaving_own_broker,
    services_at_one_address,
    swarm_at_one_address,
    swarm_without_its_broker,
)
from engines import run, until
from interrupted import interrupted_updates
from logins import LAPTOP, NAMES, PASSWORD, Booted, Site, WithDocker, boards
from pages import commands
from replicas import bandits_as_replicas
from rust import FIVE, fridge_on_five_boards, objects_as_services, objects_in_swarm
from shares import service_with_share, swarm_with_share
from sites import SHOPS, ten_sites
from user import BOARDS, OF_STACK, PATIENCE_SECONDS, User, claim

SECRET = "s3cret of $HOME #1"
# A node stores the broker's confirmation of a result within 10 s (docs/guide/backup.md). 2 s are a margin.
CONFIRMATION_SECONDS = 12


@dataclass
class Release:
    files: Path
    environment: Path


def board(site: Site, release: Release) -> None:
    """An application of classes on one board, from its first day to a dead card."""
    user = User(site, "laptop", release.environment)
    user.create_with_classes(release.files)
    script = user.laptop.start("fogfun deploy pi@attic")
    refusal = script.communicate()[0]
    assert script.returncode == 1 and "needs a password" in refusal, refusal
    claim("without a terminal, deploy says that sudo needs a password")

    user.follow("install.md", "Keep your application running")
    awkward_login(user)
    with user.books("°C", "a board without protobuf and internet runs the application"):
        user.expect("fogfun deploy", "already")
    with user.books("degrees", "the application is updated"):
        user.edit("°C", "degrees")
        user.follow("install.md", "Update it, and go back")
    way_back(user, "degrees")

    user.type("ssh root@attic mkdir /mnt/backup")
    user.type(commands("backup.md", "Back up the service every hour", 1)[0].line)
    await_snapshot(user)
    assert ".snapshot" in user.follow("backup.md", "Back up the service every hour")
    user.follow("backup.md", "Back up the service every hour", 2)
    user.expect("fogfun deploy", "already")
    user.expect("fogfun deploy --restore home.snapshot", "has state", code=1)
    stick = site.lan.engines[0].directory / "root/mnt/backup"
    shutil.copytree(stick, user.laptop.home / "stick")
    site.insert_new_cards("attic")
    shutil.copytree(user.laptop.home / "stick", stick)
    with user.books("degrees", "a new card gets the snapshot before the queued readings"):
        user.expect("fogfun deploy", "--restore", code=1)
        user.follow("backup.md", "Restore")
    assert_password_is_nowhere(user)


def services(site: Site, release: Release) -> None:
    user = User(site, "laptop", release.environment)
    user.create(release.files)
    user.expect("fogfun deploy pi@attic pi@cellar nobody@kitchen", "ssh nobody@kitchen", "BROKER=", code=1)
    user.expect("fogfun deploy pi@attic", "apt install -y mosquitto", code=1)
    user.expect("echo BROKER=nas >deploy.env; fogfun deploy --dry-run pi@attic", "install FogFun")
    user.type("ssh pi@attic test ! -e /opt/fogfun")
    claim("a refusal and a dry run change nothing")

    require_token(user)
    user.follow("install.md", "Keep your application running")
    with user.books("°C", "one board runs the application, and grows to three"):
        user.follow("cluster.md", "Set up the boards")
        assert user.follow("cluster.md", "Check them").count("standby, up to date") == 2
    user.expect("fogfun deploy pi@attic", "Name all of them", code=1)
    user.expect("cd; fogfun new garden; cd garden; fogfun deploy pi@attic", "the application `home`", code=1)
    updates(user)

    with user.books("Celsius", "a stopped board is started first, and the boards write snapshots"):
        user.type("ssh root@kitchen systemctl stop fogfun")
        until(
            "--on avoids the stopped board",
            lambda: "which is active" in user.type("fogfun state list --on kitchen || true"),
        )
        output = user.expect("fogfun deploy --snapshots /mnt/backup", "nothing mounted")
        assert re.findall(r"pi@(\w+): start", output)[0] == "kitchen", output
        await_snapshot(user)

    second_laptop(user, release, "", ["TOKEN", "BROKER", "snapshots"])
    way_back(user, "kelvin")

    with user.books("Celsius", "two boards get a fix while the first is dead, and its new card joins"):
        site.lan.engines[0].pull_power()
        user.edit("kelvin", "Celsius")
        user.expect("fogfun deploy", "--without", code=1)
        user.expect(
            commands("cluster.md", "When a board fails", 1)[0].line, "will pause", "Deployed.", code=4
        )
        site.insert_new_cards("attic")
        # These boards keep their snapshots on their cards, where a new board creates no directory unasked.
        user.type("fogfun deploy --snapshots /mnt/backup")
        assert user.follow("cluster.md", "Check them").count("standby, up to date") == 2

    fetch_snapshot_at_rest(user)
    site.insert_new_cards(*NAMES)
    with user.books("Celsius", "three new cards get the snapshot"):
        user.expect("fogfun deploy --restore home.snapshot", "--snapshots /mnt/backup", code=1)
        user.type("fogfun deploy --restore home.snapshot --snapshots /mnt/backup")
    assert_password_is_nowhere(user)


def swarm(site: Site, release: Release) -> None:
    user = User(site, "laptop", release.environment)
    user.create(release.files)
    require_token(user)
    (user.folder / "cloud-password").write_text(SECRET)
    user.edit("functions = ", f"assert open('cloud-password').read() == '{SECRET}'\nfunctions = ")
    user.follow("swarm.md", "Deploy")
    user.broker = OF_STACK
    assert not user.laptop.succeeds("mosquitto_pub -h 10.99.0.1 -t home/a/temperature -m 1")
    assert SECRET not in user.type("fogfun deploy --print-stack; cat deploy.conf")
    files = user.type(
        "ssh root@cellar docker run --rm --entrypoint ls fogfun.invalid/home:current /etc/fogfun"
    )
    assert not re.search("password|deploy.env", files), files
    claim("the Swarm is formed, and its functions get secrets that are in no image")

    with user.books("°C", "a changed stack takes the active board last, and has backups and the page"):
        active = user.active()
        user.type(commands("swarm.md", "Open the live page", 1)[0].line)
        user.follow("swarm.md", "Set up backups")
        created = "docker ps --filter name=_fogfun --format {{.CreatedAt}}"
        assert max(NAMES, key=lambda name: user.type(f"ssh root@{name} {created}")) == active
        await_snapshot(user)
        assert_page_is_open(user)
    share_is_away(user)
    updates(user)
    second_laptop(user, release, "--swarm", ["TOKEN", "snapshots", "page-users", "cloud-password"])
    assert_page_is_open(user)

    (user.folder / "access.acl").write_text(
        "user fogfun\ntopic #\ntopic $SYS/#\nuser devices\ntopic home/#\n"
    )
    user.type("fogfun deploy")
    with user.books("kelvin", "the broker gets another access list"):
        user.expect(f"mosquitto_pub {user.broker} -V 5 -q 1 -t other -m 1", "Not authorized")

    listener_and_back(user)
    assert_password_is_nowhere(user)


def share_is_away(user: User) -> None:
    """The boards start before their share, which a directory in memory stands in for."""
    engines = user.site.lan.engines
    # Mosquitto saves its sessions when it stops, and so repeats none of the earlier reports.
    user.type("ssh root@attic 'docker stop $(docker ps --quiet --filter name=_mosquitto)'")
    for board in engines:
        board.pull_power()
        shutil.rmtree(board.directory / "root/mnt/backup/home")
    for board in engines:
        user.site.power_on(board)

    def status() -> str:
        return user.type("fogfun status --on attic || true")

    until("a snapshot fails", lambda: "no such directory" in status(), seconds=PATIENCE_SECONDS)
    with user.books("°C", "the Swarm runs without its share, and writes no snapshot to a card"):
        user.type("fogfun deploy")
        assert not any(any((board.directory / "root/mnt/backup").iterdir()) for board in engines)
    for board in engines:
        mount = "mount -t tmpfs share /mnt/backup && install -d -o 10001 /mnt/backup/home"
        run("nsenter", f"--mount=/proc/{board.host.process.pid}/ns/mnt", "sh", "-c", mount)
    until("the nodes find the share", lambda: "All is well" in status(), seconds=PATIENCE_SECONDS)
    claim("a share that is mounted later takes snapshots without a restart")


def listener_and_back(user: User) -> None:
    """The listener takes the port of a Swarm's Mosquitto, and gives it back."""
    user.edit("mqtt://${BROKER:-localhost}", "listener", "module.yaml")
    listener = "kind: fogfun.mqtt.v1/listener\nspec: {address: 0.0.0.0, usersFile: users}\n---\n"
    user.edit("# Records in", f"{listener}# Records in", "module.yaml")
    user.type("fogfun passwd --file users devices <devices-password; fogfun deploy")
    with user.books("kelvin", "a module with the listener gets the other stack"):
        assert "mosquitto" not in user.type("ssh root@attic docker service ls")
        assert 'former_sessions":[]' in user.type(f"fogfun status --json --on {user.active()}")

    user.type("echo bright | fogfun passwd --file users lamp --on attic")
    login = "mosquitto_pub -h 10.99.0.2 -u lamp -P bright -t test -n"
    until("the new user logs in", lambda: user.laptop.succeeds(login))
    assert "lamp:" in (user.folder / "users").read_text()
    assert "lamp" not in user.expect("fogfun deploy", "already")
    claim("passwd gives the Swarm and the folder a user, which makes no new version")

    user.type("fogfun deploy --back")
    with user.books("kelvin", "--back returns to Mosquitto, with the devices' password"):
        assert "mosquitto" in user.type("ssh root@attic docker ps")


def classes(site: Site, release: Release) -> None:
    """A folder with nothing but app.py in a Swarm, and the bad days of that Swarm."""
    user = User(site, "laptop", release.environment)
    user.create_with_classes(release.files)
    user.type("rm -f test_app.py Dockerfile requirements.txt")
    user.follow("swarm.md", "Deploy")
    user.broker = OF_STACK
    with user.books("°C", "a folder with nothing but app.py runs in a Swarm"):
        user.expect("fogfun deploy", "already")
    user.edit("count", "tally")
    user.expect("fogfun deploy --dry-run", "warning: app.py", "seems renamed to `tally`", code=1)
    user.edit("tally", "count")
    way_back(user, "°C")

    # No device can send while the broker's board is away.
    site.insert_new_cards("attic")
    list_nodes = "ssh root@cellar docker node ls --format {{.Hostname}},{{.Status}}"
    # If attic led the Swarm, the status of the others is unknown until they report to its successor.
    until(
        "the Swarm has a leader that knows the other boards",
        lambda: {"cellar,Ready", "kitchen,Ready"} <= set(user.type(f"{list_nodes} || true").split()),
        seconds=PATIENCE_SECONDS,
    )
    user.type("fogfun deploy")
    with user.books("°C", "after a new card in the first board, the broker has its old address"):
        nodes = user.type(list_nodes)
        assert sorted(nodes.split()) == [f"{name},Ready" for name in NAMES], nodes
        assert user.follow("cluster.md", "Check them").count("standby, up to date") == 2

    fetch_snapshot_at_rest(user)
    site.insert_new_cards(*NAMES)
    user.follow("backup.md", "Restore")
    with user.books("°C", "a Swarm of three new cards gets the snapshot"):
        assert user.follow("cluster.md", "Check them").count("standby, up to date") == 2
    assert_password_is_nowhere(user)


def address_services(site: Site, release: Release) -> None:
    user, guest = (User(site, name, release.environment) for name in ("laptop", "second"))
    services_at_one_address(user, guest, release.files)


def address_swarm(site: Site, release: Release) -> None:
    user, guest = (User(site, name, release.environment) for name in ("laptop", "second"))
    swarm_at_one_address(user, guest, release.files)


def own_broker(site: Site, release: Release) -> None:
    leaving_own_broker(User(site, "laptop", release.environment), release.files)


def lost_broker(site: Site, release: Release) -> None:
    swarm_without_its_broker(User(site, "laptop", release.environment), release.files)


def replicas(site: Site, release: Release) -> None:
    bandits_as_replicas(User(site, "laptop", release.environment), release.files)


def interrupted(site: Site, release: Release) -> None:
    interrupted_updates(User(site, "laptop", release.environment), release.files)


def sites(site: Site, release: Release) -> None:
    user, guest = (User(site, name, release.environment) for name in ("laptop", "second"))
    ten_sites(user, guest, release.files)


def upgraded_services(site: Site, release: Release, earlier: Release) -> None:
    upgrade(with_earlier_services(site, earlier), release)


def upgraded_swarm(site: Site, release: Release, earlier: Release) -> None:
    upgrade(with_earlier_swarm(site, earlier), release)


def jumped_services(site: Site, release: Release, earlier: Release) -> None:
    jump(with_earlier_services(site, earlier), release)


def jumped_swarm(site: Site, release: Release, earlier: Release) -> None:
    jump(with_earlier_swarm(site, earlier), release)


def with_earlier_services(site: Site, earlier: Release) -> User:
    user = User(site, "laptop", earlier.environment)
    user.create(earlier.files)
    with site.sudo_without_password():
        user.follow("cluster.md", "Set up the boards")
    return user


def with_earlier_swarm(site: Site, earlier: Release) -> User:
    user = User(site, "laptop", earlier.environment)
    user.create(earlier.files)
    with site.sudo_without_password():
        user.follow("swarm.md", "Deploy")
    user.broker = OF_STACK
    # The stack's Mosquitto restarts if two releases differ in its settings.
    user.broker_may_restart = True
    return user


def aarch64(site: Site, release: Release) -> None:
    user = User(site, "laptop", release.environment)
    user.create(release.files)
    user.follow("install.md", "Keep your application running")
    user.expect("ssh pi@attic dpkg --status fogfun", "Architecture: arm64")
    with user.books("degrees", "the package for arm64 is deployed, and its application is updated"):
        user.edit("°C", "degrees")
        user.type("fogfun deploy")


def rust_aarch64(site: Site, release: Release) -> None:
    objects_on_arm64(User(site, "laptop", release.environment), "cargo")


def cross_aarch64(site: Site, release: Release) -> None:
    user = User(site, "laptop", release.environment)
    user.provide_cross()
    objects_on_arm64(user, "cross")


def objects_on_arm64(user: User, builder: str) -> None:
    """The laptop has this machine's Rust and its crates, and no network."""
    user.create_in_rust()
    user.expect(
        f"echo BROKER={LAPTOP} >deploy.env; fogfun deploy pi@attic", f"for arm64 with {builder}", "Deployed."
    )
    with user.books("°C", "objects in Rust are built for arm64, and run on a board without FogFun"):
        user.expect("fogfun deploy", "already")
    with user.books(
        "degrees", "their update refuses a renamed field, and keeps the counts with its old name"
    ):
        user.edit("count: u64", "readings: u64")
        user.edit("self.count", "self.readings")
        user.edit("°C", "degrees")
        user.expect("fogfun deploy --dry-run", "the field Room.count seems renamed", code=1)
        user.edit("readings: u64", '#[stored("count")] readings: u64')
        assert "warning" not in user.expect("fogfun deploy", "Deployed.")
    user.expect("fogfun state export home/room --on attic", "id,readings", "kitchen,")
    with user.books("°C", "--back returns to the former program without a build"):
        assert "Compiling" not in user.expect("fogfun deploy --back", "run the previous version")


def rust_services(site: Site, release: Release) -> None:
    objects_as_services(User(site, "laptop", release.environment))


def rust_swarm(site: Site, release: Release) -> None:
    objects_in_swarm(User(site, "laptop", release.environment), release.files)


def fridge(site: Site, release: Release) -> None:
    fridge_on_five_boards(User(site, "laptop", release.environment))


def share_service(site: Site, release: Release) -> None:
    service_with_share(User(site, "laptop", release.environment), release.files)


def share_swarm(site: Site, release: Release) -> None:
    swarm_with_share(User(site, "laptop", release.environment), release.files)


def awkward_login(user: User) -> None:
    """The laptop's SSH has a RemoteCommand, the board counts failed logins, and the user mistypes once."""
    settings = user.site.ssh_settings.read_text()
    user.site.ssh_settings.write_text(f"RemoteCommand tmux attach\n{settings}")
    pam = user.site.lan.engines[0].directory / "root/etc/pam.d/common-auth"
    rules = pam.read_text()
    pam.write_text(
        "auth [success=1 default=bad] pam_unix.so\n"
        "auth [default=die] pam_faillock.so authfail\n"
        "auth required pam_permit.so\n"
    )
    status = user.laptop.open("fogfun status --on attic >/dev/null")
    status.password = "mistyped"
    status.await_text("password for pi@attic: ")
    status.password = PASSWORD
    assert status.finish() == 0 and status.prompts == 2, status.output
    pam.write_text(rules)
    user.site.ssh_settings.write_text(settings)
    failures = user.type("ssh root@attic faillock --user pi")
    assert len(re.findall(r" V$", failures, re.MULTILINE)) == 1, failures
    claim("RemoteCommand is no obstacle, and a mistyped password costs one attempt")


def require_token(user: User) -> None:
    """From now on, the application starts only with a variable of deploy.env."""
    (user.folder / "deploy.env").write_text(f"export TOKEN='{SECRET}'  # of the cloud\n")
    user.edit("functions = ", f"import os\nassert os.environ['TOKEN'] == '{SECRET}'\nfunctions = ")


def upgrade(user: User, release: Release) -> None:
    """Today's command takes over the boards that the earlier one has set up."""
    user.laptop.activate(release.environment)
    with user.books("°C", "FogFun is upgraded, and stays so although the application does not start"):
        user.edit("import fogfun", "import fogfun, forgotten")
        user.expect(
            f"fogfun deploy --release {release.files}",
            "attic: install FogFun",
            "Traceback",
            "forgotten",
            code=1,
        )
        user.edit(", forgotten", "")
        assert "install FogFun" not in user.type("fogfun deploy --dry-run")
    way_back(user, "°C")
    with user.books("degrees", "the upgraded boards are updated"):
        user.edit("°C", "degrees")
        user.follow("backup.md", "Upgrade FogFun")


def jump(user: User, release: Release) -> None:
    """Boards that are older than the last release must all be stopped for the upgrade."""
    user.laptop.activate(release.environment)
    deploy = f"fogfun deploy --release {release.files}"
    with user.books("°C", "the upgrade of boards that are too old is refused, and they work on"):
        refusal = user.expect(deploy, "Stop all boards", code=1)
    with user.books("°C", "they are stopped as advised, and upgraded with their state"):
        for command in re.findall(r"ssh -t .*", refusal):
            user.type(command)
        # A Swarm's containers outlast the removal of their service.
        until(
            "all nodes have stopped",
            lambda: "Stop all boards" not in user.type(f"{deploy} --dry-run || true"),
            seconds=PATIENCE_SECONDS,
        )
        user.expect(deploy, "attic: install FogFun", "Deployed.")
    way_back(user, "°C")


def updates(user: User) -> None:
    """What services and a Swarm have in common."""
    with user.books("degrees", "an update takes the active board last"):
        active = user.active()
        user.edit("°C", "degrees")
        order = re.findall(
            r"pi@(\w+): start the new version", user.follow("cluster.md", "Update the application")
        )
        assert order[2:] == [active], order

    with user.books("degrees", "an interrupted update fails on the last board, and all boards return"):
        broken = f"import fogfun, socket; assert socket.gethostname() != '{user.active()}'"
        user.edit("import fogfun", broken)
        user.edit("degrees", "wrong")
        user.interrupt()
        user.expect("fogfun deploy", "AssertionError", "run the old application", code=1)
        user.edit(broken, "import fogfun")
        user.edit("wrong", "degrees")
        assert "start the new version" not in user.type("fogfun deploy --dry-run")

    with user.books("Celsius", "the same command finishes an interrupted update"):
        user.edit("degrees", "Celsius")
        user.interrupt()
        user.expect("fogfun deploy", "Deployed.")
        user.expect("fogfun deploy", "already")

    standby = next(name for name in NAMES if name != user.active())
    room = '"Ada\'s \\$HOME; *"'
    user.type(f"mosquitto_pub {user.broker} -q 2 -t home/{room}/temperature -m 1")
    until(
        "the room has a state",
        lambda: user.laptop.succeeds(f"fogfun state get home/room {room} --on {standby}"),
    )
    user.expect(f"fogfun why home/room {room} --on pi@{standby}", "which is active", "reading 1")
    user.type(f"fogfun state get home/room nowhere --on {standby}", 3)
    user.expect(f"fogfun status --on pi@10.99.0.{NAMES.index(standby) + 1}", "is a standby", "came in")
    claim("--on finds the active board, and passes ids and exit codes on")


def second_laptop(user: User, release: Release, options: str, settings: list[str]) -> None:
    """Another laptop has only what belongs in git. The boards keep these settings."""
    with (user.folder / "deploy.env").open("a") as variables:
        variables.write("TARIFF=0.31\n")
    assert "0.31" not in user.expect("fogfun deploy", "TARIFF")

    guest = User(user.site, "second", release.environment)
    private = shutil.ignore_patterns("deploy.*", "*-password", "page-users")
    shutil.copytree(user.folder, guest.folder, ignore=private)
    with user.books("kelvin", "a second laptop keeps the boards' settings, and removes one on request"):
        guest.edit("Celsius", "kelvin")
        output = guest.type(f"fogfun deploy {options} --release {release.files} {BOARDS}")
        for name in [*settings, "TARIFF"]:
            assert re.search(rf"keep +{name}", output), output
        assert SECRET not in output, output
        guest.expect("fogfun deploy --unset TARIFF", "remove  TARIFF")
        assert "TARIFF" not in guest.type("fogfun deploy --dry-run")
        guest.expect("fogfun snapshot list --on pi@attic")

    user.edit("Celsius", "kelvin")
    user.edit("TARIFF=0.31\n", "", "deploy.env")
    user.expect("fogfun deploy", "already")


def way_back(user: User, unit: str) -> None:
    """A typing error inside the function shows only when a reading comes."""
    with user.books(unit, "a typing error is reported, and --back undoes it", may_reorder=True):
        user.edit("{celsius}", "{celsuis}")
        user.expect("fogfun deploy", "NameError", "celsuis", "fogfun deploy --back", code=4)
        until(
            "a reading is a dead letter",
            lambda: "celsuis" in user.type("fogfun dlq list --on attic || true"),
            seconds=PATIENCE_SECONDS,
        )
        user.expect(f"fogfun logs --lines 200 --on {user.active()} | cat", "celsuis")
        output = user.follow("install.md", "Update it, and go back", 2)
        [retry] = re.findall(r"fogfun dlq retry [^`\n]*", output)
        user.type(retry)
        user.edit("{celsuis}", "{celsius}")
        user.expect("fogfun deploy", "already")


def await_snapshot(user: User) -> None:
    pattern = "machine*/root/mnt/backup/home/*.snapshot"
    until("a snapshot", lambda: any(user.site.lan.directory.glob(pattern)), seconds=PATIENCE_SECONDS)


def fetch_snapshot_at_rest(user: User) -> None:
    """Fetches a snapshot that records all results as delivered, so that a restore must repeat none."""
    time.sleep(CONFIRMATION_SECONDS)
    user.follow("backup.md", "Back up the service every hour", 2)


def assert_page_is_open(user: User) -> None:
    user.expect(f"curl -si http://10.99.0.{NAMES.index(user.active()) + 1}:8094/", " 401 ")


def assert_password_is_nowhere(user: User) -> None:
    places = [user.laptop.home]
    for machine in user.site.lan.engines:
        names = ("etc", "home", "opt", "root", "var/lib/fogfun", "var/log", "var/tmp")
        places += [machine.directory / "root" / name for name in names]
    for place in places:
        for folder, _, names in os.walk(place):
            for path in (Path(folder, name) for name in names):
                if path.is_file() and not path.is_symlink():
                    assert PASSWORD.encode() not in path.read_bytes(), path
    claim("the password of sudo is in no file and no log")


def pose_as_arm64(root: Path) -> None:
    """Only FogFun runs under qemu-user. systemd, sshd and Python are those of amd64."""
    shutil.copytree("/usr/aarch64-linux-gnu/lib", root / "usr/lib/aarch64-linux-gnu", symlinks=True)
    (root / "usr/lib/ld-linux-aarch64.so.1").symlink_to("aarch64-linux-gnu/ld-linux-aarch64.so.1")
    dpkg = root / "usr/local/bin/dpkg"
    dpkg.write_text(
        '#!/bin/sh\n[ "$1" != --print-architecture ] || exec echo arm64\n'
        'exec /usr/bin/dpkg --force-architecture --force-depends "$@"\n'
    )
    dpkg.chmod(0o755)
    # The emulator compiles code at run time.
    drop_ins = root / "etc/systemd/system/fogfun.service.d"
    drop_ins.mkdir()
    (drop_ins / "qemu.conf").write_text("[Service]\nMemoryDenyWriteExecute=no\n")


TRIALS = {
    "board": (board, Booted),
    "services": (services, Booted),
    "swarm": (swarm, WithDocker),
    "classes": (classes, WithDocker),
    "address-services": (address_services, Booted),
    "address-swarm": (address_swarm, WithStandIn),
    "own-broker": (own_broker, Booted),
    "lost-broker": (lost_broker, WithStandIn),
    "replicas": (replicas, WithDocker),
    "interrupted": (interrupted, Booted),
    "sites": (sites, Booted),
    "upgraded-services": (upgraded_services, Booted),
    "upgraded-swarm": (upgraded_swarm, WithDocker),
    "jumped-services": (jumped_services, Booted),
    "jumped-swarm": (jumped_swarm, WithDocker),
    "rust-services": (rust_services, Booted),
    "rust-swarm": (rust_swarm, WithDocker),
    "fridge": (fridge, WithStandIn),
    "share-service": (share_service, Booted),
    "share-swarm": (share_swarm, WithDocker),
    "aarch64": (aarch64, Booted),
    "rust-aarch64": (rust_aarch64, Booted),
    "cross-aarch64": (cross_aarch64, Booted),
}


def main() -> None:
    # A shell's background job ignores Ctrl-C, and its commands would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    trial, kind = TRIALS[sys.argv[1]]
    root, *folders = (Path(path).resolve() for path in sys.argv[2:])
    releases = map(Release, folders[::2], folders[1::2])
    if trial in (aarch64, rust_aarch64, cross_aarch64):
        pose_as_arm64(root)
    others = {"replicas": (*NAMES, "garage", "shed"), "interrupted": NAMES[:1], "sites": SHOPS}
    others |= dict.fromkeys(["rust-aarch64", "cross-aarch64", "share-service"], NAMES[:1]) | {"fridge": FIVE}
    names = others.get(sys.argv[1], NAMES)
    with boards(kind, root, names) as site:
        trial(site, *releases)


if __name__ == "__main__":
    main()
