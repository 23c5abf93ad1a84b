"""Simulates several machines with a Docker engine each. Needs root, docker.io, iptables and iproute2.

    switch, 10.99.0.254 ── runs the test's clients, and a DNS server without any names
      ├── machine1, 10.99.0.1
      ├── machine2, 10.99.0.2
      └── machine3, 10.99.0.3

A machine is a process in its own namespaces, with a directory as its disk. Killing that process ends all
processes of the machine, like a power cut. All machines end with the test, however it ends.
"""

import contextlib
import functools
import os
import pathlib
import shutil
import subprocess
import sys

import processes

ENVIRONMENT = {"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin", "DOCKER_BUILDKIT": "0"}

until = functools.partial(processes.until, seconds=60, pause=0.05)


def run(*command, **options):
    """Returns the command's stdout. If it fails, the exception has its stderr."""
    options = {"env": ENVIRONMENT, "text": True, "check": True, "capture_output": True} | options
    return subprocess.run(command, **options).stdout


class Host:
    """A process in namespaces of its own."""

    def __init__(self, directory, namespaces, script):
        """The script waits for a line on its stdin before it begins."""
        command = ["setpriv", "--pdeathsig", "KILL", "unshare", *namespaces, "bash", "-euc", f"read -r _; {script}"]
        with open(directory / "log", "a", encoding="utf-8") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=ENVIRONMENT)
        own = os.readlink("/proc/self/ns/net")
        until("a network", lambda: os.readlink(f"/proc/{self.process.pid}/ns/net") != own)

    def begin(self):
        self.process.stdin.write(b"\n")
        self.process.stdin.flush()

    def inside(self, *command):
        """Wraps a command to run in the host's network."""
        return ["nsenter", f"--net=/proc/{self.process.pid}/ns/net", *command]

    def client(self, *command):
        """Wraps a command to run in the host's network and to end with the host."""
        return ["nsenter", f"--pid=/proc/{self.process.pid}/ns/pid_for_children", *self.inside(*command)]

    def kill(self):
        processes.kill(self.process)


class Engine:
    """A machine, and the disk that it keeps while its power is off."""

    def __init__(self, lan, number):
        self.lan, self.number, self.name = lan, number, f"machine{number}"
        self.address, self.port = f"10.99.0.{number}", f"port{number}"
        self.directory = lan.directory / self.name
        (self.directory / "disk").mkdir(parents=True)
        self.host = None

    def script(self):
        """What the machine runs."""
        socket, disk = self.directory / "docker.sock", self.directory / "disk"
        socket.unlink(missing_ok=True)
        # Whatever its options say, the engine writes to these directories.
        return f"""
            hostname {self.name}
            mount --bind {disk} /var/lib
            mount -t tmpfs none /run
            mount -t tmpfs none /etc/docker
            mount --bind {self.lan.directory}/resolv.conf /etc/resolv.conf
            dockerd -H unix://{socket} --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /{self.lan.group} &
            wait"""

    def start(self):
        """Power on; the engine answers some time later."""
        namespaces = ["--net", "--pid", "--fork", "--kill-child", "--mount", "--uts", "--ipc", "--mount-proc"]
        self.host = Host(self.directory, namespaces, self.script())
        link = f"ip link add {self.port} master lan up type veth peer name eth0 netns {self.host.process.pid}"
        # The port of a machine that has just died may still be there.
        until("a port of the switch", lambda: subprocess.run(self.lan.switch.inside(*link.split()), capture_output=True).returncode == 0)
        for words in ("link set lo up", f"address add {self.address}/24 dev eth0", "link set eth0 up"):
            run(*self.host.inside("ip", *words.split()))
        self.host.begin()

    def docker(self, *words, **options):
        return run("docker", "-H", f"unix://{self.directory}/docker.sock", *words, **options)

    def answers(self):
        with contextlib.suppress(subprocess.CalledProcessError):
            return self.docker("info", "--format", "{{.ServerVersion}}")

    def pull_power(self):
        """Unplugs the cable first, because the kernel would close the connections of the killed processes."""
        # A machine that is already off has no port.
        with contextlib.suppress(subprocess.CalledProcessError):
            run(*self.lan.switch.inside("ip", "link", "delete", self.port))
        self.host.kill()

    def cable(self, state):
        """`up` or `down`, at the switch: neither end sees that."""
        run(*self.lan.switch.inside("ip", "link", "set", self.port, state))


class Lan:
    """The switch and its machines, of which all are managers of one Swarm."""

    def __init__(self, directory, count):
        self.directory = pathlib.Path(directory)
        self.group = self.directory.name
        (self.directory / "resolv.conf").write_text("nameserver 10.99.0.254\n", encoding="utf-8")
        self.switch = Host(self.directory, ["--net", "--pid", "--fork", "--kill-child"], f"exec {sys.executable} {__file__}")
        # A bridge without a hardware address of its own borrows that of a port, and changes it when the port goes.
        bridge = "link add lan address 02:00:00:00:00:fe type bridge"
        for words in ("link set lo up", bridge, "address add 10.99.0.254/24 dev lan", "link set lan up"):
            run(*self.switch.inside("ip", *words.split()))
        self.switch.begin()
        self.engines = [Engine(self, number) for number in range(1, count + 1)]

    def start(self):
        for engine in self.engines:
            engine.start()
        for engine in self.engines:
            until(f"{engine.name} answers", engine.answers)
        first, *others = self.engines
        first.docker("swarm", "init", "--advertise-addr", first.address)
        token = first.docker("swarm", "join-token", "--quiet", "manager").strip()
        for engine in others:
            engine.docker("swarm", "join", "--token", token, f"{first.address}:2377")

    def cut(self, *engines):
        """Partitions these machines from each other; without arguments, ends the partition."""
        rules = ["add table bridge cut", "delete table bridge cut"]
        if engines:
            ports = "{ " + ", ".join(engine.port for engine in engines) + " }"
            chain = "add chain bridge cut cut { type filter hook forward priority 0 ; }"
            rules += ["add table bridge cut", chain, f"add rule bridge cut cut iifname {ports} oifname {ports} drop"]
        run(*self.switch.inside("nft", "-f", "-"), input="\n".join(rules) + "\n")

    def end(self):
        for engine in self.engines:
            if engine.host:
                engine.pull_power()
        self.switch.kill()
        # The control groups of killed containers remain, and are busy until their last process exits.
        for tree in pathlib.Path("/sys/fs/cgroup").glob("**/" + self.group):
            until("the containers are gone", lambda: remove_groups(tree))
        shutil.rmtree(self.directory, ignore_errors=True)


def remove_groups(tree):
    """Returns whether the tree is gone."""
    for group, *_ in os.walk(tree, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(group)
    return not tree.exists()


def answer_to_names():
    """A DNS server without names. Without it, looking up a service that has no tasks takes 5 s to fail."""
    import socket

    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("10.99.0.254", 53))
    while True:
        question, asker = server.recvfrom(512)
        server.sendto(question[:2] + b"\x81\x83" + question[4:6] + bytes(6) + question[12:], asker)


if __name__ == "__main__":
    answer_to_names()
