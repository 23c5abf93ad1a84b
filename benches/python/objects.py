"""Counts the instructions that a node needs for each record, with an object and with a handler in Rust.

The counter of tests/applications/objects.rs runs under callgrind, behind the node's listener and with QoS 1.
Only the main thread counts, which runs the listener, the function and the egress.
"""

from __future__ import annotations

import argparse
import ctypes
import errno
import os
import re
import shutil
import statistics
import struct
from pathlib import Path

from compare import LISTENER, await_line
from load import WINDOW, Load
from processes import Bed

# Linux's numbers for a filter of system calls.
PR_SET_SECCOMP = 22
PR_SET_NO_NEW_PRIVS = 38
PR_GET_AUXV = 0x41555856
SECCOMP_FILTER = 2
SECCOMP_ERRNO = 0x50000
SECCOMP_ALLOW = 0x7FFF0000
FIRST_ARGUMENT = 16

BROKER = "address: listener"
TOPIC = '{topic: "in/{id}", format: number, targets: [bench/counter]}'
OF_HANDLERS = f"""---
kind: fogfun.mqtt.v1/ingress
spec: {{id: bench/mqtt, {BROKER}, topics: [{TOPIC}]}}
---
kind: fogfun.mqtt.v1/egress
spec: {{id: bench/out.id, {BROKER}, topic: "out/{{caller.id}}", format: text}}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("objects", type=os.path.abspath, help="the example `objects`")
    parser.add_argument("--records", type=int, default=4_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--keep", type=Path, help="a folder for the profiles of callgrind")
    arguments = parser.parse_args()
    medians = {}
    for kind in ("handlers", "counter"):
        counts = [measure(kind, arguments) for _ in range(arguments.rounds)]
        medians[kind] = statistics.median(counts)
        print(
            f"{kind}: {medians[kind]:,.0f} instructions a record ({min(counts):,.0f} to {max(counts):,.0f})"
        )
    print(f"the object needs {medians['counter'] / medians['handlers']:.2f} times the instructions")


def measure(kind: str, arguments: argparse.Namespace) -> float:
    with Bed() as bed:
        port = bed.port()
        bed.write("module.yaml", LISTENER % port + (OF_HANDLERS if kind == "handlers" else ""))
        callgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--separate-threads=yes"]
        callgrind.append("--callgrind-out-file=profile")
        command = [arguments.objects, "run", "module.yaml", "--board", "generic", "--page", "off"]
        node = bed.start(
            "node", *callgrind, *command, env=os.environ | {"OBJECTS": kind}, preexec_fn=hide_auxv
        )
        await_line(bed, "node", "ready")
        load = Load(port, b"21.5")
        send(load, WINDOW)
        bed.run("callgrind_control", "--instr=on", node.pid).check_returncode()
        send(load, arguments.records)
        bed.run("callgrind_control", "--dump", node.pid).check_returncode()
        counted = sum(map(int, load.last_results.values()))
        assert counted == load.sent, f"{load.sent} readings, but the counts add up to {counted}"
        profile = bed.directory / "profile.1-01"
        if arguments.keep:
            shutil.copy(profile, arguments.keep / kind)
        records: int = arguments.records
        return int(re.findall(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)[0]) / records


def hide_auxv() -> None:
    """Makes `prctl(PR_GET_AUXV)` fail, by which rustix would find a vDSO that Valgrind has unmapped."""
    load_word = 0x20
    jump_if_equal = 0x15
    answer = 0x06
    prctl = {"x86_64": 157, "aarch64": 167}[os.uname().machine]
    steps = [
        (load_word, 0, 0, 0),
        (jump_if_equal, 0, 3, prctl),
        (load_word, 0, 0, FIRST_ARGUMENT),
        (jump_if_equal, 0, 1, PR_GET_AUXV),
        (answer, 0, 0, SECCOMP_ERRNO | errno.EINVAL),
        (answer, 0, 0, SECCOMP_ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    libc = ctypes.CDLL(None)
    assert libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert libc.prctl(PR_SET_SECCOMP, SECCOMP_FILTER, program, 0, 0) == 0


def send(load: Load, records: int) -> None:
    for _ in range(records // WINDOW):
        load.publish(WINDOW)
        load.drain()


if __name__ == "__main__":
    main()
