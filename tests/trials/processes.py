"""Real processes on loopback, FogFun nodes among them, in a temporary directory."""

import contextlib
import json
import pathlib
import random
import re
import socket
import subprocess
import sys
import tempfile
import time

PATIENCE_SECONDS = 240


def claim(text):
    print(f"  holds: {text}", flush=True)


def skipped(text):
    print(f"!!! SKIPPED: {text}", flush=True)


def until(what, condition, pause=0.1, transient=()):
    """Returns the first true result of `condition`. An exception in `transient` counts as false."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(*transient):
            if result := condition():
                return result
        time.sleep(pause)
    raise TimeoutError(f"waited in vain until {what}")


class Bed:
    """Owns the directory and the processes. After a failure it prints the end of each log."""

    def __enter__(self):
        self.temporary = tempfile.TemporaryDirectory()
        self.directory = pathlib.Path(self.temporary.name)
        self.processes = []
        # These are below the ports that the kernel hands out, so each stays free during a restart.
        self.ports = random.sample(range(20_000, 30_000), 1_000)
        return self

    def __exit__(self, failure, *_):
        for process in self.processes:
            kill(process)
        for log in sorted(self.directory.glob("*.log")) if failure else []:
            print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n", file=sys.stderr)
        self.temporary.cleanup()

    def port(self):
        while True:
            with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", self.ports.pop())) as free:
                return free.getsockname()[1]

    def write(self, name, text):
        (self.directory / name).write_text(text)
        return self.directory / name

    def start(self, name, *command, **streams):
        with (self.directory / f"{name}.log").open("a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log} | streams
            self.processes.append(subprocess.Popen(list(map(str, command)), cwd=self.directory, **streams))
        return self.processes[-1]

    def run(self, *command):
        options = {"capture_output": True, "text": True, "timeout": PATIENCE_SECONDS}
        return subprocess.run(list(map(str, command)), cwd=self.directory, check=False, **options)


def kill(process):
    process.kill()
    process.wait()


class Node:
    """`through` is a command such as `env`, which replaces itself with the node."""

    def __init__(self, bed, program, name, module, *options, through=()):
        self.bed, self.program, self.name = bed, program, name
        self.command = [*through, program, "run", module, "--data", name, "--page", "off", *options]
        self.start()

    def start(self):
        self.process = self.bed.start(self.name, *self.command)

    def ask(self, *command):
        assert self.process.poll() is None, f"{self.name} has ended"
        return self.bed.run(self.program, *command, "--data", self.name).stdout

    def sessions(self):
        """The status of each ingress and egress by its id; empty unless the node serves."""
        status = json.loads(self.ask("status", "--json") or "{}")
        workers = status.get("workers", []) if status.get("node", {}).get("serving") else []
        return {session["name"]: session for worker in workers for session in worker["sessions"]}

    def figure(self, file, name):
        """Returns a figure of the process from /proc, such as `RssAnon` in `status`, in bytes."""
        assert self.process.poll() is None, f"{self.name} has ended with {self.process.returncode}"
        text = pathlib.Path(f"/proc/{self.process.pid}/{file}").read_text()
        number, unit = re.search(rf"^{name}:\s*(\d+)( kB)?", text, re.MULTILINE).groups()
        return int(number) * (1024 if unit else 1)
