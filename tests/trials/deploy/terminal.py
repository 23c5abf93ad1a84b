"""A command on a pseudo-terminal, with a user who types the password whenever the command asks for it."""

import os
import re
import select
import subprocess
import time
from pathlib import Path

SECONDS_MAX = 900
PROMPT = re.compile(r"password[^\n]*: \Z", re.IGNORECASE)
COLOUR = re.compile(r"\x1b\[[0-9;]*m")


class Terminal:
    """The command must make its standard input its controlling terminal, as `setsid --ctty` does."""

    def __init__(self, command: list[str], folder: Path, variables: dict[str, str], password: str) -> None:
        self.password = password
        self.prompts = 0
        self.printed = b""
        self.deadline = time.monotonic() + SECONDS_MAX
        self.screen, line = os.openpty()
        self.process = subprocess.Popen(
            command, cwd=folder, env=variables, stdin=line, stdout=line, stderr=line
        )
        os.close(line)

    @property
    def output(self) -> str:
        return COLOUR.sub("", self.printed.decode(errors="replace")).replace("\r\n", "\n")

    def await_text(self, text: str, times: int = 1) -> None:
        while self.output.count(text) < times:
            assert self._read(), f"the command ends without `{text}`:\n{self.output}"

    def press_ctrl_c(self) -> None:
        os.write(self.screen, b"\x03")

    def finish(self) -> int:
        """Waits for the end, and returns the exit code."""
        while self._read():
            pass
        code = self.process.wait()
        os.close(self.screen)
        return code

    def _read(self) -> bool:
        """Returns whether more output may come."""
        assert time.monotonic() < self.deadline, f"the command does not end:\n{self.output}"
        has_ended = self.process.poll() is not None
        if not select.select([self.screen], [], [], 0.1)[0]:
            return not has_ended
        try:
            self.printed += os.read(self.screen, 65536)
        except OSError:
            # The last process has closed the terminal.
            return False
        if PROMPT.search(self.output):
            self.prompts += 1
            os.write(self.screen, f"{self.password}\n".encode())
        return True
