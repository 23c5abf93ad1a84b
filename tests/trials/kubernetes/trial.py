"""Checks cross/kubernetes on a real Kubernetes: tests/trials/kubernetes/run FOGFUN [EVENT…]

The greeter runs as docs/guide/kubernetes.md says, and the commands are read from that page and its reference.
Guests knock over MQTT and HTTP while the events happen. In the end every visit must be counted once, and
every greeting must have arrived once and in order. `guide`, `broker`, `replicas` and `functions` are trials
with an application of their own: the guide's example, and the overlays. By default everything runs.
"""

import argparse
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import images
from application import ACTIVE, GUIDE, PASSWORD, REFERENCE, Application, matches
from engines import ENVIRONMENT, until
from events import Events
from greeter import PROGRAM, SERVER, Greeter, ServiceGuests
from machines import PATIENCE_SECONDS, SWITCH, Cluster
from pages import Command, block, commands
from stack import ROOT, Guests

BEGIN = time.monotonic()
PROGRAMS = ("containerd", "runc", "/usr/lib/cni/ptp", "nft", "ip", "openssl", "curl", "strip", "mosquitto")
PROGRAM_LINE = "program: python3 functions.py"
FUNCTIONS = "Functions in pods of their own"


def claim(text: str) -> None:
    print(f"  holds: {text} ({time.monotonic() - BEGIN:.0f} s)", flush=True)


def count_through_events(cluster: Cluster, names: list[str]) -> None:
    greeter = Greeter(cluster, "events")
    greeter.start()
    greeter.await_members(3)
    claim("three pods start at the security level `restricted`")
    guests = ServiceGuests(greeter)
    for _ in range(12):
        guests.ring()
    assert not guests.repeated, f"{guests.repeated} requests through the Service have failed"
    claim("the Service accepts 12 of 12 HTTP requests")
    for pod in greeter.pods().values():
        metrics = greeter.type(f"curl --silent --fail {pod['status']['podIP']}:9464/metrics")
        assert "fogfun_serving" in metrics, metrics

    guests.come()
    events = Events(greeter, guests)
    for name in names:
        claim(events.happen(name))
    claim(guests.leave())
    assert not events.slow, f"a guest has waited for too long in {events.slow}"
    greeter.remove()


def guide(cluster: Cluster) -> None:
    home = Application(cluster, "guide")
    home.start()
    home.follow(GUIDE, "Start", 3)
    home.edit("app.py", "°C", "degrees")
    home.roll_out()
    home.await_members(3)

    active = home.await_active()
    standby = next(pod for pod in home.pods() if pod != active)
    (status,) = commands(GUIDE, "Look inside", 1)
    shown = [line.replace(ACTIVE, active) for line in status.shown]
    printed = home.type(status.line.replace("fogfun-0", standby))
    assert matches(shown, printed), printed
    home.follow(GUIDE, "Look inside", 2)

    publish, subscribe = commands(GUIDE, "Start", 3)
    home.check(publish)
    home.check(Command(subscribe.line, ["reading 2: 21.5 degrees"]))
    home.remove()
    claim("the guide's example answers, shows its state, and counts on with changed functions")


def broker(cluster: Cluster) -> None:
    greeter = Application(cluster, "broker")
    module = (ROOT / "cross/stack/module.yaml").read_text("utf-8")
    greeter.write("module.yaml", module.replace("/run/secrets/", ""))
    greeter.edit("module.yaml", "urlPathTemplate: http://functions:8000/statefun", PROGRAM_LINE)
    greeter.write("functions.py", PROGRAM)
    greeter.write("mqtt-password", PASSWORD)
    greeter.write("kustomization.yaml", block(REFERENCE, "An outside broker", "yaml", 1))
    greeter.edit("kustomization.yaml", "app.py", "functions.py")
    greeter.edit("kustomization.yaml", "192.168.1.40", SWITCH)
    start_mosquitto(greeter)
    greeter.start()
    assert "NodePort" not in cluster.kubectl("get", "services"), "the machines have an open port"

    def is_connected() -> bool:
        workers = greeter.status(greeter.await_active()).get("workers", [])
        sessions = [session for worker in workers for session in worker["sessions"]]
        return any((one["name"], one["connection"]) == ("greeter/door", "connected") for one in sessions)

    # The broker drops the knocks that come before the first subscription.
    until("the ingress is connected", is_connected, seconds=PATIENCE_SECONDS)
    guests = Guests(cluster, SWITCH, greeter.folder)
    guests.come()
    cluster.kubectl("delete", "pod", greeter.await_active())
    greeter.await_members(3)
    guests.go()
    claim(f"with an outside broker and a deleted pod, {guests.check()} visits were each counted once")
    greeter.remove()


def start_mosquitto(application: Application) -> None:
    """Starts a broker on the switch, with which it also ends."""
    application.type(f"mosquitto_passwd -b -c passwords fogfun {PASSWORD}")
    application.type(f"mosquitto_passwd -b passwords home {PASSWORD}")
    shipped = (ROOT / "cross/mosquitto/fogfun.conf").read_text("utf-8")
    application.write("mosquitto.conf", f"user root\nlistener 1883\npassword_file passwords\n{shipped}")
    application.type("mosquitto -c mosquitto.conf &>mosquitto.log &")


