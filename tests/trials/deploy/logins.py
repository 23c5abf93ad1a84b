"""Machines with SSH logins on the network of engines.py, whose switch runs the user's laptops.

Each machine has a copy of a Debian root, with a user `pi` whose sudo asks for a password. A trial looks
behind the scenes as root. A machine either boots its root with systemd, or runs the root's SSH server beside
a Docker engine. The switch has a Mosquitto for the boards.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from engines import ENVIRONMENT, Engine, Lan, run, until
from terminal import Terminal

CROSS = Path(__file__).resolve().parents[3] / "cross"
NAMES = ("attic", "cellar", "kitchen")
LAPTOP = "10.99.0.254"
PASSWORD = 'pi\'s $ecret \\ "pass" *'
BOOT_SECONDS_MAX = 180


class Booted(Engine):
    def script(self) -> str:
        # Each systemd needs a control group of its own.
        return f"""
            mount -t tmpfs none /run
            for hierarchy in /sys/fs/cgroup{{,/unified,/systemd}}; do
                [ -e $hierarchy/cgroup.procs ] || continue
                mkdir -p $hierarchy/{self.lan.group}/{self.name}
                echo $$ >$hierarchy/{self.lan.group}/{self.name}/cgroup.procs
            done
            mount --bind --make-shared {self.directory}/root {self.directory}/root
            # keepalived changes the machine's own network.
            export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
            systemd-nspawn --quiet --register=no --keep-unit --resolv-conf=off --machine={self.name} \
                --capability=CAP_NET_ADMIN --directory={self.directory}/root --boot &
            wait"""


class WithDocker(Engine):
    def script(self) -> str:
        root = self.directory / "root"
        # The engine must see the directories that a login mounts into containers, and its shares.
        return f"""
            cp "$(command -v docker)" {root}/usr/bin/
            mkdir -p {root}/engine {root}/run/sshd
            ln -sf /engine/docker.sock {root}/run/
            mount --bind --make-shared {root} {root}
            mount --bind {self.directory} {root}/engine
            for name in opt mnt; do mount --bind {root}/$name /$name; done
            for name in proc dev; do mount --rbind /$name {root}/$name; done
            chroot {root} /usr/sbin/sshd
            {super().script()}"""


class Laptop:
    """Its `ssh` knows the boards' names and host keys."""

    def __init__(self, site: "Site", name: str) -> None:
        self.lan = site.lan
        self.home = self.lan.directory / name
        programs = self.home / "bin"
        programs.mkdir(parents=True)
        (programs / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {site.ssh_settings} "$@"\n')
        (programs / "ssh").chmod(0o755)
        self.variables = {"HOME": str(self.home), "TMPDIR": str(self.home), "LANG": "C.UTF-8"}
        self.variables["PATH"] = f"{programs}:{ENVIRONMENT['PATH']}"

    def activate(self, environment: Path) -> None:
        """Takes `fogfun` and `python3` from this virtual environment."""
        self.variables["PATH"] = f"{self.home}/bin:{environment}/bin:{ENVIRONMENT['PATH']}"

    def open(self, line: str) -> Terminal:
        """Starts a command line on a terminal."""
        shell = self.lan.switch.client("setsid", "--ctty", *self._shell(line))
        return Terminal(shell, self.home, self.variables, PASSWORD)

    def start(self, line: str) -> subprocess.Popen[str]:
        """Starts a command line without a terminal."""
        return subprocess.Popen(
            self.lan.switch.client(*self._shell(line)),
            cwd=self.home,
            env=self.variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def type(self, line: str, code: int = 0) -> str:
        """Returns all that a command line prints. It must end with this exit code, and ask at most once."""
        terminal = self.open(line)
        exit_code = terminal.finish()
        output = terminal.output
        if os.environ.get("FOGFUN_SHOW_LOG"):
            print(f"$ {line}\n{output}", flush=True)
        assert exit_code == code, f"`{line}` exits with {exit_code}:\n{output}"
        assert terminal.prompts <= 1, f"`{line}` asks {terminal.prompts} times:\n{output}"
        assert PASSWORD not in output, f"`{line}` shows the password:\n{output}"
        return output

    def succeeds(self, line: str) -> bool:
        return self.open(line).finish() == 0

    @staticmethod
    def _shell(line: str) -> list[str]:
        """A line runs in the application's folder once that exists."""
        return ["bash", "-ec", f"[ ! -d home ] || cd home; {line}"]


class Site:
    """The boards, and the system that a new card brings."""

    def __init__(self, lan: Lan, root: Path) -> None:
        self.lan = lan
        self.root = root
        self.ssh_settings = lan.directory / "ssh.conf"
        self._create_logins()
        self._installer = Laptop(self, "installer")

    def start_broker(self) -> None:
        (self._installer.home / "broker.conf").write_text(open_broker_settings())
        self._installer.start("mosquitto -c broker.conf")

    def insert_new_cards(self, *names: str) -> None:
        """Pulls the power of these boards, and starts them with a new system and no data."""
        boards = [board for board in self.lan.engines if board.name in names]
        for board in boards:
            if board.host:
                board.pull_power()
        for board in boards:
            self._write_card(board)
            board.start()
        for board in boards:
            self._await_start(board)
            if isinstance(board, WithDocker):
                provide_mosquitto(board)

    def power_on(self, board: Engine) -> None:
        board.start()
        self._await_start(board)

    @contextlib.contextmanager
    def sudo_without_password(self) -> Iterator[None]:
        files = [board.directory / "root/etc/sudoers.d/pi" for board in self.lan.engines]
        for file in files:
            file.write_text("pi ALL=NOPASSWD: ALL\n")
        yield
        for file in files:
            file.unlink()

    def _create_logins(self) -> None:
        key = self.lan.directory / "key"
        known = self.lan.directory / "known"
        run("ssh-keygen", "-N", "", "-t", "ed25519", "-f", key)
        known.write_text("* " + (self.root / "etc/ssh/ssh_host_ed25519_key.pub").read_text())
        hosts = "".join(f"Host {board.name}\nHostName {board.address}\n" for board in self.lan.engines)
        self.ssh_settings.write_text(
            f"IdentityFile {key}\nUserKnownHostsFile {known}\nBatchMode yes\n{hosts}"
        )
        run("chroot", self.root, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", "sudo", "pi")
        run("chroot", self.root, "chpasswd", input=f"pi:{PASSWORD}\n")
        for home in ("home/pi", "root"):
            (self.root / home / ".ssh").mkdir(exist_ok=True)
            shutil.copy(f"{key}.pub", self.root / home / ".ssh/authorized_keys")

    def _write_card(self, board: Engine) -> None:
        # The old card is only put aside, because its last processes may still write to it.
        board.directory.rename(Path(tempfile.mkdtemp(dir=self.lan.directory)) / "card")
        (board.directory / "disk").mkdir(parents=True)
        root = board.directory / "root"
        run("cp", "-a", self.root, root)
        (root / "etc/hostname").write_text(f"{board.name}\n")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {board.name}\n")

    def _await_start(self, board: Engine) -> None:
        login = f"ssh pi@{board.name} true"
        until(f"{board.name} takes logins", lambda: self._installer.succeeds(login), seconds=BOOT_SECONDS_MAX)
        if isinstance(board, WithDocker):
            until(f"the engine of {board.name} answers", board.answers, seconds=BOOT_SECONDS_MAX)


@contextlib.contextmanager
def boards(kind: type[Engine], root: Path, names: tuple[str, ...]) -> Iterator[Site]:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    lan = Lan(tempfile.mkdtemp(prefix="fogfun-boards-"), 0)
    try:
        lan.engines = [kind(lan, number) for number, _ in enumerate(names, 1)]
        for board, name in zip(lan.engines, names, strict=True):
            board.name = name
        site = Site(lan, root)
        site.start_broker()
        site.insert_new_cards(*names)
        yield site
    finally:
        lan.end()


def provide_mosquitto(engine: Engine) -> None:
    """The engines reach no registry, so this machine's Mosquitto stands in for the stack's image."""
    tree = engine.directory / "mosquitto"
    for name in ("tmp", "mosquitto/data"):
        (tree / name).mkdir(parents=True)
        os.chown(tree / name, 1883, 1883)
    copy_programs(tree, "/usr/sbin/mosquitto", "/usr/bin/mosquitto_passwd", "/bin/sh", "/bin/cat")
    run("tar", "-cf", f"{tree}.tar", "-C", tree, ".")
    image = re.findall(r"MOSQUITTO_IMAGE:-(.*)}", (CROSS / "stack.yaml").read_text())[0]
    engine.docker("import", "--change", "USER 1883", f"{tree}.tar", image)


def install_mosquitto(board: Engine) -> None:
    """Gives a board with systemd this machine's Mosquitto as a service, which is not enabled yet."""
    tree = board.directory / "root/opt/mosquitto"
    tree.mkdir()
    copy_programs(tree, "/usr/sbin/mosquitto")
    (tree / "broker.conf").write_text(f"{open_broker_settings()}user root\n")
    (board.directory / "root/etc/systemd/system/mosquitto.service").write_text(
        "[Service]\nExecStart=chroot /opt/mosquitto /usr/sbin/mosquitto -c /broker.conf\n"
        "[Install]\nWantedBy=multi-user.target\n"
    )


def open_broker_settings() -> str:
    settings = (CROSS / "mosquitto/fogfun.conf").read_text()
    return f"{settings}\nlistener 1883\nallow_anonymous true\nlog_dest none\n"


def copy_programs(tree: Path, *programs: str) -> None:
    libraries = set(re.findall(r"(/\S+) \(", run("ldd", *programs)))
    run("cp", "--parents", "--dereference", *programs, *libraries, tree)
