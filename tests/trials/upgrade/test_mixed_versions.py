"""Three boards on loopback upgrade from an earlier version, while results wait for Mosquitto.

Version 0.1.2 is too old to form a cluster with this one. It sends the crossing field `power` in the session
of the outputs, and later versions send it in that of the fields. While an egress changes its session, the
trial stalls only the former one. So a result that does not wait for that session overtakes the older ones.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from broker import Broker, StallingRelay
from processes import Bed, Node, claim, cluster_options, serving, until
from runner.fixtures import Version
from runner.shell import ROOT

pytestmark = [pytest.mark.mixed_versions, pytest.mark.needs("mosquitto", "curl")]

METERS = ["attic", "cellar"]
CALLS_PER_ROUND = 25

TOTAL = "total/%s"
POWER = "home/%s/power"
ALARM = "home/alarm/%s"
VALVE = "valve/%s"
TOPICS = [TOTAL, POWER, ALARM, VALVE]

# Each is a part of a client id.
OUTPUTS = b"-mqtt-outputs-"
FIELDS = b"-mqtt-fields-"

MODULE = """kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec:
  address: mqtt://127.0.0.1:%d
---
kind: fogfun.http.v1/ingress
spec: {id: home/http, port: "${PORT}"}
"""


@pytest.fixture
def new(fogfun: str) -> Version:
    return Version(fogfun, str(ROOT))


def test_stopped_boards_upgrade_from_0_1_2(bed: Bed, new: Version, release_0_1_2: Version) -> None:
    cluster = Cluster(bed, release_0_1_2)
    cluster.relay.stall_only(OUTPUTS, FIELDS)
    cluster.count()

    for board in cluster.boards:
        board.stop()
    for board in cluster.boards:
        board.switch_to(new)
        board.start()

    cluster.relay.stall_only(OUTPUTS)
    cluster.count()
    cluster.crash_while_sending()
    cluster.check_results("an upgrade with all boards stopped")
    cluster.check_order_of_outputs()

    cluster.relay.stall_only(OUTPUTS)
    cluster.count()
    cluster.await_results(POWER)
    claim("after the upgrade, the crossing field does not wait for the outputs")


def test_one_new_board_refuses_two_of_0_1_2(bed: Bed, new: Version, release_0_1_2: Version) -> None:
    cluster = Cluster(bed, release_0_1_2)
    board, *older = cluster.standbys_first()
    board.stop()
    base = bed.directory / board.name / "base/data.mdb"
    stored = base.read_bytes()
    board.switch_to(new)
    board.start()

    board.await_too_old(older)
    position = board.log_position()
    cluster.count_on()
    cluster.await_results(*TOPICS)
    claim("two old boards work on beside a new one, which names them")

    health = board.run("status", "--healthy")
    assert health.returncode != 0 and "Stop all boards" in health.stderr, health
    recovery = board.run("cluster", "recover", "--yes")
    assert recovery.returncode != 0 and "is not lost" in recovery.stderr, recovery
    claim("the new board is unhealthy, names the steps, and refuses a recovery")

    assert board.log_position() == position
    board.stop()
    assert base.read_bytes() == stored
    claim("its log has no new entry or term, and its base is unchanged")

    board.switch_to(release_0_1_2)
    board.start()
    cluster.count()
    cluster.hand_over(board)
    cluster.check_results("that board's return to its old version")
    assert "damaged" not in board.log() and "copying" not in board.log()


def test_two_new_boards_refuse_one_of_0_1_2(bed: Bed, new: Version, release_0_1_2: Version) -> None:
    cluster = Cluster(bed, release_0_1_2)
    cluster.relay.stall_only(OUTPUTS, FIELDS)
    cluster.count()
    *newer, older = cluster.standbys_first()
    for board in newer:
        board.stop()
        board.switch_to(new)
        board.start()

    for board in newer:
        board.await_too_old([older])
    until("the old board has lost its majority", lambda: not older.is_serving())
    serving(newer)
    position = older.log_position()
    cluster.count_on()
    assert all(board.run("status", "--healthy").returncode == 0 for board in newer)
    assert older.log_position() == position
    claim("two new boards work on and are healthy, and the old one gets none of their data")

    cluster.install(older, new)
    cluster.hand_over(older)
    cluster.check_results("the upgrade of the last board")
    cluster.check_order_of_outputs()


def test_boards_upgrade_from_the_last_release_and_go_back(
    bed: Bed, new: Version, last_release: Version
) -> None:
    """Both versions use the same sessions, so every result keeps its order in either direction."""
    cluster = Cluster(bed, last_release)
    for version, situation in [(new, "an upgrade from the last release"), (last_release, "the return to it")]:
        cluster.relay.stall_only(OUTPUTS, FIELDS)
        cluster.count()

        first, second, last = cluster.standbys_first()
        cluster.install(first, version)
        cluster.install(second, version)
        cluster.crash_leader()
        cluster.hand_over(last)
        cluster.install(last, version)

        cluster.crash_while_sending()
        cluster.check_results(situation)
    cluster.check_order_of_outputs()


def test_a_request_is_repeated_at_boards_of_both_versions(
    bed: Bed, new: Version, last_release: Version
) -> None:
    """Both versions give the replies that the other has stored."""
    cluster = Cluster(bed, last_release)
    newer, later, older = cluster.standbys_first()
    cluster.install(newer, new)

    cluster.hand_over(older)
    assert [older.rent("a"), older.rent("a")] == ["1", "1"]
    cluster.hand_over(newer)
    assert [newer.rent("a"), newer.rent("b"), newer.rent("b")] == ["1", "2", "2"]
    cluster.hand_over(older)
    assert [older.rent("b"), older.rent("c")] == ["2", "3"]
    claim("beside the last release, a repeated request counts once, and gets its reply from either version")

    cluster.crash_all()
    cluster.install(later, new)
    cluster.hand_over(later)
    assert [later.rent("c"), later.rent("d")] == ["3", "4"]
    claim("a board that has stored a reply with the last release gives it after its upgrade")


class Cluster:
    """Three boards and their broker. After each change or fault, the meters count one more round."""

    def __init__(self, bed: Bed, version: Version) -> None:
        self.broker = Broker(bed)
        self.relay = StallingRelay(self.broker.port)
        self.counted = 0

        shutil.copy(Path(__file__).with_name("app.py"), bed.directory)
        bed.write("module.yaml", MODULE % self.relay.port)
        options = cluster_options(bed, version.program, 3)
        self.boards = [Board(bed, version, f"board{number}", options[number]) for number in range(3)]
        self.count()
        self.await_results(*TOPICS)

    def standbys_first(self) -> list[Board]:
        leader = serving(self.boards)
        return sorted(self.boards, key=lambda board: board is leader)

    def install(self, board: Board, version: Version) -> None:
        board.stop()
        board.switch_to(version)
        board.start()
        self.count()

    def hand_over(self, board: Board) -> None:
        def is_handed_over() -> bool:
            serving(self.boards).ask("cluster", "hand-over", board.address)
            return board.is_serving()

        until(f"{board.name} serves", is_handed_over, pause=1)
        self.count()

    def crash_while_sending(self) -> None:
        for crash in [self.crash_leader, self.crash_all]:
            self.relay.let_pass(10)
            crash()

    def crash_leader(self) -> None:
        leader = serving(self.boards)
        leader.kill()
        serving(self.boards)
        leader.start()
        self.count()

    def crash_all(self) -> None:
        for board in self.boards:
            board.kill()
        for board in self.boards:
            board.start()
        self.count()

    def count(self) -> None:
        until("both standbys are up to date", self.is_whole, pause=0.3)
        self.count_on()

    def count_on(self) -> None:
        self.counted += CALLS_PER_ROUND
        until(f"the meters have counted to {self.counted}", self.ask_to_count, pause=0.3)

    def is_whole(self) -> bool:
        for board in self.boards:
            status = json.loads(board.ask("cluster", "status", "--json") or "{}")
            states = sorted(member["state"] for member in status.get("boards", []))
            if states != ["active", "up-to-date", "up-to-date"]:
                return False
        return True

    def ask_to_count(self) -> bool:
        """Returns whether the meters have finished. They ignore a repeated request."""
        for meter in METERS:
            self.broker.publish(f"count/{meter}", self.counted)

        leader = serving(self.boards)
        totals = (leader.ask("state", "get", "home/meter", meter, "total") for meter in METERS)
        return all(str(self.counted) in total.split() for total in totals)

    def await_results(self, *patterns: str) -> None:
        topics = [pattern % meter for pattern in patterns for meter in METERS]
        until(
            f"each of {topics} has {self.counted} results",
            lambda: all(len(set(self.broker.numbers(topic))) == self.counted for topic in topics),
        )

    def check_results(self, situation: str) -> None:
        self.relay.stall_only()
        self.await_results(*TOPICS)
        # A result that is sent twice would precede those of this round.
        self.count()
        self.await_results(*TOPICS)

        for pattern in TOPICS:
            for meter in METERS:
                numbers = self.broker.numbers(pattern % meter)
                assert numbers == list(range(1, self.counted + 1)), f"{pattern % meter}: {numbers}"
        assert "home/" not in serving(self.boards).ask("dlq", "list")
        claim(
            f"{self.counted * len(TOPICS) * len(METERS)} results arrive once and in order after {situation}"
        )

    def check_order_of_outputs(self) -> None:
        for meter in METERS:
            of_call = [ALARM % meter, VALVE % meter]
            topics = [topic for topic, _ in self.broker.records if topic in of_call]
            assert topics == of_call * self.counted, topics
        claim("the two outputs keep the order of their calls")


class Board(Node):
    """A node that finds its binary and its Python package through links."""

    def __init__(self, bed: Bed, version: Version, name: str, options: list[object]) -> None:
        self.address = f"127.0.0.1:{options[-1]}"
        self.links = Version(f"{bed.directory}/{name}-fogfun", f"{bed.directory}/{name}-sources")
        self.switch_to(version)
        through = ["env", f"PYTHONPATH={self.links.sources}/src/python"]
        super().__init__(
            bed, self.links.program, name, "module.yaml", *options, through=through, ports=["PORT"]
        )

    def switch_to(self, version: Version) -> None:
        for link, target in zip(self.links, version):
            Path(link).unlink(missing_ok=True)
            Path(link).symlink_to(target)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return self.bed.run(self.program, *command, "--data", self.name)

    def rent(self, key: str) -> str:
        """Returns the body of the answer. Curl repeats the request while the board is not ready for it."""
        options = ["--silent", "--fail", "--retry", "8", "--retry-all-errors", "--json", "{}"]
        headers = ["-H", "prefer: wait=30", "-H", f"idempotency-key: {key}"]
        url = f"127.0.0.1:{self.ports['PORT']}/home/desk/a/rent"
        return str(self.bed.run("curl", *options, *headers, url).stdout.strip())

    def cluster_status(self) -> dict[str, Any]:
        return self.status().get("node", {}).get("cluster", {})

    def await_too_old(self, others: list[Board]) -> None:
        names = sorted(other.address for other in others)
        until(f"{self.name} names {names}", lambda: sorted(self.cluster_status().get("too_old", [])) == names)

    def log_position(self) -> tuple[int, int]:
        """Returns the board's term, and the index of its last entry."""
        # A board that is deposed starts again, and does not answer meanwhile.
        cluster = until(f"{self.name} answers", self.cluster_status)
        [own] = [board for board in cluster["boards"] if board["name"] == "this board"]
        return cluster["term"], own["synced"]
