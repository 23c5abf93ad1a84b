"""Tests that each session has one right bill while boards fail."""

from __future__ import annotations

import pathlib
import random
import time

import pytest
from carts import PYTHON, Carts
from processes import Bed, Node, attempts, claim, cluster_options, crash_leader, serving, until

pytestmark = [pytest.mark.endings, pytest.mark.needs("mosquitto")]

APP = pathlib.Path(__file__).with_name("app.py").read_text()
KILLS = 8


def start(bed: Bed, module: str, boards: list[tuple[str, list[str]]]) -> list[Node]:
    """Each board has a program and its variables."""
    file = bed.write("module.yaml", module)
    options = cluster_options(bed, boards[0][0], len(boards))
    nodes = [
        Node(bed, program, f"board{number}", file, *options[number], through=["env", *variables])
        for number, (program, variables) in enumerate(boards)
    ]
    until("the node has subscribed", lambda: serving(nodes).is_subscribed())
    return nodes


def kill_while_ending(carts: Carts, nodes: list[Node]) -> None:
    carts.send([random.choice("abc") for _ in range(150)], ("buy", "use", "buy"))
    time.sleep(random.uniform(0, 0.1))
    crash_leader(nodes)


def try_kills(bed: Bed, language: str, program: str, documents: str) -> None:
    carts = Carts(bed)
    if documents:
        bed.write("app.py", APP)
    nodes = start(bed, carts.module + documents, [(program, ["OBJECTS=cart"])] * 3)
    for _ in range(KILLS):
        kill_while_ending(carts, nodes)
        carts.check()

    until("nothing is left", lambda: "home/cart" not in serving(nodes).ask("state", "list"))
    claim(f"{carts.check()} sessions in {language} have their own bills after {KILLS} takeovers")


def test_sessions_in_python_have_their_own_bills(bed: Bed, fogfun: str) -> None:
    try_kills(bed, "Python", fogfun, PYTHON)


def test_sessions_in_rust_have_their_own_bills(bed: Bed, objects: str) -> None:
    try_kills(bed, "Rust", objects, "")


def test_this_version_and_the_last_take_turns(bed: Bed, fogfun: str, last_release) -> None:
    carts = Carts(bed)
    bed.write("app.py", APP)
    released = (last_release.program, [f"PYTHONPATH={last_release.sources}/src/python"])
    nodes = start(bed, carts.module + PYTHON, [(fogfun, []), released, released])

    takeovers = set()
    for _ in attempts("each version has taken over from the other", seconds=1200):
        if {(True, False), (False, True)} <= takeovers:
            break
        was_new = serving(nodes) is nodes[0]
        kill_while_ending(carts, nodes)
        carts.check()
        takeovers.add((was_new, serving(nodes) is nodes[0]))
    claim(f"{carts.check()} sessions have their bills while this version and the last take turns")
