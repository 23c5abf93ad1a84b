"""An application's folder and its namespace, operated with the commands of the two pages on Kubernetes."""

import json
import re
import shutil
import subprocess
import time
from typing import Any

from engines import run, until
from machines import PATIENCE_SECONDS, Cluster
from pages import Command, block, commands
from stack import ROOT

GUIDE = "kubernetes.md"
REFERENCE = "../reference/kubernetes.md"
PASSWORD = "secret"
# The pages use these for the active pod and for a machine.
ACTIVE = "fogfun-1"
MACHINE = "192.168.1.50"


class Application:
    """Begins as the guide does. Its namespace enforces the pod security level `restricted`."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.kubectl = cluster.kubectl
        self.kubectl("create", "namespace", name)
        self.kubectl("label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")
        self.kubectl("config", "set-context", "--current", "--namespace", name)

        self.folder = cluster.directory / name
        shutil.copytree(ROOT / "cross/kubernetes", self.folder / "cross/kubernetes")
        self.follow(GUIDE, "Start", 1)
        self.folder /= "home"
        self.write("app.py", block(GUIDE, "Start", "python", 1))
        self.write("module.yaml", block(GUIDE, "Start", "yaml", 1))
        self.write("kustomization.yaml", block(GUIDE, "Start", "yaml", 2))

    def start(self) -> None:
        self.follow(GUIDE, "Start", 2)

    def roll_out(self) -> None:
        self.follow(GUIDE, "Change the application", 1)

    def remove(self) -> None:
        self.type("kubectl delete -k . --cascade=foreground")

    def write(self, name: str, text: str) -> None:
        (self.folder / name).write_text(text, "utf-8")

    def edit(self, name: str, old: str, new: str) -> None:
        text = (self.folder / name).read_text("utf-8")
        assert old in text, f"{name} does not contain {old}"
        self.write(name, text.replace(old, new))

    def follow(self, page: str, heading: str, number: int) -> None:
        """Runs the commands of that `console` block."""
        for command in commands(page, heading, number):
            self.check(command)

    def check(self, command: Command) -> None:
        """Runs the command, and compares its output with that of the page."""
        line = command.line.replace(MACHINE, self.cluster.addresses[0])
        if f"exec {ACTIVE}" in line:
            line = line.replace(ACTIVE, self.await_active())
        printed = self.type(line)
        assert not command.shown or matches(command.shown, printed), f"`{line}` has printed:\n{printed}"

    def type(self, line: str) -> str:
        """Runs a command line in the folder, and returns all that it prints."""
        shell = self.cluster.switch.client("bash", "-eo", "pipefail", "-c", f"exec 2>&1; {line}")
        options = {"cwd": self.folder, "env": self.cluster.environment, "timeout": PATIENCE_SECONDS}
        return run(*shell, input=f"{PASSWORD}\n", **options)

    def pods(self) -> dict[str, Any]:
        """The objects of the boards' pods, by name."""
        found = self.kubectl("get", "pods", "--selector=app.kubernetes.io/name=fogfun", "--output=json")
        return {pod["metadata"]["name"]: pod for pod in json.loads(found)["items"]}

    def identities(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def status(self, pod: str) -> dict[str, Any]:
        """The status of the node in that pod, which is empty if the node does not run."""
        try:
            return json.loads(self.kubectl("exec", pod, "--", "/fogfun", "status", "--json"))
        except subprocess.CalledProcessError as error:
            # With exit code 4 the node runs, and says that it needs an operator.
            return json.loads(error.stdout) if error.returncode == 4 else {}

    def await_active(self) -> str:
        def active() -> str | None:
            return next((pod for pod in self.pods() if self.status(pod).get("node", {}).get("serving")), None)

        return until("a board is active", active, seconds=PATIENCE_SECONDS)

    def await_members(self, count: int) -> None:
        """Waits until there are so many pods, all are ready, and each knows just these as members."""

        def is_whole() -> bool:
            time.sleep(1)
            pods = self.pods()
            if len(pods) != count or not all(map(is_ready, pods.values())):
                return False
            return all(self.members(pod) == [True] * count for pod in pods)

        until(f"{count} pods are ready and members", is_whole, seconds=PATIENCE_SECONDS)

    def members(self, pod: str) -> list[bool]:
        """For each member that this pod knows, whether it is present."""
        cluster = self.status(pod).get("node", {}).get("cluster") or {}
        return [board["away_ms"] is None for board in cluster.get("boards") or []]

    def service_address(self, name: str) -> str:
        return self.kubectl("get", "service", name, "--output=jsonpath={.spec.clusterIP}")


def matches(shown: list[str], printed: str) -> bool:
    """Whether a command has printed these lines of a page, in which `…` stands for any text."""
    pattern = ".*".join(re.escape(part.strip()) for part in "\n".join(shown).split("…"))
    return bool(re.fullmatch(pattern, printed.strip(), re.DOTALL))


def is_ready(pod: dict[str, Any]) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
