"""Warns before a build for which this machine has too little memory."""

import contextlib
import os
import sys
from pathlib import Path

# The largest compiler process of the release build (measured).
COMPILER_BYTES = 1_300_000_000
# What the README names for a build with several such processes.
BUILD_BYTES = 3_000_000_000
# The limit of a container, with control groups of version 2 and 1.
LIMITS = ("/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes")


def warn_if_small() -> None:
    size = _size()
    if size >= BUILD_BYTES:
        return
    remedy = "Build it on a PC, and bring it here with `fogfun deploy`."
    if size > COMPILER_BYTES:
        remedy = "If the build is killed, repeat it with CARGO_BUILD_JOBS=1."
    text = (
        f"\nwarning: this machine has {size / 1e9:.1f} GB of memory, but compiling FogFun needs about "
        f"{BUILD_BYTES / 1e9:g} GB, and {COMPILER_BYTES / 1e9:g} GB for one process alone. {remedy}\n"
    )
    print(text, file=sys.stderr, flush=True)
    # pip shows the output of a build only after it has failed.
    with contextlib.suppress(OSError):
        Path("/dev/tty").write_text(text)


def _size() -> int:
    size = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for path in LIMITS:
        with contextlib.suppress(OSError, ValueError):
            size = min(size, int(Path(path).read_text()))
    return size
