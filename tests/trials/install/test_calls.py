"""The filter of the systemd unit allows every system call that a node makes.

strace follows a node through start, records, admin requests, reload and stop, together with a Python program
that it starts, which inherits the filter.
"""

import os
import re
import signal
import subprocess

import pytest
from processes import PATIENCE_SECONDS, claim, until
from runner.shell import ROOT

PROGRAM = """
import asyncio, os

async def serve():
    server = await asyncio.start_unix_server(lambda _, writer: writer.close(), os.environ["FOGFUN_SOCKET"])
    await asyncio.to_thread(print, "the program listens", flush=True)
    await server.serve_forever()

asyncio.run(serve())
"""
ENDPOINT = """---
kind: io.statefun.endpoints.v2/http
spec: {functions: "other/*", program: python3 functions.py}
"""
# `status` has this exit code if slow storage stalls the node for a while.
STALLED = 4


@pytest.mark.needs("strace", "systemd")
@pytest.mark.parametrize(
    "binary",
    [
        pytest.param("fridge", marks=[pytest.mark.calls, pytest.mark.gate]),
        pytest.param("static_fridge", marks=pytest.mark.static),
    ],
)
def test_the_unit_allows_each_system_call_of_a_node(request, bed, mosquitto, binary):
    bed.write("functions.py", PROGRAM)
    bed.write("module.yaml", (ROOT / "examples/fridge/module.yaml").read_text() + ENDPOINT)
    program = request.getfixturevalue(binary)
    made = trace_node(bed, mosquitto, program, workers=1) | trace_node(bed, mosquitto, program, workers=2)
    assert "fdatasync" in made, "the trace is of a node that did no work"

    allowed = allowed_calls()
    assert not allowed & {"mount", "reboot", "init_module", "ptrace"}, "the filter was not parsed correctly"
    assert made - allowed == set(), "the unit forbids what a node does"
    claim(f"the unit allows all {len(made)} system calls that a node made, of {len(allowed)} in its list")


def trace_node(bed, mosquitto, program, *, workers):
    """Returns the names of the calls that the node and its program have made."""
    trace = bed.directory / f"trace-{workers}"
    log = bed.directory / f"node-{workers}.log"
    command = [program, "run", "module.yaml", "--data", "data", "--workers", workers]
    environment = os.environ | {"BROKER": f"localhost:{mosquitto.port}"}
    strace = bed.start(log.stem, "strace", "-f", "-qq", "-o", trace, *command, env=environment)
    until("the program has started", lambda: "the program listens" in log.read_text())
    until("the node is ready", lambda: re.search("^ready", log.read_text(), re.MULTILINE))
    node = int(trace.read_text().split(maxsplit=1)[0])

    try:
        for fridge in "abcde":
            mosquitto.publish(f"fridge/{fridge}/temperature", range(1, 51))
        assert bed.run(program, "status", "--data", "data").returncode in (0, STALLED)
        bed.run(program, "state", "list", "--data", "data").check_returncode()
        os.kill(node, signal.SIGHUP)
        until("the node has reloaded", lambda: "reload: " in log.read_text())
    finally:
        os.kill(node, signal.SIGTERM)

    assert strace.wait(PATIENCE_SECONDS) == 0, "the node does not stop cleanly"
    return set(re.findall(r"^\d+ +(?:<\.\.\. )?([a-z_0-9]+)[( ]", trace.read_text(), re.MULTILINE))


def allowed_calls():
    """Applies the unit's lines of the filter in their order."""
    allowed = set()
    unit = (ROOT / "cross/systemd/fogfun.service").read_text()
    for denial, names in re.findall(r"^SystemCallFilter=(~?)(.*)", unit, re.MULTILINE):
        named = {call for name in names.split() for call in calls_of(name)}
        allowed = allowed - named if denial else allowed | named
    return allowed


def calls_of(name):
    if not name.startswith("@"):
        return {name}

    listing = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    members = re.findall(r"^ +([@a-z][a-z0-9_-]*)$", listing, re.MULTILINE)
    return {call for member in members if member != name for call in calls_of(member)}
