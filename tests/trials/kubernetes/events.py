"""What happens to the running greeter while its guests knock."""

import time
from collections.abc import Callable
from typing import Any

from application import GUIDE, REFERENCE, is_ready
from engines import until
from greeter import Greeter, ServiceGuests
from listener import ListenerEvents
from machines import PATIENCE_SECONDS
from pages import commands

REPLACE_AFTER_SECONDS = 30


class Events:
    """Each method in `NAMES` begins and ends with three pods, and returns a description."""

    NAMES = ("pod", "drain", "rollout", "mistake", "all", "volume", "scale", "old_volumes", "backup")

    def __init__(self, greeter: Greeter, guests: ServiceGuests) -> None:
        self.greeter = greeter
        self.guests = guests
        self.kubectl = greeter.kubectl
        # Seconds during which the event itself makes greetings impossible.
        self.outage = 0.0
        # The events in which a guest has waited too long. They fail the trial after the books are checked.
        self.slow: list[str] = []

    def happen(self, name: str) -> str:
        self.outage = 0
        begin = time.time()
        repeated = self.guests.repeated
        told = getattr(self, name)()
        self.greeter.await_members(3)
        waited = self.guests.longest_wait(begin)
        if waited >= ListenerEvents.wait_seconds_max + self.outage:
            self.slow.append(name)
        restarted = [name for name, pod in self.greeter.pods().items() if restarts(pod)]
        assert not restarted, f"Kubernetes had to restart {restarted}"
        repeated = self.guests.repeated - repeated
        return f"{told}; a guest waited for {waited:.1f} s, and {repeated} HTTP requests were repeated"

    def pod(self) -> str:
        self.kubectl("delete", "pod", self.greeter.await_active())
        return "the active pod was deleted"

    def drain(self) -> str:
        # Nothing but the disruption budget makes a drain wait for the pod of the previous one.
        for machine in self.greeter.cluster.machines:
            self.drain_machine(machine.name)
        return "each machine in turn was drained"

    def rollout(self) -> str:
        for name in ("functions.py", "module.yaml"):
            before = self.greeter.identities()
            self.greeter.type(f"echo '# A change.' >>{name}")
            self.greeter.roll_out()
            assert not before & self.greeter.identities(), f"a pod has kept the old {name}"
        return "a change to the functions rolled out, and then one to the module"

    def mistake(self) -> str:
        self.apply_and_correct("module.yaml", "usersFile", "usersFiel")
        self.apply_and_correct("functions.py", "import fogfun", "import fgofun")
        return "a mistake in the module and one in the functions stopped their rollouts, and were corrected"

    def all(self) -> str:
        begin = time.time()
        self.kubectl("delete", "pods", "--all")
        self.greeter.await_members(3)
        self.outage = time.time() - begin
        assert self.outage < 90, f"the pods were away for {self.outage:.0f} s"
        return "all pods were deleted at once"

    def volume(self) -> str:
        active = self.greeter.await_active()
        lost = next(name for name in self.greeter.pods() if name != active)
        machine = self.greeter.pods()[active]["spec"]["nodeName"]
        begin = time.time()
        self.kubectl("delete", "pvc", f"data-{lost}", "--wait=false")
        self.kubectl("delete", "pod", lost)
        self.drain_machine(machine)
        drained = time.time() - begin
        assert drained > REPLACE_AFTER_SECONDS, "the drain has not waited for the pod without a volume"
        return f"a pod lost its volume, and a drain of the active one waited {drained:.0f} s for it"

    def scale(self) -> str:
        self.grow()
        self.greeter.follow(GUIDE, "Scale", 2)
        self.greeter.follow(GUIDE, "Scale", 3)
        return "three boards became five, and three again"

    def old_volumes(self) -> str:
        *shrink, delete_volumes = commands(GUIDE, "Scale", 2) + commands(GUIDE, "Scale", 3)
        self.grow()
        for command in shrink:
            self.greeter.check(command)
        self.greeter.await_members(3)

        *grow, _await_pods = commands(GUIDE, "Scale", 1)
        for command in grow:
            self.greeter.check(command)
        for name in ("fogfun-3", "fogfun-4"):
            self.await_removed(name)
        self.greeter.follow(REFERENCE, "A pod does not become ready", 1)
        self.greeter.await_members(5)

        for command in (*shrink, delete_volumes):
            self.greeter.check(command)
        return "two removed boards returned with their old volumes, and joined with new ones"

    def backup(self) -> str:
        # A restore forgets what came after the snapshot, and ends the MQTT sessions. So the guests pause.
        self.guests.go()
        self.guests.wait_for_all()
        self.guests.stop_devices()
        for number in (1, 2, 3):
            self.greeter.follow(GUIDE, "Back up and restore", number)
        self.guests.start_devices()
        self.guests.come()
        time.sleep(2)
        return "all volumes were deleted, and a snapshot was restored"

    def apply_and_correct(self, name: str, right: str, wrong: str) -> None:
        before = self.greeter.identities()
        self.greeter.edit(name, right, wrong)
        self.greeter.type("kubectl apply -k .")
        log = "kubectl logs fogfun-2 || true"
        self.await_pod("fogfun-2", "logs the mistake", lambda _: wrong.split()[-1] in self.greeter.type(log))
        # A rollout that went on would stop the next pod within a few periods of the readiness probe.
        time.sleep(10)
        pods = self.greeter.pods().values()
        ready = {pod["metadata"]["uid"] for pod in pods if is_ready(pod)}
        assert len(ready) == 2 and ready < before, f"the mistake in {name} has not stopped the rollout"
        self.greeter.edit(name, wrong, right)
        self.greeter.type("kubectl apply -k . && kubectl delete pod fogfun-2")
        self.greeter.await_members(3)

    def grow(self) -> None:
        self.greeter.follow(GUIDE, "Scale", 1)
        self.greeter.await_members(5)

    def drain_machine(self, name: str) -> None:
        self.kubectl("drain", name, f"--timeout={PATIENCE_SECONDS}s")
        self.kubectl("uncordon", name)

    def await_pod(self, name: str, what: str, holds: Callable[[dict[str, Any]], object]) -> None:
        def does_hold() -> object:
            time.sleep(1)
            pod = self.greeter.pods().get(name)
            return pod and holds(pod)

        until(f"{name} {what}", does_hold, seconds=PATIENCE_SECONDS)

    def await_removed(self, name: str) -> None:
        ask = f"kubectl exec {name} -- /fogfun status --ready || true"
        self.await_pod(name, "says why it is out", lambda _: "not in the cluster" in self.greeter.type(ask))
        assert not is_ready(self.greeter.pods()[name]), f"{name} is ready, although it was removed"


def restarts(pod: dict[str, Any]) -> int:
    return sum(container["restartCount"] for container in pod["status"].get("containerStatuses", []))
