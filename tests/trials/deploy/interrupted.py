"""Updates of one board that end early: by Ctrl-C, by a power cut, or because they do not start.

Each version has its number in its code, in a variable and in a secret file, and each report shows all three.
"""

import re
import time
from pathlib import Path

from logins import LAPTOP
from user import User, claim

# The line after which an update is interrupted, and the seconds until then.
MOMENTS = [
    ("prepare the application", 0.1),
    ("start the new version", 0.3),
    ("systemctl restart fogfun", 0.0),
    ("systemctl restart fogfun", 1.0),
    ("systemctl restart fogfun", 2.0),
    ("wait until it is ready", 0.0),
    ("clean up", 0.1),
]
PARTS = """OTHERS = f"{os.environ['VERSION']},{open('cloud-token').read()}"\nfunctions = """


def interrupted_updates(user: User, release: Path) -> None:
    user.create(release)
    user.edit("import fogfun", "import fogfun, os")
    user.edit("functions = ", PARTS)
    user.edit("°C", "v0,{OTHERS}")
    version = 1
    write_version(user, version)
    user.type("fogfun deploy pi@attic")

    for cuts_power in (False, True):
        for line, seconds in MOMENTS:
            version += 1
            event = f"{'a power cut' if cuts_power else 'Ctrl-C'} {seconds} s after `{line}`"
            with user.books(unit_of(version), f"{event} leaves a whole version, and the next run goes on"):
                write_version(user, version)
                interrupt(user, line, seconds, cuts_power=cuts_power)
                # The reports show what the board runs by itself.
                time.sleep(3)
                user.type("fogfun deploy")
            assert_whole(user)

    with user.books(unit_of(version), "an update that does not start lends the old code nothing"):
        write_version(user, version + 1)
        user.edit("import fogfun", "import forgotten, fogfun")
        user.expect("fogfun deploy", "forgotten", "run the old application", code=1)
    assert_whole(user)
    user.expect("fogfun deploy --back", "runs already")
    with user.books(unit_of(version - 1), "--back returns to a whole version"):
        user.type("fogfun deploy --back")
    assert_whole(user)
    claim("no report has parts of two versions")


def write_version(user: User, number: int) -> None:
    code = user.folder / user.code
    code.write_text(re.sub(r"v\d+,", f"v{number},", code.read_text()))
    (user.folder / "deploy.env").write_text(f"BROKER={LAPTOP}\nVERSION=v{number}\n")
    (user.folder / "cloud-token").write_text(f"v{number}")


def unit_of(number: int) -> str:
    return ",".join([f"v{number}"] * 3)


def interrupt(user: User, line: str, seconds: float, *, cuts_power: bool) -> None:
    board = user.site.lan.engines[0]
    deploy = user.laptop.open("fogfun deploy")
    deploy.await_text(line)
    time.sleep(seconds)
    if cuts_power:
        board.pull_power()
    deploy.press_ctrl_c()
    deploy.finish()
    if cuts_power:
        user.site.power_on(board)


def assert_whole(user: User) -> None:
    for report in user.reports.splitlines():
        assert len(set(report.split()[-1].split(","))) == 1, user.reports
