"""Measures the import and export of a table, with a small board's memory and beside live records."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import time

from compare import APP, HERE, LISTENER, await_line
from load import IDS, Load
from processes import Bed, use_this_python

LIVE_RATE = 200


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fogfun", type=os.path.abspath, help="the binary")
    parser.add_argument("--objects", type=int, nargs="+", default=[10_000, 100_000])
    arguments = parser.parse_args()
    use_this_python()
    for objects in arguments.objects:
        with Bed() as bed:
            measure(bed, arguments.fogfun, objects)


def measure(bed: Bed, fogfun: str, objects: int) -> None:
    port = bed.port()
    shutil.copy(HERE / "app.py", bed.directory)
    bed.write("module.yaml", LISTENER % port + APP)
    bed.write("table.csv", "id,count\n" + "".join(f"m{number},{number}\n" for number in range(objects)))
    bed.start("node", fogfun, "run", "module.yaml", "--data", "data", "--board", "rpi3bplus", "--page", "off")
    await_line(bed, "node", "is serving")
    load = Load(port)
    load.publish(IDS)
    load.drain()
    for words in (["import", "counting/counter", "table.csv"], ["export", "counting/counter"]):
        begin = time.monotonic()
        delays, shares = [], []
        with (bed.directory / "output").open("w") as output:
            command = subprocess.Popen(
                [fogfun, "state", *words], cwd=bed.directory, stdout=output, stderr=output
            )
            while command.poll() is None:
                delays.append(load.median_delay(0.1, LIVE_RATE))
                shares.append(memory_share(fogfun, bed))
        assert command.returncode == 0, (bed.directory / "output").read_text()
        print(
            f"{words[0]} of {objects:,} objects: {time.monotonic() - begin:.1f} s; "
            f"live readings wait {1000 * sorted(delays)[len(delays) // 2]:.1f} ms in the median; "
            f"at most {max(shares):.0%} of the memory account is used"
        )
    assert len((bed.directory / "output").read_text().splitlines()) == 1 + objects + IDS
    load.check_counts()


def memory_share(fogfun: str, bed: Bed) -> float:
    status = json.loads(subprocess.check_output([fogfun, "status", "--json"], cwd=bed.directory))
    return max(float(worker["memory_bytes"] / worker["memory_bytes_max"]) for worker in status["workers"])


if __name__ == "__main__":
    main()
