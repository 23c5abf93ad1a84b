"""Checks that the Swarm stack counts each record once under failures: tests/trials/swarm/run stack FOGFUN [EVENT…]

Three Docker engines run the shipped stack. Guests knock at a door while the events happen. In the end every
visit must be counted once, and every greeting must have arrived once and in order. Events are the methods of
`Events`; by default all happen, in that order. The broker runs on machine1. FOGFUN is a binary, or a release's
image (`*.oci.tar`). With the image that has Python, the functions are a program in the node's own container,
built with the Dockerfile of `fogfun new`.
"""

import collections
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

from engines import ENVIRONMENT, Engine, Lan, run, until

ROOT = pathlib.Path(__file__).resolve().parents[3]
GUESTS = ("Ada", "Barbara", "Edsger", "Grace", "Hedy", "Konrad", "Leslie", "Radia")
KNOCKS_PER_SECOND = 40
STACK = "home"
# A read-only root, an unprivileged user, 256 MB, a bounded log.
CONFINED = ("{{.HostConfig.ReadonlyRootfs}} {{.Config.User}} {{.HostConfig.Memory}} {{.HostConfig.LogConfig.Type}}", "true 10001:10001 268435456 json-file")
# Measured: 1 to 2 s on a busy machine. A call to functions on a board without power would take 10 s.
WAIT_SECONDS_MAX = 8


