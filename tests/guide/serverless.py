"""Checks that the script of docs/guide/serverless.md passes its socket on under any version of systemd.

    python3 tests/guide/serverless.py

tests/guide/run follows that page with this machine's systemd. Since version 259, the activator names the
socket's receiver in LISTEN_PIDFDID too, and the proxy ignores the socket if that names another process. Here,
shell scripts stand in for the programs that the page's script starts.
"""

import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "trials/support"))

from pages import block
from processes import Bed, claim

PROGRAMS = {
    "functions-framework": "exec sleep 600",
    "curl": "true",
    "proxy": 'test "$LISTEN_PID" = $$ && test -z "${LISTEN_PIDFDID+set}" && echo "sockets: $LISTEN_FDS"',
}


def trial(bed: Bed) -> None:
    for name, code in PROGRAMS.items():
        bed.write(name, f"#!/bin/sh\n{code}\n").chmod(0o755)
    script = block("serverless.md", "Start it at the first request", "sh", 1)
    bed.write("instance.sh", script.replace("/lib/systemd/systemd-socket-proxyd", "./proxy"))

    activate = "LISTEN_FDS=1 LISTEN_PID=$$ LISTEN_PIDFDID=4711 exec bash instance.sh"
    instance = bed.run("env", f"PATH={bed.directory}:{os.environ['PATH']}", "sh", "-c", activate)
    assert instance.stdout == "sockets: 1\n", instance
    claim("the proxy gets the socket of an activator that sets LISTEN_PIDFDID")


if __name__ == "__main__":
    with Bed() as bed:
        trial(bed)
