"""Three boards on a switch, each in a network namespace, that can be killed, frozen and cut off.

The calling process must have network and mount namespaces of its own. Its clients are on the switch too.
"""

import subprocess
from pathlib import Path

from processes import Bed, Node

ADDRESSES = ["10.88.0.1", "10.88.0.2", "10.88.0.3"]
CLIENTS_ADDRESS = "10.88.0.254"


def run(*command: str, script: str = "") -> None:
    subprocess.run(command, input=script, text=True, check=True)


def build_network() -> None:
    # `ip netns` keeps its names below /run.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "up", "type", "bridge")
    run("ip", "address", "add", f"{CLIENTS_ADDRESS}/24", "dev", "switch")
    for number, address in enumerate(ADDRESSES):
        plug_in(f"board{number}", address)


def plug_in(namespace: str, address: str) -> None:
    port = f"to-{namespace}"
    run("ip", "netns", "add", namespace)
    run("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", namespace)
    run("ip", "link", "set", port, "master", "switch", "up")
    run("ip", "-n", namespace, "link", "set", "lo", "up")
    run("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
    run("ip", "-n", namespace, "link", "set", "eth0", "up")


def drop_at_switch(hooks: list[str], address: str) -> None:
    """Drops the frames from and to this address in these hooks of the bridge, and no others."""
    set_rules(hooks, f"ip saddr {address} drop; ip daddr {address} drop;")


def drop_data_for(address: str) -> None:
    """Lets this address send to other hosts, but get only their bare TCP acknowledgements of 52 bytes."""
    set_rules(["forward"], f"ip daddr {address} ip length > 52 drop;")


def set_rules(hooks: list[str], rules: str) -> None:
    chains = "".join(f"chain {hook} {{ type filter hook {hook} priority 0; {rules} }}\n" for hook in hooks)
    run("nft", "-f", "-", script=f"flush ruleset\ntable bridge cut {{\n{chains}}}\n")


class Board(Node):
    """A node with a cable to the switch."""

    def __init__(self, bed: Bed, program: str, number: int, module: Path, key: Path, *more: str) -> None:
        name = f"board{number}"
        self.address = ADDRESSES[number]
        options = ["--peers", ",".join(ADDRESSES), "--boards", "3", "--cluster-key", key, *more]
        super().__init__(
            bed, program, name, module, *options, through=["nsenter", f"--net=/run/netns/{name}"]
        )

    def cut_from_boards(self) -> None:
        drop_at_switch(["forward"], self.address)

    def cut_from_all(self) -> None:
        drop_at_switch(["forward", "input", "output"], self.address)

    def reconnect(self) -> None:
        drop_at_switch([], self.address)