def make_images(engine, directory, fogfun, python):
    """Builds the images from this machine's programs, so that the test pulls none."""
    parts = directory / "parts"

    def add(path, place=None):
        place = parts / (place or path).lstrip("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, place)

    script = "import sys, sysconfig as s; p = s.get_paths(); print(sys._base_executable, p['stdlib'], p['purelib'], sep='\\n')"
    interpreter, library, packages = run(python, "-c", script).split()
    mosquitto = shutil.which("mosquitto", path=os.environ["PATH"] + ":/usr/sbin")
    add(mosquitto, "/usr/bin/mosquitto")
    add(os.path.realpath(interpreter), "/usr/bin/python3")
    unused = shutil.ignore_patterns("test", "tests", "idlelib", "ensurepip", "lib2to3", "tkinter", "config-*", "site-packages", "dist-packages", "pip*", "setuptools*", "__pycache__")
    shutil.copytree(library, parts / "usr/lib" / os.path.basename(library), ignore=unused)
    shutil.copytree(packages, parts / "packages", ignore=unused)
    modules = [str(path) for path in parts.rglob("*.so")]
    needed = subprocess.run(["ldd", fogfun, mosquitto, interpreter, *modules], text=True, capture_output=True, check=False).stdout
    for path in set(re.findall(r"(?:=>|^)\s+(/\S+)", needed, re.MULTILINE)):
        # The image has no ld.so.conf, so the loader finds only what is in the standard folders.
        add(path, path if path.startswith(("/lib", "/usr/lib/")) else f"/usr/lib/{os.path.basename(path)}")
    # Stripping saves time: every byte is written nine times.
    run("strip", *parts.rglob("*.so*"), parts / "usr/bin/python3")
    (parts / "tmp").mkdir()

    def build(tag, context, dockerfile):
        engine.docker("build", "--quiet", "--tag", tag, "--file", "-", context, input=dockerfile)

    environment = "PATH=/usr/bin PYTHONHOME=/usr PYTHONPATH=/packages PYTHONDONTWRITEBYTECODE=1"
    build("parts", parts, f"FROM scratch\nCOPY . /\nENV {environment}\n")
    user = "10002:10002"
    (directory / "broker/data").mkdir(parents=True)
    build("mosquitto", directory / "broker", f"FROM parts\nCOPY --chown={user} data /mosquitto/data\nUSER {user}\nVOLUME /mosquitto/data\n")
    # The other images use the shipped Dockerfiles, with another base.
    shipped = re.compile("^(FROM .*|RUN .*)$", re.MULTILINE)
    of_parts = lambda path: "FROM parts\n" + shipped.sub("", (ROOT / path).read_text(encoding="utf-8"))
    build("functions", ROOT / "examples/greeter", of_parts("cross/stack/Dockerfile"))
    if fogfun.endswith(".oci.tar"):
        engine.docker("load", "--input", fogfun)
        name = os.path.basename(fogfun).rpartition("-")[0]
        architecture = engine.docker("version", "--format", "{{.Server.Arch}}").strip()
        engine.docker("tag", f"{name}:{architecture}", name)
        if name == "fogfun-python":
            make_application(engine, directory)
        return
    (directory / "fogfun/empty").mkdir(parents=True)
    run("strip", "-o", directory / "fogfun/binary", fogfun)
    build("fogfun", directory / "fogfun", of_parts("cross/Dockerfile"))


def make_application(engine, directory):
    """Builds the greeter as an application of `fogfun new`, into the image `fogfun`."""
    engine.docker("run", "--rm", "--user=0", f"--volume={directory}:/here", "fogfun-python", "new", "/here/application")
    folder = directory / "application"
    functions = (ROOT / "examples/greeter/functions.py").read_text(encoding="utf-8").partition("handler = ")[0]
    (folder / "functions.py").write_text(functions + "import fogfun\nfogfun.serve(functions)\n", encoding="utf-8")
    module = (ROOT / "cross/stack/module.yaml").read_text(encoding="utf-8")
    (folder / "module.yaml").write_text(re.sub("urlPathTemplate: .*", "program: python3 functions.py", module), encoding="utf-8")
    engine.docker("build", "--quiet", "--network=none", "--tag", "fogfun", folder)


class Stack:
    """The shipped stack, on every engine."""

    IMAGES = ("mosquitto", "functions", "fogfun")

    def __init__(self, lan, directory, fogfun, python):
        self.engines, self.first = lan.engines, lan.engines[0]
        make_images(self.first, directory, fogfun, python)
        self.module = next(directory.glob("application/module.yaml"), "stack/module.yaml")
        archive = directory / "images.tar"
        self.first.docker("save", "--output", archive, *self.IMAGES)
        with concurrent.futures.ThreadPoolExecutor() as threads:
            list(threads.map(lambda engine: engine.docker("load", "--input", archive), self.engines[1:]))
        archive.unlink()
        self.create_secret("cluster-key", self.first.docker("run", "--rm", "fogfun", "cluster", "key"))
        self.prepare(directory)

    def create_secret(self, name, secret):
        self.first.docker("secret", "create", name, "-", input=secret)

    def prepare(self, directory):
        """Creates the MQTT users, and chooses the broker's machine."""
        passwords = directory / "passwords"
        passwords.touch(mode=0o600)
        for name in ("fogfun", "home"):
            run("mosquitto_passwd", "-b", passwords, name, "secret")
        self.create_secret("mqtt-password", "secret")
        self.create_secret("mosquitto-passwords", passwords.read_text(encoding="utf-8"))
        self.first.docker("node", "update", "--label-add", "broker=true", self.first.name)

    def deploy(self):
        names = {"FOGFUN_IMAGE": "fogfun", "FUNCTIONS_IMAGE": "functions", "MOSQUITTO_IMAGE": "mosquitto", "FOGFUN_BOARDS": str(len(self.engines)), "BROKER": self.first.address, "FOGFUN_MODULE": str(self.module)}
        self.first.docker("stack", "deploy", "--resolve-image", "never", "-c", ROOT / "cross/stack.yaml", STACK, env=os.environ | names)

    def remove(self):
        """Removes the stack and returns the seconds that took. No node should wait for its peers."""
        begin = time.monotonic()
        self.first.docker("stack", "rm", STACK)
        until("the containers are gone", lambda: not any(engine.docker("ps", "-q") for engine in self.engines))
        return time.monotonic() - begin

    def container(self, engine, service="fogfun"):
        return engine.docker("ps", "-q", "--filter", f"label=com.docker.swarm.service.name={STACK}_{service}").split()[0]

    def status(self, engine, part="node"):
        """That part of the status of the node on that engine; `None` if it does not run."""
        try:
            return json.loads(engine.docker("exec", self.container(engine), "/fogfun", "status", "--json", "--data", "/var/lib/fogfun")).get(part)
        except subprocess.CalledProcessError as error:
            # With exit code 4 the node runs, and says that it needs an operator.
            return json.loads(error.stdout).get(part) if error.returncode == 4 else None
        except IndexError:
            return None

    def serving(self):
        """The engine of the active board, if there is one."""
        return next((engine for engine in self.engines if (self.status(engine) or {}).get("serving")), None)

    def is_connected(self, ingress="greeter/door"):
        """Whether the ingress has reached the broker, which drops the knocks that come before."""
        workers = [worker for engine in self.engines for worker in self.status(engine, "workers") or []]
        return any((session["name"], session["connection"]) == (ingress, "connected") for worker in workers for session in worker["sessions"])

    def is_updated(self) -> bool:
        time.sleep(1)
        service = json.loads(self.first.docker("service", "inspect", f"{STACK}_fogfun"))[0]
        return service.get("UpdateStatus", {}).get("State") == "completed"

    def is_whole(self):
        """Whether every board is present and up to date, apart from frames in flight."""
        all = [self.status(engine) for engine in self.engines]
        clusters = [status["cluster"] for status in all if status]
        synced = [board["synced"] or 0 for cluster in clusters for board in cluster.get("boards") or [] if board["away_ms"] is None]
        return len(synced) == len(all) ** 2 and max(synced) - min(synced) < 200


class Guests:
    """Clients that knock repeatedly. Each greeting has the guest's count and the total count."""

    def __init__(self, lan, broker, directory):
        self.account = ["-h", broker, "-V", "311", "-u", "home", "-P", "secret", "-q", "2"]
        self.client, self.heard_path = lan.switch.client, directory / "heard"
        # The times of each guest's knocks.
        self.knocks = collections.defaultdict(list)
        self.is_away, self.thread = threading.Event(), None
        until("the listener's session", lambda: self.listen("-E").wait() == 0)
        self.listener = self.listen("-F", "%U %t %p")

    def listen(self, *words):
        command = self.client("mosquitto_sub", *self.account, "-i", "home", "-c", "-t", "greetings/+", *words)
        with open(self.heard_path, "a", encoding="utf-8") as heard:
            return subprocess.Popen(command, stdout=heard, stderr=subprocess.DEVNULL)

    def listen_again(self) -> None:
        """Reconnects after the broker's power cut. An idle client would notice it only at its next ping, after 60 s."""
        self.listener.terminate()
        self.listener.wait()
        self.listener = self.listen("-F", "%U %t %p")

    def hears_that_a_board_serves(self):
        command = self.client("mosquitto_sub", *self.account, "-t", f"$fogfun/{STACK}/status", "-C", "1", "-W", "30")
        return run(*command).strip() == "online"

    def reach_the_broker(self):
        command = self.client("mosquitto_pub", *self.account, "-t", "refused/to/all", "-n")
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def come(self):
        self.is_away.clear()
        self.thread = threading.Thread(target=self.knock, daemon=True)
        self.thread.start()

    def knock(self):
        publish = lambda guest: self.client("mosquitto_pub", *self.account, "-t", f"door/{guest}", "-l")
        publishers = {guest: subprocess.Popen(publish(guest), stdin=subprocess.PIPE, text=True, bufsize=1) for guest in GUESTS}
        while not self.is_away.is_set():
            for guest, publisher in publishers.items():
                self.knocks[guest].append(time.time())
                publisher.stdin.write("knock\n")
                time.sleep(1 / KNOCKS_PER_SECOND)
        for publisher in publishers.values():
            publisher.stdin.close()
            publisher.wait()

    def go(self):
        """The broker has all their knocks when this returns."""
        self.is_away.set()
        self.thread.join()

    def greetings(self):
        """For each greeting: the time, the guest, the number of that guest's visits, and of all visits."""
        pattern = re.compile(r"([\d.]+) greetings/(\w+) Hello \w+! Visit (\d+) of yours, (\d+) of all.\n")
        return [(float(at), guest, int(visit), int(of_all)) for at, guest, visit, of_all in pattern.findall(self.heard_path.read_text(encoding="utf-8"))]

    def wait_for_all(self):
        """Waits until every knock so far is answered."""
        count = sum(map(len, self.knocks.values()))
        return until(f"{count} greetings", lambda: count <= len(greetings := self.greetings()) and greetings, seconds=120)

    def longest_wait(self, since):
        """The longest that a guest waited for a greeting since then."""
        return max(at - max(since, self.knocks[guest][visit - 1]) for at, guest, visit, _ in self.wait_for_all())

    def check(self):
        """Every visit was counted once, and every greeting came once and in order."""
        self.wait_for_all()
        # A duplicate would arrive late.
        time.sleep(2)
        greetings = self.greetings()
        assert [of_all for *_, of_all in greetings] == list(range(1, len(greetings) + 1)), "the greetings of the house are not 1, 2, 3 …"
        for guest, knocks in self.knocks.items():
            visits = [visit for _, greeted, visit, _ in greetings if greeted == guest]
            assert visits == list(range(1, len(knocks) + 1)), f"{guest} knocked {len(knocks)} times and heard of {len(visits)}, or not in order"
        return len(greetings)


class Trial:
    """Runs an event and checks the recovery."""

    wait_seconds_max = WAIT_SECONDS_MAX

    def __init__(self, lan, stack, guests):
        self.lan, self.stack, self.guests = lan, stack, guests
        # Seconds during which the event itself makes greetings impossible.
        self.outage = 0

    def happen(self, name):
        until("all boards have everything", self.stack.is_whole, seconds=120)
        until("the Swarm has a leader", self.is_managed, seconds=120)
        self.outage, begin = 0, time.time()
        told = getattr(self, name)()
        waited = self.guests.longest_wait(begin)
        until("all boards have everything again", self.stack.is_whole, seconds=120)
        print(f"  {told}: a guest waited for {waited:.1f} s, and all was as before after {time.time() - begin:.0f} s", flush=True)
        assert waited < self.wait_seconds_max + self.outage, "a guest waited for too long"

    def is_managed(self):
        """Docker's own managers may take longer than the boards."""
        try:
            return self.stack.first.docker("node", "ls")
        except subprocess.CalledProcessError:
            return None

    def victim(self):
        """The engine of the active board, after moving that role away from the broker's machine."""
        while (engine := until("a board serves", self.stack.serving)) is self.stack.first:
            engine.docker("kill", "--signal", "TERM", self.stack.container(engine))
            until("another board serves", lambda: self.stack.serving() not in (None, engine))
            until("all boards have everything", self.stack.is_whole)
        return engine

    def dark(self, engines):
        """Makes the broker save its state, then cuts and restores the power of these machines."""
        self.guests.go()
        self.guests.wait_for_all()
        first = self.stack.first
        first.docker("kill", "--signal", "USR1", self.stack.container(first, "mosquitto"))
        time.sleep(1)
        for engine in engines:
            engine.pull_power()
        for engine in engines:
            engine.start()
        begin = time.time()
        until("the broker answers", self.guests.reach_the_broker)
        broker = time.time() - begin
        self.guests.listen_again()
        self.guests.come()
        time.sleep(1)
        self.guests.wait_for_all()
        # Covers a node's longest reconnect backoff, and the time until new containers are healthy.
        self.outage = 30
        return f", which was back for {broker:.0f} s when the broker answered, and for {time.time() - begin:.0f} s when guests were greeted"


class Events(Trial):
    """The failures. Each method undoes its failure and returns a description."""

    def power(self):
        engine = self.victim()
        engine.pull_power()
        until("another board serves", self.stack.serving)
        engine.start()
        return "the board that served lost its power"

    def power_of_another(self):
        engine = next(engine for engine in self.stack.engines[1:] if engine is not self.stack.serving())
        engine.pull_power()
        time.sleep(15)
        engine.start()
        return "another board lost its power for 15 s"

    def cable(self, seconds=4):
        engine = self.victim()
        engine.cable("down")
        time.sleep(seconds)
        engine.cable("up")
        return f"the cable of the board that served was out for {seconds} s"

    def cable_for_long(self):
        return self.cable(25)

    def cut(self):
        self.lan.cut(*self.stack.engines[1:])
        time.sleep(20)
        self.lan.cut()
        return "two boards did not hear each other for 20 s"

    def switch(self):
        for engine in self.stack.engines:
            engine.cable("down")
        time.sleep(20)
        for engine in self.stack.engines:
            engine.cable("up")
        self.outage = 20
        return "the switch was off for 20 s"

    def drain(self):
        engine = self.victim()
        self.stack.first.docker("node", "update", "--availability", "drain", engine.name)
        until("another board serves", lambda: self.stack.serving() not in (None, engine))
        self.stack.first.docker("node", "update", "--availability", "active", engine.name)
        return "the board that served was drained"

    def update(self):
        before = set(map(self.stack.container, self.stack.engines))
        # Without `--detach`, Docker's command may return during the pause between two boards.
        self.stack.first.docker("service", "update", "--detach", "--force", f"{STACK}_fogfun")
        until("the Swarm has updated all boards", self.stack.is_updated, seconds=300)
        assert before.isdisjoint(map(self.stack.container, self.stack.engines)), "the update left out a board"
        return "the service was updated, board by board"

    def broken_update(self) -> str:
        docker, service = self.stack.first.docker, f"{STACK}_fogfun"
        before = set(map(self.stack.container, self.stack.engines))
        module = (ROOT / "cross" / self.stack.module).read_text(encoding="utf-8")
        module += "---\nkind: io.statefun.endpoints.v2/http\nspec: {functions: new/*, program: python3 -m forgotten}\n"
        docker("config", "create", "broken", "-", input=module)
        change = ("--config-rm=module-1", "--config-add=source=broken,target=/etc/fogfun/module.yaml")
        docker("service", "update", "--detach", "--no-resolve-image", *change, service)

        def is_rolled_back() -> bool:
            time.sleep(2)
            return "rollback_completed" in docker("service", "inspect", service)

        until("the Swarm rolls back", is_rolled_back, seconds=300)
        # The Swarm may report that before the board's new container runs.
        until("all boards are up to date", self.stack.is_whole, seconds=120)
        assert len(before - set(map(self.stack.container, self.stack.engines))) == 1, "the update has reached a second board"
        return "a program that cannot start reached one board, and was rolled back"

    def broker(self):
        return "the broker's board lost its power" + self.dark([self.stack.first])

    def all(self):
        return "all boards lost their power" + self.dark(self.stack.engines)


def count_through_events(lan, directory, python, claim, fogfun, *names):
    stack = Stack(lan, directory, fogfun, python)
    stack.deploy()
    until("a board serves", stack.serving, seconds=180)
    claim("three engines are a Swarm, and the stack serves")
    guests = Guests(lan, stack.first.address, directory)
    until("all boards have everything", stack.is_whole, seconds=120)
    until("the ingress is connected", stack.is_connected, seconds=120)
    confined = stack.first.docker("inspect", "--format", CONFINED[0], stack.container(stack.first)).strip()
    assert confined == CONFINED[1], f"a container is not as the stack says: {confined}"
    assert guests.hears_that_a_board_serves(), "the broker hears no metrics"
    guests.come()
    events = Events(lan, stack, guests)
    for name in names or [name for name in vars(Events) if name[0] != "_"]:
        events.happen(name)
    guests.go()
    claim(f"{guests.check()} visits: each was counted once, each greeting came once and in order")
    claim(f"the stack is removed in {stack.remove():.0f} s")


def with_three_engines(trial, *arguments):
    """Runs a trial in a new Swarm. If it fails, prints the log of each node."""
    for program in ("dockerd", "docker", "ip", "iptables", "nft", "mosquitto", "mosquitto_pub", "mosquitto_passwd", "strip"):
        if not shutil.which(program, path=ENVIRONMENT["PATH"]):
            return print(f"!!! SKIPPED: {program} is not installed; the Swarm stack was NOT tried")
    if subprocess.run(["unshare", "--net", "--mount", "--pid", "--fork", "true"], check=False).returncode:
        return print("!!! SKIPPED: no namespaces can be made here; the Swarm stack was NOT tried")
    python = run("bash", "-c", ". examples/stage.sh; python_with_statefun", ROOT / "examples/greeter/run", cwd=ROOT, stderr=None).strip()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    directory = pathlib.Path(tempfile.mkdtemp(prefix="fogfun-swarm-"))
    lan, begin = Lan(directory, 3), time.monotonic()
    claim = lambda text: print(f"  holds: {text} ({time.monotonic() - begin:.0f} s)", flush=True)
    try:
        try:
            lan.start()
        except (TimeoutError, subprocess.CalledProcessError) as error:
            return print(f"!!! SKIPPED: no Docker engine works here, {error!r}; the Swarm stack was NOT tried")
        trial(lan, directory, python, claim, *arguments)
    except Exception as error:
        print(f"FAILED: {error!r}\n{getattr(error, 'stderr', None) or ''}", file=sys.stderr)
        for engine in lan.engines:
            print(f"--- {engine.name}\n{stack_log(engine)}", file=sys.stderr)
            print(f"--- Docker on {engine.name}\n{engine_log(engine)}", file=sys.stderr)
        sys.exit(1)
    finally:
        lan.end()


def stack_log(engine):
    command = f"docker -H unix://{engine.directory}/docker.sock logs --tail 15 $(docker -H unix://{engine.directory}/docker.sock ps -ql --filter label=com.docker.swarm.service.name={STACK}_fogfun) 2>&1"
    return subprocess.run(["bash", "-c", command], text=True, capture_output=True, check=False).stdout


def engine_log(engine: Engine) -> str:
    """The end of Docker's own log, which says why a board has no container."""
    lines = (engine.directory / "log").read_text("utf-8", "replace").splitlines()
    return "\n".join(lines[-15:])


if __name__ == "__main__":
    with_three_engines(count_through_events, *sys.argv[1:])