def replicas(cluster: Cluster) -> None:
    home = Application(cluster, "replicas")
    home.write("kustomization.yaml", block(REFERENCE, "Replicas", "yaml", 1))
    home.type("fogfun cluster key replica.key")
    home.start()
    home.follow(GUIDE, "Start", 3)
    home.follow(REFERENCE, "Replicas", 1)
    home.edit("app.py", "°C", "degrees")
    home.roll_out()
    home.type("kubectl rollout status deployment fogfun-replicas")

    def serving() -> int:
        found = home.status(home.await_active()).get("node", {}).get("replicas", [])
        return sum(not replica["trouble"] for replica in found)

    until("three replicas serve", lambda: serving() == 3, seconds=PATIENCE_SECONDS)
    publish, subscribe = commands(GUIDE, "Start", 3)
    home.check(publish)
    home.check(Command(subscribe.line, ["reading 2: 21.5 degrees"]))
    home.remove()
    claim("the guide's classes run as replicas, which grow and change with the boards")


def functions(cluster: Cluster) -> None:
    greeter = Greeter(cluster, "functions")
    greeter.write("functions.py", SERVER)
    greeter.write("kustomization.yaml", block(REFERENCE, FUNCTIONS, "yaml", 1))
    greeter.edit("module.yaml", PROGRAM_LINE, block(REFERENCE, FUNCTIONS, "yaml", 2).strip())
    greeter.start()
    greeter.await_members(3)
    guests = ServiceGuests(greeter)
    guests.come()

    greeter.follow(REFERENCE, FUNCTIONS, 1)
    boards = greeter.identities()
    greeter.edit("functions.py", "Greets guests", "Welcomes guests")
    greeter.type("kubectl apply -k . && kubectl rollout status deployment fogfun-functions")
    state = cluster.kubectl(
        "get", "deployment", "fogfun-functions", "--output=jsonpath={.status.updatedReplicas}"
    )
    assert state == "3", f"{state} pods have the new functions"
    assert greeter.identities() == boards, "a change to the functions has restarted a board"
    greeter.type("kubectl scale deployment fogfun-functions --replicas 1")
    # The pods that stop end their connections after this time.
    time.sleep(10)
    claim(f"the functions' Deployment grew, changed and shrank; {guests.leave()}")
    greeter.remove()


APPLICATIONS: dict[str, Callable[[Cluster], None]] = {
    "guide": guide,
    "broker": broker,
    "replicas": replicas,
    "functions": functions,
}


def keep(cluster: Cluster) -> None:
    """Leaves the cluster to a person, until this process is interrupted."""
    variables = [f"{name}={value}" for name, value in cluster.environment.items()]
    enter = cluster.directory / "enter"
    enter.write_text(f'#!/bin/sh\nexec {shlex.join(cluster.switch.client("env", "-i", *variables))} "$@"\n')
    enter.chmod(0o755)
    print(f"The machines are {', '.join(cluster.addresses)}, and have the image. Ctrl-C ends them.")
    print(f"`{enter} bash` opens a shell in their network, with kubectl and fogfun.", flush=True)
    signal.pause()


def prepare(cluster: Cluster, fogfun: Path, archive: Path | None) -> None:
    """Starts the cluster, gives its machines the images, and puts `fogfun` on the path of its clients."""
    programs = cluster.directory / "bin"
    programs.mkdir()
    shutil.copy(fogfun, programs / "fogfun")
    cluster.environment["PATH"] = f"{programs}:{ENVIRONMENT['PATH']}"
    cluster.start()
    cluster.import_image(images.write_pause(cluster.directory))
    cluster.import_image(archive or images.write_stand_in(cluster.directory, programs / "fogfun"))
    claim("three machines are a Kubernetes")


def show_failure(cluster: Cluster, error: Exception) -> None:
    output = "".join(str(getattr(error, name, None) or "") for name in ("stdout", "stderr"))
    print(f"FAILED: {error!r}\n{output}", file=sys.stderr)
    if pods := cluster.switch and cluster.ask("get", "pods", "--output=name"):
        print(cluster.ask("get", "pods,pvc", "--output=wide"), file=sys.stderr)
        for pod in pods.split():
            print(f"--- {pod}\n{cluster.ask('logs', '--tail=25', pod)}", file=sys.stderr)
    else:
        for log in sorted(cluster.directory.glob("*log")) + sorted(cluster.directory.glob("*/*log")):
            print(f"--- {log}", *log.read_text("utf-8").splitlines()[-5:], sep="\n", file=sys.stderr)


def parse_arguments() -> argparse.Namespace:
    known = [*Events.NAMES, *APPLICATIONS]
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--image", type=Path, help="a release's fogfun-python-*.oci.tar (default: a stand-in)"
    )
    parser.add_argument("--keep", action="store_true", help="run no trial, and keep the cluster until Ctrl-C")
    parser.add_argument("fogfun", type=Path, help="the binary, which also goes into the stand-in")
    parser.add_argument("events", nargs="*", default=known, help=", ".join(known))
    arguments = parser.parse_args()
    if unknown := set(arguments.events) - set(known):
        parser.error(f"there is no event {', '.join(unknown)}: choose from {', '.join(known)}")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    for program in PROGRAMS:
        if not shutil.which(program, path=ENVIRONMENT["PATH"]):
            sys.exit(f"{program} is not installed: `.ci/nightly kubernetes` installs what this trial needs")
    if subprocess.run(["unshare", "--net", "--mount", "--pid", "--fork", "true"], check=False).returncode:
        print("!!! SKIPPED: no namespaces can be made here; nothing ran on Kubernetes")
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="fogfun-kubernetes-")))
    try:
        prepare(cluster, arguments.fogfun, arguments.image)
        if arguments.keep:
            keep(cluster)
        if events := [name for name in arguments.events if name in Events.NAMES]:
            count_through_events(cluster, events)
        for name, trial in APPLICATIONS.items():
            if name in arguments.events:
                trial(cluster)
    except Exception as error:
        show_failure(cluster, error)
        raise
    finally:
        cluster.end()


if __name__ == "__main__":
    main()
