"""Measures how long a backlog of sessions with their own ids takes, from the node's start to the last bill.

    python3 benches/python/sessions.py FOGFUN OBJECTS

OBJECTS is the example `objects`. The Python that runs it needs StateFun's SDK.
"""

from __future__ import annotations

import os
import shutil
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests/trials/support"), str(ROOT / "tests/trials/endings")]
from carts import PYTHON, Carts  # noqa: E402
from processes import Bed, Node, until, use_this_python  # noqa: E402


def seconds_for(count: int, program: str, documents: str) -> float:
    with Bed() as bed:
        carts = Carts(bed)
        if documents:
            shutil.copy(ROOT / "tests/trials/endings/app.py", bed.directory)
        node = Node(bed, program, "node", bed.write("module.yaml", carts.module + documents))
        until("the node has subscribed", node.is_subscribed)
        node.process.terminate()
        node.process.wait()

        carts.send([f"cart{number}" for number in range(count)])
        began = time.monotonic()
        node.start()
        carts.check()
        return time.monotonic() - began


def main() -> None:
    fogfun, objects = map(os.path.abspath, sys.argv[1:])
    use_this_python()
    os.environ["OBJECTS"] = "cart"
    for language, program, documents in [("Python", fogfun, PYTHON), ("Rust", objects, "")]:
        few, many = (seconds_for(count, program, documents) for count in (1000, 10_000))
        print(f"{language}: 1,000 in {few:.1f} s, 10,000 in {many:.1f} s: {many / few:.1f} times as long")


if __name__ == "__main__":
    main()
