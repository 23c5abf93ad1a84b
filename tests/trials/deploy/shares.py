"""The backup share dies while it is mounted, or is forgotten on a new card."""

import re
from pathlib import Path

from engines import until
from logins import LAPTOP, NAMES
from nas import Nas
from pages import block
from user import BOARDS, OF_STACK, PATIENCE_SECONDS, User, claim

UNSET = "fogfun deploy --unset snapshots"


def service_with_share(user: User, release: Path) -> None:
    [attic] = user.site.lan.engines
    nas = Nas(user.site)
    user.create(release)
    (attic.directory / "root/etc/fstab").write_text(block("fridge.md", "Prepare the boards", "text", 1))
    deploy = f"echo BROKER={LAPTOP} >deploy.env; fogfun deploy --snapshots /mnt/backup pi@attic"
    user.expect(deploy, "repeat this command")
    assert not (attic.directory / "root/mnt/backup/home").exists()
    nas.mount(attic)
    user.type(deploy)
    until("a snapshot", nas.snapshots, seconds=PATIENCE_SECONDS)
    claim("a share of fstab that is mounted only after the first deploy gets all snapshots")

    for die, old, new in ((nas.hang, "°C", "hangs"), (nas.fail, "hangs", "fails")):
        with user.books(new, f"the service restarts and is updated while its share {new}"):
            die()
            user.type("ssh root@attic systemctl restart fogfun")
            user.edit(old, new)
            user.expect("fogfun deploy || [ $? = 4 ]", "Deployed.", "cannot reach /mnt/backup/home")
            await_status(user, "attic", "The scheduled snapshot was not written")
            user.expect("fogfun snapshot list --on attic", "cannot reach", code=1)
            refusal = user.expect("fogfun deploy --restore /mnt/backup", "cannot reach", code=1)
            assert "has state" not in refusal, refusal

    user.site.insert_new_cards("attic")
    user.expect("fogfun deploy", "/etc/fstab", "Nothing was changed", code=1)
    assert not (attic.directory / "root/mnt/backup").exists()
    nas.mount(attic)
    user.expect("fogfun deploy", "--restore /mnt/backup/home", code=1)
    user.expect("fogfun deploy --restore /mnt/backup/home", "Deployed.")
    claim("a new card waits for its share, and restores from there")

    snapshots_in_home(user, attic.directory / "root")


def snapshots_in_home(user: User, root: Path) -> None:
    deploy = "fogfun deploy --snapshots /home/nas"
    user.expect(deploy, "ProtectHome", "/mnt", "Nothing was changed", code=1)
    assert not (root / "home/nas").exists()

    drop_in = root / "etc/systemd/system/fogfun.service.d/home.conf"
    drop_in.write_text("[Service]\nProtectHome=read-only\n")
    user.type("ssh root@attic systemctl daemon-reload")
    user.expect(deploy, "Deployed.")
    until("a snapshot", lambda: any(root.glob("home/nas/home/*.snapshot")), seconds=PATIENCE_SECONDS)

    drop_in.unlink()
    user.type("ssh root@attic systemctl daemon-reload")
    user.expect("fogfun deploy || [ $? = 4 ]", "warning: pi@attic cannot write snapshots")
    claim("a new directory below /home needs a drop-in, and a remembered one gets a warning")


