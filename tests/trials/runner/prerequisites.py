"""Applies the markers `root` and `needs`, before a trial's fixtures build anything."""

import os

import pytest

from .shell import prepare


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.skip("it needs root")

    if packages := [package for marker in item.iter_markers("needs") for package in marker.args]:
        prepare(f"need {' '.join(packages)}")
