"""A control group of version 1 or 2 that caps the memory of its processes, with their page cache."""

import contextlib
import tempfile
from pathlib import Path

from processes import skipped

GROUPS = Path("/sys/fs/cgroup")
IS_UNIFIED = (GROUPS / "cgroup.controllers").exists()


class MemoryCap:
    """If the machine allows no such group, the trial runs without one, and is reported as skipped."""

    def __init__(self, bed, limit_bytes):
        # The start of a command that runs in the group.
        self.through = []
        try:
            if IS_UNIFIED:
                (GROUPS / "cgroup.subtree_control").write_text("+memory")
            parent = GROUPS if IS_UNIFIED else GROUPS / "memory"
            self.group = Path(tempfile.mkdtemp(prefix="fogfun-", dir=parent))
            bed.cleanup.callback(self.remove)
            self.write("memory.max" if IS_UNIFIED else "memory.limit_in_bytes", limit_bytes)
        except OSError as error:
            skipped(f"the node runs WITHOUT a cap on its memory: {error}")
            return

        # Swap would hide what does not fit.
        with contextlib.suppress(OSError):
            self.write("memory.swap.max" if IS_UNIFIED else "memory.swappiness", 0)
        self.through = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.group / "cgroup.procs"]

    def write(self, name, value):
        (self.group / name).write_text(str(value))

    def peak_bytes(self):
        return int((self.group / ("memory.peak" if IS_UNIFIED else "memory.max_usage_in_bytes")).read_text())

    def remove(self):
        with contextlib.suppress(OSError):
            self.group.rmdir()
