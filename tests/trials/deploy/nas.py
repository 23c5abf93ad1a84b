"""A NAS for the boards of logins.py. Each board mounts its directory through a `bindfs` of its own."""

import signal
import subprocess
from pathlib import Path

from engines import Engine, run, until
from logins import Site

MOUNT_POINT = "/mnt/backup"


class Nas:
    def __init__(self, site: Site) -> None:
        self.directory = site.lan.directory / "nas"
        self.directory.mkdir()
        self.daemons: list[subprocess.Popen[bytes]] = []

    def mount(self, *boards: Engine) -> None:
        for board in boards:
            self._mount(board)

    def hang(self) -> None:
        """Each access waits, as with a hard NFS mount."""
        for daemon in self.daemons:
            daemon.send_signal(signal.SIGSTOP)

    def fail(self) -> None:
        """Each access fails, and the share stays mounted."""
        for daemon in self.daemons:
            daemon.kill()
            daemon.wait()
        self.daemons.clear()

    def snapshots(self) -> list[Path]:
        return sorted(self.directory.glob("*/*.snapshot"))

    def _mount(self, board: Engine) -> None:
        process = Path(f"/proc/{board.host.process.pid}")
        target = f"{board.directory}/root{MOUNT_POINT}"
        inside = ["nsenter", f"--mount={process}/ns/mnt"]
        run("mkdir", "-p", target)
        bindfs = ["bindfs", "-f", "-o", "attr_timeout=0,entry_timeout=0", str(self.directory), target]
        # If the trial's process group became an orphan, the kernel would end a stopped member of it.
        command = ["setpriv", "--pdeathsig", "KILL", *inside, *bindfs]
        self.daemons.append(subprocess.Popen(command, start_new_session=True))
        until(f"{board.name} mounts the share", lambda: target in (process / "mounts").read_text())
