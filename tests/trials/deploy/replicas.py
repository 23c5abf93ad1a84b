"""The bandits of examples/ as replicas on a Swarm of five. Their own world keeps the books."""

import contextlib
import itertools
import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

from engines import until
from logins import LAPTOP
from user import PATIENCE_SECONDS, User, claim

BANDITS = Path(__file__).resolve().parents[3] / "examples/bandits"
PROGRAM = "import fogfun\nfrom functions import functions\n\nprint('version 1')\nfogfun.serve(functions)\n"
# The houses ask five times a second until the last event is over, and then as fast as they can. The questions
# must outlast the events, which take a quarter of an hour on a busy machine.
QUESTIONS = 8_000
HEAR = (
    "mosquitto_sub -q 2 -F '%U %t %p' -t 'prediction/+' -t 'report/+' | tee ~/times | "
    'while read -r _ line; do echo "$line"; [ -e ~/hurry ] || sleep 0.2; done >~/heard'
)
# A quarter of the endpoint's `call`, for which a call would wait without the probes.
PAUSE_SECONDS_MAX = 30


def bandits_as_replicas(user: User, release: Path) -> None:
    create(user, release)
    boards = user.site.lan.engines
    user.type("fogfun deploy --swarm " + " ".join(f"pi@{board.name}" for board in boards))
    user.laptop.start(HEAR)
    until("the houses listen", (user.laptop.home / "heard").exists)
    world = user.laptop.start(f"BROKER_PORT=1883 python3 -B {BANDITS}/world.py ~/heard {QUESTIONS}")

    user.expect("fogfun deploy --replicas", "add     replicas", "Deployed.")
    await_replicas(user, 5)
    claim("a running Swarm of five gets a replica on each board")

    standby = next(board for board in boards if board.name != user.active())
    with answers(user, "a standby loses its power"):
        standby.pull_power()
        await_replicas(user, 4)
    standby.start()
    await_replicas(user, 5)

    with answers(user, "an update rolls nodes and replicas"):
        user.edit("version 1", "version 2", "program.py")
        user.expect("fogfun deploy", "Deployed.")
    await_version(user, "version 2")
    with answers(user, "--back returns both"):
        user.expect("fogfun deploy --back", "previous version again")
    await_version(user, "version 1")

    assert world.poll() is None, f"the houses have ended early: {world.communicate()[0]}"
    (user.laptop.home / "hurry").touch()
    books = world.communicate()[0]
    assert world.returncode == 0, books
    assert not json.loads(user.type(f"fogfun dlq list --json --on root@{user.active()}"))["letters"]
    claim(books.splitlines()[-1])


def create(user: User, release: Path) -> None:
    user.folder.mkdir()
    for name in ("functions.py", "module.yaml"):
        shutil.copy(BANDITS / name, user.folder)
    url = "urlPathTemplate: http://127.0.0.1:${FUNCTIONS:-8000}/statefun"
    user.edit(url, "program: python3 program.py\n  processes: 2", "module.yaml")
    (user.folder / "program.py").write_text(PROGRAM)
    (user.folder / "deploy.conf").write_text(f"release={release}\n")
    (user.folder / "deploy.env").write_text(f"BROKER={LAPTOP}\n")


def await_replicas(user: User, count: int) -> None:
    """Waits until so many replicas serve, and each has had calls."""

    def is_spread() -> bool:
        time.sleep(1)
        status = user.type(f"fogfun status --json --on root@{active} || true").splitlines()[-1]
        replicas = json.loads(status)["node"].get("replicas", [])
        return sum(not replica["trouble"] and replica["calls"] > 0 for replica in replicas) == count

    active = user.active()
    until(f"{count} replicas serve", is_spread, seconds=PATIENCE_SECONDS)


def await_version(user: User, words: str) -> None:
    await_replicas(user, 5)
    for board in user.site.lan.engines:
        log = user.type(f"fogfun logs --on root@{board.name} | cat")
        assert any(line.startswith("replica: ") and words in line for line in log.splitlines()), log


@contextlib.contextmanager
def answers(user: User, event: str) -> Iterator[None]:
    """Checks that the predictions go on while the block runs."""
    begin = time.time()
    yield
    lines = (user.laptop.home / "times").read_text().split("\n")[:-1]
    times = [moment for line in lines if (moment := float(line.split()[0])) > begin]
    pause = max(later - earlier for earlier, later in itertools.pairwise([begin, *times, time.time()]))
    assert pause < PAUSE_SECONDS_MAX, f"{event}: no prediction for {pause:.0f} s"
    claim(f"{event}; the longest pause is {pause:.1f} s")