def swarm_with_share(user: User, release: Path) -> None:
    nas = Nas(user.site)
    nas.mount(*user.site.lan.engines)
    user.create(release)
    # The page gives the nodes a port, which an old container must free before the next one starts.
    user.type("fogfun passwd --random --file page-users ada")
    output = user.type(f"fogfun deploy --swarm --snapshots /mnt/backup {BOARDS}")
    assert "was not written" not in output and "All users" not in output, output
    user.broker = OF_STACK
    until("a snapshot", nas.snapshots, seconds=PATIENCE_SECONDS)

    with user.books("degrees", "deploy stops no node while the share hangs, and works after an unmount"):
        nas.hang()
        user.edit("°C", "degrees")
        refusal = user.expect("fogfun deploy", UNSET, code=1)
        assert_all_run(user)
        for command in re.findall(r"ssh -t .*umount.*", refusal):
            user.type(command)
        user.expect("fogfun deploy || [ $? = 4 ]", "Deployed.")
        await_status(user, "attic", "no such directory")
        nas.mount(*user.site.lan.engines)
        await_status(user, "attic", "All is well")

    # The containers start again, so that each has the share itself and not only its mount point.
    user.edit("degrees", "kelvin")
    user.type("fogfun deploy")
    with user.books("kelvin", "deploy restarts the nodes that keep a dead mount, even without a new version"):
        nas.fail()
        remount(user, nas)
        user.expect("fogfun deploy", "let go of the dead share")
        for name in NAMES:
            user.expect(f"fogfun snapshot list --on {name}", ".snapshot")

    for die, verb in ((nas.hang, "hangs"), (nas.fail, "fails")):
        with user.books("kelvin", f"--unset brings back a node that has crashed while the share {verb}"):
            die()
            crash(user, "cellar")
            if die == nas.hang:
                unmount_as_advised(user, "cellar")
            user.expect(UNSET, "Deployed.")
            assert_all_run(user)
        remount(user, nas)
        user.type("fogfun deploy --snapshots /mnt/backup")

    with user.books("kelvin", "--back hands over while the Swarm rolls out the earlier variables"):
        user.type("echo TARIFF=0.31 >deploy.env; fogfun deploy; rm deploy.env")
        output = user.expect("fogfun deploy --back", "is active now")
        assert output.index("is active now") < output.index("start the new version"), output

    new_card_without_share(user, nas)


def unmount_as_advised(user: User, name: str) -> None:
    refusal = user.expect(UNSET, "Docker is waiting", "Nothing was changed", code=1)
    user.type(f"ssh root@{name} grep /mnt/backup /proc/mounts")
    [command] = re.findall(r"ssh -t .*umount.*", refusal)
    assert f"pi@{name} 'sudo umount -cfl /mnt/backup'" in command, refusal
    user.type(command)


def remount(user: User, nas: Nas) -> None:
    for name in NAMES:
        user.type(f"ssh root@{name} '! grep /mnt/backup /proc/mounts || umount -cfl /mnt/backup'")
    nas.mount(*user.site.lan.engines)


def assert_all_run(user: User) -> None:
    assert user.type("fogfun cluster status --on attic || true").count("standby, up to date") == 2


def crash(user: User, name: str) -> None:
    user.type(f"ssh root@{name} 'docker kill $(docker ps --quiet --filter name=_fogfun)'")
    await_status(user, name, UNSET)


def new_card_without_share(user: User, nas: Nas) -> None:
    kitchen = user.site.lan.engines[2]
    user.site.insert_new_cards("kitchen")
    expected = {"attic,Ready", "cellar,Ready", "kitchen,Down"}
    list_nodes = "ssh root@attic docker node ls --format {{.Hostname}},{{.Status}} || true"
    until("the Swarm misses the board", lambda: set(user.type(list_nodes).split()) == expected)
    user.expect("fogfun deploy", "until you mount the share")
    await_status(user, "kitchen", "no such directory")
    assert not any((kitchen.directory / "root/mnt/backup").iterdir())
    nas.mount(kitchen)
    await_status(user, "kitchen", "no such directory", is_shown=False)
    claim("a replaced board raises the alarm until its share is mounted")


def await_status(user: User, name: str, text: str, *, is_shown: bool = True) -> None:
    until(
        f"`{text}` in the status of {name} is {is_shown}",
        lambda: (text in user.type(f"fogfun status --on {name} || true")) == is_shown,
        seconds=PATIENCE_SECONDS,
    )
