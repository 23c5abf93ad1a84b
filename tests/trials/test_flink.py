"""Applications move to a real Flink. examples/flink/run describes each trial."""

import pytest
from runner.shell import bash

MOVES = [
    "payment",
    "rides",
    "python",
    "alone",
    "classes",
    "objects",
    "upgrade",
    "guarded",
    "refusals",
    "restarts",
    "boards",
]


@pytest.mark.flink_fridge
def test_the_fridge_moves_to_flink():
    bash("use_java_17; examples/flink/run")


@pytest.mark.flink
@pytest.mark.parametrize("trial", MOVES)
def test_an_application_moves_to_flink(trial):
    bash(f"use_java_17; examples/flink/run {trial}")
