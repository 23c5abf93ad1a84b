"""Makes a data directory with carried continuations, and with removals that another object has timed.

It needs a `python3` with StateFun's SDK. With the binary and the sources of the release:

    PYTHONPATH=tests/trials/support:SOURCES/src/python python3 tests/released/make_carried.py FOGFUN ARCHIVE

`tests/system/operation/released/carried.rs` says what is in it.
"""

import shutil
import sys
import tarfile
import time
from pathlib import Path

from processes import Bed, Node, until

# A window's timer must be more than 10 s overdue, or the removal has no window to close.
DOWNTIME_SECONDS = 25


def main(program: str, archive: str) -> None:
    with Bed() as bed:
        shutil.copytree(Path(__file__).parent / "54eec73/carried", bed.directory, dirs_exist_ok=True)
        node = Node(bed, program, "data", "module.yaml", through=["env", "STALL=1"])
        until("the node serves", node.is_serving)
        charge_and_kill(node, "east", kwh=3)

        time.sleep(DOWNTIME_SECONDS)
        node.start()
        until("the node serves", node.is_serving)
        until("the removal has closed the window", lambda: has_ended(node, "east"))
        node.ask("call", "shop/desk", "main", "admit", "east", "ada", "--yes")

        node.ask("call", "shop/till", "a", "fill_mailbox", "--yes")
        until("both articles carry", lambda: carries(node, "tea") and carries(node, "rum"))
        time.sleep(2)
        charge_and_kill(node, "west", kwh=4)

        with tarfile.open(archive, "w:gz") as tar:
            tar.add(bed.directory / "data", "data")


def charge_and_kill(node: Node, charger: str, kwh: int) -> None:
    """Kills the node while the charger's window is open, and the desk's timer for its removal is set."""
    node.ask("call", "shop/desk", "main", "charge", charger, str(kwh), "--yes")
    until("the window is open", lambda: "seconds" in node.ask("state", "get", "shop/charger", charger))
    time.sleep(0.5)
    node.kill()


def has_ended(node: Node, charger: str) -> bool:
    return "_ended" in node.ask("state", "get", "shop/charger", charger)


def carries(node: Node, article: str) -> bool:
    return "further questions" in node.ask("state", "get", "shop/article", article, "_questions")


if __name__ == "__main__":
    main(*sys.argv[1:])
