"""Checks the listener in Docker: tests/trials/swarm/run listener FOGFUN [EVENT…]

First a single container takes MQTT connections from another machine. Then three Docker engines run
cross/stack-listener.yaml, and the guests of stack.py knock while the events happen. Their clients know all
boards. In the end every visit must be counted once, and every greeting must have arrived once and in order.
By default all `EVENTS` happen. FOGFUN is a binary, or the release's image without Python.
"""

import collections
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from devices import CONNECT_SECONDS_MAX, SILENCE_SECONDS_MAX
from engines import Engine, Host, Lan, run, until
from stack import (
    CONFINED,
    GUESTS,
    KNOCKS_PER_SECOND,
    ROOT,
    STACK,
    WAIT_SECONDS_MAX,
    Events,
    Guests,
    Stack,
    with_three_engines,
)

EVENTS = ("power", "power_of_each", "cable", "cut", "switch", "drain", "renewal", "all")
PORTS = (1883, 8883)
SINGLE_MODULE = "kind: fogfun.mqtt.v1/listener\nspec: {address: 0.0.0.0, usersFile: users}\n"
# The exit code of Mosquitto's clients after a refused login, in MQTT 5.
BAD_LOGIN = (134, 135)


class ListenerStack(Stack):
    """The stack without a broker. Its users, access list and certificate are in `files`."""

    IMAGES = ("functions", "fogfun")

    def prepare(self, directory: Path) -> None:
        self.files = directory / "listener"
        self.files.mkdir()
        self.version = 0
        shutil.copy(ROOT / "cross/stack/listener.acl", self.files)
        self.add_user(self.files, "home")

    def add_user(self, folder: Path, name: str) -> None:
        options = ("--rm", "--interactive", f"--user={folder.stat().st_uid}", f"--volume={folder}:/here")
        self.first.docker(
            "run", *options, "fogfun", "passwd", "--file", "/here/users", name, input="secret\n"
        )

    def deploy(self) -> None:
        """Deploys the next version of the files, with a new certificate."""
        self.version += 1
        addresses = [engine.address for engine in self.engines]
        run(ROOT / "tests/trials/support/certify", self.files, f"version{self.version}", *addresses)
        for name, file in ("users", "users"), ("certificate", "server.pem"), ("key", "server.key"):
            self.create_secret(f"mqtt-{name}-{self.version}", (self.files / file).read_text("utf-8"))
        variables = dict.fromkeys(("USERS", "ACL", "TLS"), str(self.version))
        variables["FOGFUN_BOARDS"] = str(len(self.engines))
        variables["FOGFUN_ACL"] = str(self.files / "listener.acl")
        options = ("--resolve-image", "never", "-c", ROOT / "cross/stack-listener.yaml")
        self.first.docker("stack", "deploy", *options, STACK, env=os.environ | variables)


class Visitor:
    """Runs Mosquitto's clients and OpenSSL's on the switch, outside all machines."""

    def __init__(self, lan: Lan, authority: Path) -> None:
        self.switch = lan.switch
        self.authority = authority

    def run(
        self, program: str, engine: Engine, *words: str, port: int = 1883, user: str = "home"
    ) -> subprocess.CompletedProcess[str]:
        tls = ("--cafile", self.authority) if port == 8883 else ()
        options = ("-h", engine.address, "-p", str(port), *tls, "-V", "5", "-u", user, "-P", "secret")
        command = self.switch.client("timeout", "40", program, *options, "-q", "1", *words)
        return subprocess.run(command, text=True, capture_output=True, check=False)

    def certificate(self, engine: Engine) -> str:
        return run(*self.switch.client("openssl", "s_client", "-connect", f"{engine.address}:8883"), input="")


class RoamingGuests(Guests):
    """Guests whose clients are those of devices.py."""

    ports = PORTS
    knocks_per_second = KNOCKS_PER_SECOND

    def __init__(self, switch: Host, addresses: list[str], authority: Path, directory: Path) -> None:
        self.heard_path = directory / "heard"
        self.knocks = collections.defaultdict(list)
        self.is_away = threading.Event()
        program = (sys.executable, "-B", ROOT / "tests/trials/swarm/devices.py")
        self.command = switch.client(*program, authority, ",".join(GUESTS), *map(str, self.ports), *addresses)
        self.start_devices()

    def start_devices(self) -> None:
        with self.heard_path.open("a") as heard:
            size = heard.tell()
            self.devices = subprocess.Popen(
                self.command, stdin=subprocess.PIPE, stdout=heard, text=True, bufsize=1
            )
        until("the house has subscribed", lambda: self.heard_path.stat().st_size > size)

    def knock(self) -> None:
        while not self.is_away.is_set():
            for guest in GUESTS:
                self.knocks[guest].append(time.time())
                self.devices.stdin.write(f"{guest}\n")
                time.sleep(1 / self.knocks_per_second)


