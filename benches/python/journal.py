"""Measures the journal of the class in Python: its size, a replay, and a search beside live records."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import time
from pathlib import Path

from compare import DELAY_RATE, start_class
from load import Load
from processes import Bed, use_this_python

DAY_SECONDS = 86_400
FULL_BYTES = 60_000_000
# Below the rate at which the journal has gaps.
RECORDED_RATE = 200


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--readings", type=int, default=DAY_SECONDS)
    arguments = parser.parse_args()
    use_this_python()
    with Bed() as bed:
        port = bed.port()
        start_class(bed, port, arguments.fogfun, os.environ["PYTHONPATH"])
        load = Load(port)
        record(load, arguments.readings)
        replay(arguments.fogfun, bed.directory, load.sent)
        calls = fill(bed.directory / "data/journal", load.sent)
        time_searches(arguments.fogfun, bed.directory, calls)
        search(arguments.fogfun, bed.directory, load)


def record(load: Load, readings: int) -> None:
    begin = time.monotonic()
    while load.sent < readings:
        time.sleep(max(0, begin + load.sent / RECORDED_RATE - time.monotonic()))
        load.publish(1)
        load.drain()


def replay(fogfun: str, folder: Path, readings: int) -> None:
    begin = time.monotonic()
    report = subprocess.check_output([fogfun, "replay"], cwd=folder, text=True)
    assert report.startswith(f"{readings:,} records replayed"), report
    print(f"a replay of {readings:,} readings: {time.monotonic() - begin:.1f} s")


def fill(journal: Path, readings: int) -> float:
    """Prints the journal's size, and fills it with copies of its first file. Returns its number of calls."""
    files = sorted(journal.iterdir())
    each = sum(file.stat().st_size for file in files) / readings
    megabytes = each * 10 * DAY_SECONDS / 1e6
    print(f"{each:.0f} bytes a reading, which is {megabytes:.0f} MB a day at ten a second")
    for copy in range(FULL_BYTES // files[0].stat().st_size):
        shutil.copy(files[0], journal / f"{len(files) + 1 + copy:08}")
    return sum(file.stat().st_size for file in journal.iterdir()) / each


def time_searches(fogfun: str, folder: Path, calls: float) -> None:
    for name, arguments in [
        ("a word in one id", ["counting/counter", "7", "--find", "absent"]),
        ("a word in all ids", ["--find", "absent"]),
        ("a number in all ids", ["--find", "987,654.3"]),
    ]:
        begin = time.monotonic()
        subprocess.run([fogfun, "why", *arguments], cwd=folder, stdout=subprocess.DEVNULL, check=False)
        print(
            f"a search without a match for {name}: {(time.monotonic() - begin) / calls * 1e6:.1f} µs a call"
        )


def search(fogfun: str, folder: Path, load: Load) -> None:
    alone = load.median_delay(3, DELAY_RATE)
    begin = time.monotonic()
    command = [fogfun, "why", "counting/counter", "7", "--find", "no such text"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as why:
        beside = load.median_delay(1, DELAY_RATE)
        assert why.poll() is None, "the search has ended before the measurement"
    print(f"a search of a full journal for one id: {time.monotonic() - begin:.1f} s")
    print(f"median delay of a record: {alone * 1e3:.2f} ms, and {beside * 1e3:.2f} ms during the search")


if __name__ == "__main__":
    main()
