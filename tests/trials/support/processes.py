"""Real processes on loopback, FogFun nodes among them, in a temporary directory."""

import asyncio
import contextlib
import json
import os
import pathlib
import random
import re
import signal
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


def use_this_python() -> None:
    """Makes the nodes that start from now on run this interpreter. Its `fogfun` is that of these sources,
    unless PYTHONPATH names another."""
    os.environ["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"], "/usr/sbin"])
    os.environ.setdefault("PYTHONPATH", str(pathlib.Path(__file__).resolve().parents[3] / "src/python"))


def until(what, condition, *, seconds=PATIENCE_SECONDS, pause=0.1, transient=()):
    """Returns the first true result of `condition`. An exception in `transient` counts as false."""
    for _ in attempts(what, seconds):
        with contextlib.suppress(*transient):
            if result := condition():
                return result
        time.sleep(pause)


async def until_async(what, condition, *, seconds=PATIENCE_SECONDS):
    """Waits as `until` does, and lets the other tasks of the event loop run meanwhile."""
    for _ in attempts(what, seconds):
        if result := condition():
            return result
        await asyncio.sleep(0.01)


def attempts(what, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield
    raise TimeoutError(f"waited {seconds} s in vain until {what}")


class Bed:
    """Owns the directory and the processes. After a failure it prints the end of each log."""

    def __enter__(self):
        self.temporary = tempfile.TemporaryDirectory()
        self.directory = pathlib.Path(self.temporary.name)
        self.processes = []
        # Its callbacks run when the processes have ended.
        self.cleanup = contextlib.ExitStack()
        # These are below the ports that the kernel hands out, so each stays free during a restart.
        self.ports = random.sample(range(20_000, 30_000), 1_000)
        return self

    def __exit__(self, failure, *_):
        for process in self.processes:
            kill(process)
        self.cleanup.close()
        if failure:
            self.print_logs()
        self.temporary.cleanup()

    def print_logs(self):
        for log in sorted(self.directory.glob("*.log")):
            print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n", file=sys.stderr)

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

    def run(self, *command, seconds=PATIENCE_SECONDS, input=None):
        options = {"capture_output": True, "text": True, "timeout": seconds, "input": input}
        return subprocess.run(list(map(str, command)), cwd=self.directory, check=False, **options)


def kill(process):
    process.kill()
    process.wait()


def descendants(pid: int) -> list[int]:
    """Returns the ids of all processes below this one, each parent before its children."""
    files = pathlib.Path(f"/proc/{pid}/task").glob("*/children")
    children = [int(child) for file in files for child in file.read_text().split()]
    return children + [it for child in children for it in descendants(child)]


def is_running(pid: int) -> bool:
    """A zombie has ended, unless it is the main thread of others that still hold the process's files."""
    try:
        state = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        return state != "Z" or len(os.listdir(f"/proc/{pid}/task")) > 1
    except (FileNotFoundError, ProcessLookupError):
        return False


def cpu_seconds_of(pid: int) -> float:
    """Returns the CPU time of all threads of a process."""
    user, system = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def figure_of(pid: int, file: str, name: str) -> int:
    """Returns a figure of a process from /proc, such as `RssAnon` in `status`, in bytes."""
    text = pathlib.Path(f"/proc/{pid}/{file}").read_text()
    number, unit = re.search(rf"^{name}:\s*(\d+)( kB)?", text, re.MULTILINE).groups()
    return int(number) * (1024 if unit else 1)


class Node:
    """A board. `through` is a command such as `env`, which replaces itself with the node.

    `ports` names variables of the module. Each gets a free port, which `self.ports` has under that name.
    """

    def __init__(self, bed, program, name, module, *options, through=(), ports=()):
        self.bed, self.program, self.name = bed, program, name
        self.ports = {variable: bed.port() for variable in ports}
        self.command = [*through, "env", *(f"{variable}={port}" for variable, port in self.ports.items())]
        self.command += [program, "run", module, "--data", name, "--page", "off", *options]
        self.start()

    def start(self):
        self.process = self.bed.start(self.name, *self.command)

    def kill(self):
        kill(self.process)
        assert self.process.returncode == -signal.SIGKILL, f"{self.name} had ended by itself"

    def cut_power(self):
        """Kills the node and its programs. After `kill`, the programs would still stop cleanly."""
        # A node that runs would restart the programs.
        self.freeze()
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

        programs = descendants(self.process.pid)
        for pid in programs:
            # The kernel kills a program together with its parent, so the program may be gone already.
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.kill()
        until(f"the programs of {self.name} have ended", lambda: not any(map(is_running, programs)))

    def crash(self):
        self.kill()
        self.start()

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def log(self):
        return (self.bed.directory / f"{self.name}.log").read_text()

    def ask(self, *command):
        assert self.process.poll() is None, f"{self.name} has ended"
        return self.bed.run(self.program, *command, "--data", self.name).stdout

    def status(self):
        return json.loads(self.ask("status", "--json") or "{}")

    def is_serving(self):
        status = self.status()
        return bool(status.get("node", {}).get("serving") and status.get("workers"))

    def sessions(self):
        """The status of each ingress and egress by its id; empty unless the node serves."""
        status = self.status()
        workers = status.get("workers", []) if status.get("node", {}).get("serving") else []
        return {session["name"]: session for worker in workers for session in worker["sessions"]}

    def is_subscribed(self):
        sessions = self.sessions().values()
        return bool(sessions) and all(
            it["connection"] == "connected" and not it.get("subscribing") for it in sessions
        )

    def figure(self, file, name):
        assert self.process.poll() is None, f"{self.name} has ended with {self.process.returncode}"
        return figure_of(self.process.pid, file, name)


def cluster_options(bed, program, boards):
    """Returns the options of each board of a cluster on loopback. The last one is the board's port."""
    if boards == 1:
        return [[]]
    bed.run(program, "cluster", "key", "key").check_returncode()
    ports = [bed.port() for _ in range(boards)]
    peers = ["--peers", ",".join(f"127.0.0.1:{port}" for port in ports), "--boards", boards]
    return [[*peers, "--cluster-key", "key", "--cluster-port", port] for port in ports]


def serving(nodes, *, other_than=None, pause=0.1):
    """Waits until one of the nodes serves, and returns it. It asks no node that the trial has killed."""
    running = [node for node in nodes if node is not other_than and node.process.returncode is None]
    return until("a node serves", lambda: next(filter(Node.is_serving, running), None), pause=pause)


def crash_leader(nodes: list[Node]) -> None:
    leader = serving(nodes)
    leader.kill()
    serving(nodes, other_than=leader)
    leader.start()


def freeze_leader(nodes: list[Node]) -> None:
    """The leader wakes when another board has taken over, and still has its work under way."""
    leader = serving(nodes)
    leader.freeze()
    serving(nodes, other_than=leader)
    leader.thaw()
    until("the former leader follows", lambda: not leader.sessions())
