"""A process of the command `fogfun` that has read module.yaml.

src/cli/commands/check/harness.rs is the other end.
"""

from __future__ import annotations

import json
import os
import subprocess
import threading
import weakref
from contextlib import suppress
from functools import lru_cache
from typing import Any

from .._serving.command import find_command


@lru_cache(maxsize=16)
def shared_pipe(
    _process_id: int,
    path: str,
    _modified: int,
    wiring: str,
    variables: tuple[tuple[str, str], ...],
    *options: str,
) -> Pipe:
    """Harnesses share a process until the file changes. A forked test gets its own."""
    environment = {**os.environ, **dict(variables), "FOGFUN_HARNESS": "1"}
    return Pipe([find_command(), "check", "--describe", *options, path], environment, wiring)


class Pipe:
    def __init__(self, words: list[str], environment: dict[str, str], wiring: str) -> None:
        streams: Any = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        # In a session of its own, the process outlasts a Ctrl-C in the debugger.
        process: Any = subprocess.Popen(
            words, encoding="utf-8", env=environment, start_new_session=True, **streams
        )
        self._process = process
        self._turn = threading.Lock()
        weakref.finalize(self, _end, process)

        # A command that has failed already says why below.
        with suppress(BrokenPipeError):
            print(json.dumps(wiring or None), file=process.stdin, flush=True)
        line = process.stdout.readline()
        if not line:
            raise ValueError(process.stderr.read().strip())
        self.description = json.loads(line)

    def ask(self, request: dict[str, Any]) -> Any:
        """Raises `ValueError` with the reason if a node would make a dead letter."""
        with self._turn:
            try:
                print(json.dumps(request), file=self._process.stdin, flush=True)
                answer = json.loads(self._process.stdout.readline())
            except (OSError, ValueError):
                raise RuntimeError(
                    f"{self._process.args[0]} does not answer the harness. That command is probably older"
                    " than this Python module: update it, or set FOGFUN to a newer one"
                ) from None
        if isinstance(answer, dict) and "error" in answer:
            raise ValueError(answer["error"])
        return answer


def _end(process: subprocess.Popen[str]) -> None:
    """Does not wait for the end of the input, which a forked child may keep open."""
    with suppress(BrokenPipeError), process:
        process.kill()
