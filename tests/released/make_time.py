"""Makes a data directory with a window's tombstone, a waiting tick and a schedule's zone offset.

It needs Debian's libfaketime and qemu-user, and a `python3` with StateFun's SDK. With a release for x86-64:

    PYTHONPATH=tests/trials/support:SOURCES/src/python python3 tests/released/make_time.py FOGFUN ARCHIVE

`tests/system/operation/released/time.rs` says what is in it.
"""

import os
import shutil
import sys
import tarfile
import time
from datetime import datetime
from pathlib import Path

from processes import Bed, Node, until

NOON = datetime.fromisoformat("2026-01-01T12:00:00+09:00")
SECONDS_BEFORE_NOON = 45
TOMBSTONE = b'{"closed":{}}'
# Under libfaketime, Python's own `sleep` fails with EINVAL.
SLEEP_BY_SELECT = "import select, time\ntime.sleep = lambda seconds: select.select([], [], [], seconds)\n"


def main(program: str, archive: str) -> None:
    environment = [
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
        f"FAKETIME={NOON.timestamp() - SECONDS_BEFORE_NOON - time.time():+.0f}",
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
        f"PYTHONPATH={os.environ['PYTHONPATH']}:.",
        "ZONE=Asia/Tokyo",
        "STALL=1",
    ]
    with Bed() as bed:
        shutil.copytree(Path(__file__).parent / "8a4b1a8/time", bed.directory, dirs_exist_ok=True)
        bed.write("sitecustomize.py", SLEEP_BY_SELECT)
        # The node reads the clock without libc, so libfaketime reaches it only through an emulator.
        emulated = bed.write("fogfun", f'#!/bin/sh\nexec qemu-x86_64 "{program}" "$@"\n')
        emulated.chmod(0o755)

        node = Node(bed, emulated, "data", "module.yaml", through=["env", *environment])
        until("the node serves", node.is_serving)
        node.ask("call", "home/meter", "attic", "fill_mailbox", "--yes")

        until("it is noon", lambda: "2026-01-01" in node.ask("state", "get", "home/bell", "tower"), pause=1)
        # The second poll is due five seconds after noon.
        time.sleep(8)
        node.kill()

        assert any(TOMBSTONE in segment.read_bytes() for segment in bed.directory.glob("data/log/log-*"))
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(bed.directory / "data", "data")


if __name__ == "__main__":
    main(*sys.argv[1:])
