"""Follows cross/stack/README.md on three Docker engines: tests/trials/swarm/run guide DIST

DIST is the directory with the images of a release. The commands are read from the page, and only the boards'
names and addresses are replaced. The engines reach no registry, so local images stand in for Mosquitto's and
Python's. The boards share one home directory, and they are a Swarm before the first command runs.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from engines import ENVIRONMENT, Engine, Lan, run, until
from pages import Command, commands
from stack import ROOT, Stack, make_images, with_three_engines

PAGE = "../../cross/stack/README.md"
OWN_APPLICATION = "Deploy your own application"
PATIENCE_SECONDS = 180
PYTHON_STAND_IN = """
FROM fogfun-python:{architecture}
USER root
WORKDIR /
HEALTHCHECK NONE
COPY . /index
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/index
"""


class Reader(Stack):
    """A stack that is set up by the page's commands. `Stack` only observes and removes it."""

    def __init__(self, lan: Lan, home: Path, dist: Path) -> None:
        self.switch = lan.switch
        self.engines = lan.engines
        self.first = lan.engines[0]
        self.home = home
        self.clone = home / "clone"
        for folder in ("cross", "examples/greeter"):
            shutil.copytree(ROOT / folder, self.clone / folder)
        for archive in dist.glob("*.oci.tar"):
            (self.clone / archive.name).symlink_to(archive)

    def provide_stand_ins(self, python: str) -> None:
        """Gives each board the two images that it would pull."""
        make_images(self.first, self.home, str(next(self.clone.glob("fogfun-[0-9]*.oci.tar"))), python)
        mosquitto = re.findall(r"MOSQUITTO_IMAGE:-(.*)}", (ROOT / "cross/stack.yaml").read_text())[0]
        self.first.docker("tag", "mosquitto", mosquitto)

        base = re.findall(r"FROM (.*)", (ROOT / "cross/stack/Dockerfile").read_text())[0]
        index = self.home / "index"
        download = ["pip", "download", "--only-binary=:all:", "--python-version=3.11", "--dest", index]
        run(python, "-m", *download, "apache-flink-statefun==3.3.0", env=None)
        self.first.docker("load", "--input", next(self.clone.glob("fogfun-python-*.oci.tar")))
        architecture = self.first.docker("version", "--format", "{{.Server.Arch}}").strip()
        dockerfile = PYTHON_STAND_IN.format(architecture=architecture)
        self.first.docker("build", "--tag", base, "--file", "-", index, input=dockerfile)

        archive = self.home / "stand-ins.tar"
        self.first.docker("save", "--output", archive, mosquitto, base)
        for engine in self.engines[1:]:
            engine.docker("load", "--input", archive)

    def get_images(self) -> None:
        for engine in self.engines:
            for command in commands(PAGE, "Get the images", 1):
                self.type(engine, command.line)

    def start_example(self) -> None:
        for command in commands(PAGE, "Start the stack", 1) + commands(PAGE, "Start the stack", 2):
            self.type(self.first, command.line)
        self.await_subscription("greeter/door")

    def knock(self) -> None:
        subscribe, publish = commands(PAGE, "Start the stack", 3)
        heard = self.home / "heard"
        # The subscriber ends with the switch.
        shell = self.switch.client("bash", "-c", f"{self.adapted(subscribe.line)} wait")
        with heard.open("w") as file:
            subprocess.Popen(shell, stdout=file, stderr=subprocess.DEVNULL)
        # A reader needs a moment to type the second command.
        until(
            "the subscriber is connected",
            lambda: "u'home'" in self.type(self.first, "docker logs $(docker ps -qf name=home_mosquitto)"),
        )
        self.type(self.first, publish.line)
        until("a greeting", heard.read_text)
        assert heard.read_text().splitlines() == publish.shown, heard.read_text()

    def check_status(self) -> None:
        (status,) = commands(PAGE, "Check it", 1)
        try:
            until("`status` prints what the page shows", lambda: self.is_standby_as_shown(status))
        except TimeoutError:
            for engine in self.engines:
                print(self.type(engine, f"{status.line} || true"), file=sys.stderr)
            raise

    def is_standby_as_shown(self, status: Command) -> bool:
        active = until("a board serves", self.serving)
        standby = next(engine for engine in self.engines if engine is not active)
        shown = "\n".join(status.shown).replace("cellar", active.name)
        printed = self.type(standby, f"{status.line} || true").strip()
        # The cores and their load differ between machines.
        load = re.compile(r"\d+ cores?, \d+ % busy")
        return load.sub("", printed) == load.sub("", shown)

    def prepare_application(self) -> None:
        """Takes the page's numbered steps, for the application that `fogfun new` writes."""
        load, tag, _ = commands(PAGE, "Get the images", 1)
        for engine in self.engines:
            for command in (load, tag):
                self.type(engine, command.line.replace("fogfun", "fogfun-python"))
        self.type(self.first, "docker run --rm --user 0 --volume ~:/here fogfun-python new /here/home")

        login = "\n  user: fogfun\n  passwordFile: /run/secrets/mqtt-password"
        edit(self.home / "home/module.yaml", "  address: .*", rf"\g<0>{login}")

        access = Path(shutil.copy(self.clone / "cross/stack/access.acl", self.home / "home"))
        edit(access, r"door/\+", "home/+/temperature")
        edit(access, r"greetings/\+", "home/+/report")

        edit(self.clone / "cross/stack.yaml", r"\n  functions:\n(    .*\n)+", "")
        self.remove()

    def deploy_application(self, version: int) -> None:
        """Version 1 is the page's block. A later version has another tag, and a higher `MODULE`."""
        build, deploy = (
            command.line.replace("home:1", f"home:{version}").replace("MODULE=2", f"MODULE={version + 1}")
            for command in commands(PAGE, OWN_APPLICATION, 1)
        )
        for engine in self.engines:
            self.type(engine, build)
        self.type(self.first, deploy)

    def delete_state_of_example(self) -> None:
        self.await_subscription("home/readings")
        active = until("a board serves", self.serving)
        for command in commands(PAGE, OWN_APPLICATION, 2):
            self.type(active, command.line)

    def update_application(self) -> None:
        edit(self.home / "home/functions.py", "°C", "degrees")
        edit(self.home / "home/module.yaml", "/report\n", "/report\n  retain: true\n")
        self.deploy_application(2)
        inspect = "docker service inspect --format '{{json .UpdateStatus}}' home_fogfun"
        until(
            "the update is complete",
            lambda: '"State":"completed"' in self.type(self.first, inspect),
            seconds=PATIENCE_SECONDS,
        )

    def check_report(self, expected: str) -> None:
        """Sends a reading to the application, which must answer and have nothing to complain about."""
        self.await_subscription("home/readings")
        account = "-h 192.168.1.50 -u home -P another -q 2"
        subscribe = f"mosquitto_sub {account} -i reader -c -t home/kitchen/report"
        self.type(self.first, f"{subscribe} -E")
        self.type(self.first, f"mosquitto_pub {account} -t home/kitchen/temperature -m 21.5")
        report = self.type(self.first, f"{subscribe} -C 1 -W {PATIENCE_SECONDS}").strip()
        assert report == expected, report
        (status,) = commands(PAGE, "Check it", 1)
        active = until("a board serves", self.serving)
        until("`status` says that all is well", lambda: "All is well" in self.type(active, status.line))

    def await_subscription(self, ingress: str) -> None:
        until("a board serves", self.serving, seconds=PATIENCE_SECONDS)
        until("all boards have everything", self.is_whole, seconds=PATIENCE_SECONDS)
        until(f"{ingress} is connected", lambda: self.is_connected(ingress), seconds=PATIENCE_SECONDS)

    def type(self, engine: Engine, line: str) -> str:
        """Runs a command line in the clone on that board, and returns all that it prints."""
        variables = {"HOME": str(self.home), "DOCKER_HOST": f"unix://{engine.directory}/docker.sock"}
        shell = engine.host.inside("bash", "-eo", "pipefail", "-c", f"exec 2>&1; {self.adapted(line)}")
        try:
            return run(*shell, cwd=self.clone, env=ENVIRONMENT | variables, stdin=subprocess.DEVNULL)
        except subprocess.CalledProcessError as error:
            print(error.stdout, file=sys.stderr)
            raise

    def adapted(self, line: str) -> str:
        return line.replace("attic", self.first.name).replace("192.168.1.50", self.first.address)


def edit(path: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, path.read_text(encoding="utf-8"))
    assert count, f"{path.name} has nothing that matches {pattern}"
    path.write_text(text, encoding="utf-8")


def follow_page(lan: Lan, directory: Path, python: str, claim: Callable[[str], None], dist: str) -> None:
    reader = Reader(lan, directory, Path(dist).resolve(strict=True))
    reader.provide_stand_ins(python)
    reader.get_images()
    claim("each board has the images")
    reader.start_example()
    reader.knock()
    claim("the stack starts, and greets a guest as the page shows")
    reader.check_status()
    claim("`status` prints what the page shows")
    reader.prepare_application()
    reader.deploy_application(1)
    reader.delete_state_of_example()
    reader.check_report("reading 1: 21.5 °C")
    claim("the application of `fogfun new` takes the example's place")
    reader.update_application()
    reader.check_report("reading 2: 21.5 degrees")
    claim("it gets new code and a new module.yaml, and counts on")


if __name__ == "__main__":
    with_three_engines(follow_page, *sys.argv[1:])