class ListenerEvents(Events):
    """No machine is special, and the guests knock through every event."""

    # A client notices that its board is silent, and may try that board once more during the election.
    wait_seconds_max = WAIT_SECONDS_MAX + SILENCE_SECONDS_MAX + CONNECT_SECONDS_MAX

    def victim(self) -> Engine:
        return until("a board serves", self.stack.serving)

    def power(self) -> str:
        self.lose_power(self.victim())
        return "the board that served lost its power"

    def power_of_each(self) -> str:
        for engine in self.stack.engines:
            until("all boards have everything", self.stack.is_whole, seconds=120)
            until("the Swarm has a leader", self.is_managed, seconds=120)
            self.lose_power(engine)
        return "each board in turn lost its power"

    def renewal(self) -> str:
        files = self.stack.files
        self.stack.add_user(files, "lamp")
        with (files / "listener.acl").open("a") as access_list:
            access_list.write("\nuser lamp\ntopic write lamp\n")
        self.stack.deploy()
        until("the Swarm has updated all boards", self.stack.is_updated, seconds=300)
        visitor = Visitor(self.lan, files / "ca.pem")
        for engine in self.stack.engines:
            assert f"version{self.stack.version}" in visitor.certificate(engine), "the certificate is old"
            sent = visitor.run("mosquitto_pub", engine, "-t", "lamp", "-n", port=8883, user="lamp")
            assert sent.returncode == 0 and not sent.stderr, f"the new user is refused: {sent}"
        return "a deployment changed users, access list and certificate"

    def all(self) -> str:
        for engine in self.stack.engines:
            engine.pull_power()
        for engine in self.stack.engines:
            engine.start()
        # The engines start, elect their manager, and wait until the new containers are healthy.
        self.outage = 90
        return "all boards lost their power"

    def lose_power(self, engine: Engine) -> None:
        """The power returns only when the other boards have answered knocks that came after the cut."""
        engine.pull_power()
        time.sleep(SILENCE_SECONDS_MAX)
        self.guests.wait_for_all()
        engine.start()


def check_single_container(stack: ListenerStack, visitor: Visitor, folder: Path) -> None:
    engine = stack.first
    folder.mkdir()
    (folder / "module.yaml").write_text(SINGLE_MODULE, "utf-8")
    os.chown(folder, 10001, 10001)
    stack.add_user(folder, "home")
    options = ("--detach", "--name=single", "--read-only", "--cap-drop=ALL", "--publish=1883:1883")
    engine.docker("run", *options, f"--volume={folder}:/etc/fogfun:ro", "fogfun")

    def publish(user: str) -> int:
        time.sleep(1)
        return visitor.run("mosquitto_pub", engine, "-r", "-t", "lamp", "-m", user, user=user).returncode

    def is_retained() -> bool:
        time.sleep(1)
        return visitor.run("mosquitto_sub", engine, "-t", "lamp", "-C", "1", "-W", "5").stdout == "ada\n"

    until("the container takes a record", lambda: publish("home") == 0)
    assert publish("ada") in BAD_LOGIN, "an unknown user is not refused"
    stack.add_user(folder, "ada")
    until("the running container admits a new user", lambda: publish("ada") == 0)
    engine.docker("restart", "single")
    until("the retained value is there after a restart", is_retained)
    engine.docker("rm", "--force", "--volumes", "single")


def check_board(stack: ListenerStack, visitor: Visitor, engine: Engine) -> None:
    confined = engine.docker("inspect", "--format", CONFINED[0], stack.container(engine)).strip()
    assert confined == CONFINED[1], f"a container is not as the stack says: {confined}"
    for port in PORTS:
        status = ("-t", f"$fogfun/{STACK}/status", "-C", "1", "-W", "30")
        heard = visitor.run("mosquitto_sub", engine, *status, port=port)
        assert heard.stdout == "online\n", f"the metrics do not arrive: {heard}"
        forbidden = visitor.run("mosquitto_pub", engine, "-t", "greetings/Ada", "-n", port=port)
        assert "Not authorized" in forbidden.stderr, f"the access list does not apply: {forbidden}"
    unknown = visitor.run("mosquitto_pub", engine, "-t", "door/Eve", "-n", user="eve")
    assert unknown.returncode in BAD_LOGIN, f"an unknown user is not refused: {unknown}"


def count_through_events(
    lan: Lan, directory: Path, python: str, claim: Callable[[str], None], fogfun: str, *names: str
) -> None:
    stack = ListenerStack(lan, directory, fogfun, python)
    visitor = Visitor(lan, stack.files / "ca.pem")
    check_single_container(stack, visitor, directory / "single")
    claim("a single container takes logins, a new user while it runs, and keeps a retained value")

    stack.deploy()
    until("a board serves", stack.serving, seconds=180)
    until("all boards have everything", stack.is_whole, seconds=120)
    addresses = [engine.address for engine in lan.engines]
    guests = RoamingGuests(lan.switch, addresses, visitor.authority, directory)
    for engine in lan.engines:
        check_board(stack, visitor, engine)
    claim("each board takes clients with and without TLS, and applies users and access list")

    guests.come()
    events = ListenerEvents(lan, stack, guests)
    for name in names or EVENTS:
        events.happen(name)
    guests.go()
    claim(f"{guests.check()} visits: each was counted once, each greeting came once and in order")
    claim(f"the stack is removed in {stack.remove():.0f} s")


if __name__ == "__main__":
    with_three_engines(count_through_events, *sys.argv[1:])
