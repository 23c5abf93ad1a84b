"""The user of the trials in trials.py, who keeps books.

A device sends numbered readings while the user works. The books balance if the report of each reading counts
exactly that many.
"""

import contextlib
import os
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

from engines import until
from logins import LAPTOP, NAMES, Laptop, Site
from pages import commands

CLONE = Path(__file__).resolve().parents[3]
BOARDS = " ".join(f"pi@{name}" for name in NAMES)
OF_STACK = '-h 10.99.0.1 -u devices -P "$(cat devices-password)"'
PATIENCE_SECONDS = 180
BEGIN = time.monotonic()


class User:
    def __init__(self, site: Site, name: str, environment: Path) -> None:
        self.site = site
        self.laptop = Laptop(site, name)
        self.laptop.activate(environment)
        self.type = self.laptop.type
        self.folder = self.laptop.home / "home"
        self.broker = f"-h {LAPTOP}"
        self.broker_may_restart = False
        self.code = "functions.py"
        self.sent = self.laptop.home / "sent"
        self.sent.write_text("0")
        self.reports = ""

    def create(self, release: Path) -> None:
        """Creates an application for StateFun's SDK, with a module.yaml."""
        self.type(f"fogfun new home; echo release={release} >home/deploy.conf")

    def create_with_classes(self, release: Path) -> None:
        self.type(f"fogfun new --app home; echo release={release} >home/deploy.conf")
        self.code = "app.py"

    def create_in_rust(self) -> None:
        self.provide_rust()
        self.type("fogfun new --rust --app home")
        self.use_this_clone()
        self.code = "src/main.rs"
        self.edit("{celsius} ", "{celsius:.1} ")

    def provide_rust(self) -> None:
        """Gives the laptop a compiler, which does not optimise, to save time."""
        target = CLONE / os.environ.get("CARGO_TARGET_DIR", "target")
        self.laptop.variables |= {
            "CARGO_TARGET_DIR": str(target / "laptop"),
            "CARGO_HOME": os.environ.get("CARGO_HOME", str(Path.home() / ".cargo")),
            "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(Path.home() / ".rustup")),
            "CARGO_NET_OFFLINE": "true",
            "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
            "CARGO_PROFILE_RELEASE_LTO": "off",
        }

    def provide_cross(self) -> None:
        """Lets the laptop use the engine and the toolchain that `run` has prepared."""
        self.laptop.variables |= {name: os.environ[name] for name in ("DOCKER_HOST", "RUSTUP_TOOLCHAIN")}
        # With a current rustup, `cross` installs its toolchain again for each build, which needs a network.
        rustup = self.laptop.home / "bin/rustup"
        rustup.write_text(f'#!/bin/sh\n[ "$1 $2" = "toolchain add" ] || exec {shutil.which("rustup")} "$@"\n')
        rustup.chmod(0o755)

    def use_this_clone(self) -> None:
        """With the same path and versions, each trial reuses the builds of the earlier ones."""
        self.edit('"../fogfun"', f'"{CLONE}"', "Cargo.toml")
        shutil.copy(CLONE / "Cargo.lock", self.folder)

    def follow(self, page: str, heading: str, number: int = 1) -> str:
        """Types a block of a section."""
        lines = [command.line for command in commands(page, heading, number)]
        return "".join(self.type(line.replace("192.168.1.50", LAPTOP)) for line in lines)

    def edit(self, old: str, new: str, file: str | None = None) -> None:
        path = self.folder / (file or self.code)
        text = path.read_text()
        assert old in text, text
        path.write_text(text.replace(old, new))

    def expect(self, line: str, *parts: str, code: int = 0) -> str:
        output = self.type(line, code)
        assert all(part in output for part in parts), f"`{line}` lacks one of {parts}:\n{output}"
        return output

    @contextlib.contextmanager
    def books(self, unit: str, text: str, *, may_reorder: bool = False) -> Iterator[None]:
        """Sends readings while the block runs, and one after it, whose report must have this unit.

        `may_reorder` is for a block that sends dead letters again, which count behind later readings.
        """
        first = int(self.sent.read_text()) + 1
        subscribe = f"mosquitto_sub {self.broker} -i books -c -q 2 -t home/kitchen/report"
        publish = f"mosquitto_pub {self.broker} -q 2 -t home/kitchen/temperature"
        send = f"n=$(($(<~/sent) + 1)); {self._insisting(f'{publish} -m $n')}; echo $n >~/sent"
        self.type(f"{subscribe} -E")
        device = self.laptop.start(f"until read -t 0.5; do {send}; done; {send}")
        yield
        complaints = device.communicate("stop\n")[0]
        assert not complaints, complaints

        numbers = list(range(first, int(self.sent.read_text()) + 1))
        reports = self.type(f"{subscribe} -C {len(numbers)} -W {PATIENCE_SECONDS}")
        pairs = re.findall(r"^reading (\d+): (\d+)\.0 ", reports, re.MULTILINE)
        counts = [int(count) for count, _ in pairs]
        readings = [int(reading) for _, reading in pairs]
        assert counts == numbers, reports
        assert (sorted(readings) if may_reorder else readings) == numbers, reports
        assert reports.endswith(f"{unit}\n"), reports
        self.reports = reports
        claim(f"{text}; {numbers[-1]} readings count once")

    def _insisting(self, publish: str) -> str:
        """A Mosquitto that stops in order has confirmed all that it passes on, so a repeat counts once."""
        if not self.broker_may_restart:
            return publish
        attempts = f"until {publish} 2>/dev/null; do [ $SECONDS -lt $end ]; sleep 0.5; done"
        return f"end=$((SECONDS + {PATIENCE_SECONDS})); {attempts}"

    def active(self) -> str:
        def serves(name: str) -> bool:
            return self.laptop.succeeds(f"fogfun status --serves --on root@{name}")

        names = [board.name for board in self.site.lan.engines]
        return until("a board is active", lambda: next(filter(serves, names), None))

    def interrupt(self) -> None:
        """Presses Ctrl-C while the second board gets the new version."""
        deploy = self.laptop.open("fogfun deploy")
        deploy.await_text("start the new version", times=2)
        time.sleep(2)
        deploy.press_ctrl_c()
        deploy.finish()
        until("no temporary folder is left", lambda: not any(self.laptop.home.glob("fogfun-*")))


def claim(text: str) -> None:
    print(f"  holds: {text} ({time.monotonic() - BEGIN:.0f} s)", flush=True)
