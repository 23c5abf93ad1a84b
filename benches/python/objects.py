"""Counts the instructions that a node needs for each record, and measures its CPU time without callgrind.

The node is tests/applications/objects.rs, and gets its readings at the listener with QoS 1. It runs a counter
in Rust, or the house of house.py, whose Python does not count.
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
from typing import NamedTuple

from compare import APP, LISTENER, await_line, cpu_seconds
from house import CLASS, DEVICES, HEAD, Readings
from load import WINDOW, Load
from processes import Bed, use_this_python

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
HOUSE_CLASSES = 15
CALLGRIND = [
    "valgrind",
    "--tool=callgrind",
    "--instr-atstart=no",
    "--separate-threads=yes",
    "--callgrind-out-file=profile",
]


class Case(NamedTuple):
    # The value of `OBJECTS`, which chooses the example's functions.
    functions: str
    module: str
    records: int
    at_once: int


CASES = {
    "handler": Case("handlers", OF_HANDLERS, 4 * WINDOW, WINDOW),
    "object": Case("counter", "", 4 * WINDOW, WINDOW),
    "lone": Case("counter", "", 300, 1),
    "relay": Case("relay", "", 4 * WINDOW, WINDOW),
    "house": Case("none", APP, 4 * DEVICES, DEVICES),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("objects", type=os.path.abspath, help="the example `objects`")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--keep", type=Path, help="a folder for the profiles of callgrind")
    arguments = parser.parse_args()
    use_this_python()

    print("| for each record | instructions of all threads | their range | of thread 0 | CPU time |")
    print("|---" * 5 + "|")
    for name in arguments.cases:
        rounds = [count_instructions(name, arguments) for _ in range(arguments.rounds)]
        totals = [sum(threads) for threads in rounds]
        seconds = [measure_time(name, arguments) for _ in range(arguments.rounds)]
        cells = [
            f"{statistics.median(totals):,.0f}",
            f"{min(totals):,.0f} to {max(totals):,.0f}",
            f"{statistics.median(threads[0] for threads in rounds):,.0f}",
            f"{statistics.median(seconds) * 1e6:.0f} µs",
        ]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


def count_instructions(name: str, arguments: argparse.Namespace) -> list[float]:
    """Returns each thread's instructions for a record."""
    case = CASES[name]
    with Bed() as bed:
        node, load = start(bed, case, [*CALLGRIND, copy_for_valgrind(bed, arguments.objects)])
        flush_journal(bed, arguments.objects)
        bed.run("callgrind_control", "--instr=on", node).check_returncode()
        send(load, case.records, case.at_once)
        flush_journal(bed, arguments.objects)
        bed.run("callgrind_control", "--dump", node).check_returncode()

        counts = []
        for thread, profile in enumerate(sorted(bed.directory.glob("profile.1-*"))):
            if arguments.keep:
                shutil.copy(profile, arguments.keep / f"{name}-{thread}")
            total = re.findall(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)[0]
            counts.append(int(total) / case.records)
        return counts


def copy_for_valgrind(bed: Bed, binary: str) -> str:
    """The node starts Python through its own binary, but under Valgrind `/proc/self/exe` is Valgrind's."""
    path_of_same_length = "./own-binary-1"
    copy = bed.directory / path_of_same_length
    copy.write_bytes(Path(binary).read_bytes().replace(b"/proc/self/exe", path_of_same_length.encode()))
    copy.chmod(0o700)
    return str(copy)


def flush_journal(bed: Bed, program: str) -> None:
    """Lets the journal's thread write the calls that it still has in memory."""
    (bed.directory / "calls").unlink(missing_ok=True)
    bed.run(program, "replay", "--save", "calls").check_returncode()


def measure_time(name: str, arguments: argparse.Namespace) -> float:
    """Returns the node's CPU time for a record."""
    case = CASES[name]
    with Bed() as bed:
        node, load = start(bed, case, [arguments.objects])
        before = cpu_seconds([node])
        send(load, case.records, case.at_once)
        return (cpu_seconds([node]) - before) / case.records


def start(bed: Bed, case: Case, program: list[str]) -> tuple[int, Load]:
    """Returns the node's process and its client, when each id has had a reading."""
    port = bed.port()
    bed.write("module.yaml", LISTENER % port + case.module)
    if case.module == APP:
        bed.write("app.py", HEAD + "".join(CLASS % {"kind": kind} for kind in range(HOUSE_CLASSES)))
    command = [*program, "run", "module.yaml", "--board", "generic", "--page", "off"]
    node = bed.start("node", *command, env=os.environ | {"OBJECTS": case.functions}, preexec_fn=hide_auxv)
    await_line(bed, "node", "ready")
    if case.module == APP:
        await_line(bed, "node", "is serving")
        return node.pid, Readings(port, HOUSE_CLASSES)

    load = Load(port, b"21.5")
    send(load, WINDOW, WINDOW)
    return node.pid, load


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


def send(load: Load, records: int, at_once: int) -> None:
    for _ in range(records // at_once):
        load.publish(at_once)
        load.drain()

    if not isinstance(load, Readings):
        counted = sum(map(int, load.last_results.values()))
        assert counted == load.sent, f"{load.sent} readings, but the counts add up to {counted}"


if __name__ == "__main__":
    main()
