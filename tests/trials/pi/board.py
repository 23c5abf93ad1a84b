"""A Raspberry Pi 3B+ in QEMU, with 1 GB of memory, an SD card, a USB network, and no real-time clock.

The board reaches only its PC, which is this process's network namespace. A power cut loses the board's
memory, but imitates neither a card's cache nor torn pages.
"""

import os
import shutil
import subprocess
from pathlib import Path

from processes import Bed, kill, until

PC = "192.168.77.1"
BOARD = "192.168.77.2"
LOGIN = f"pi@{BOARD}"
# This only guards against a hang. On a busy machine, a boot or the copy of the package takes minutes.
TIMEOUT_SECONDS = 1800
# Without this slack, QEMU takes half a core to poll the idle USB port.
TIMER_SLACK_NS = 2_000_000
# QEMU needs most of a core. With a quarter, the import of app.py exceeds the node's limit of a minute.
NICENESS = -10

# QEMU lacks the chip's power domains. The other calls only lengthen the boot.
SKIPPED_CALLS = (
    "bcm2835_power_driver_init,tracer_init_tracefs,trace_eval_init,ftrace_check_for_weak_functions"
)
KERNEL_OPTIONS = (
    f"address={BOARD} console=ttyAMA0 earlycon=pl011,0x3f201000 quiet initcall_blacklist={SKIPPED_CALLS} "
    "cryptomgr.notests init_on_alloc=0 norandmaps lsm=capability audit=0"
)


class EmulatedPi:
    """`image` is a folder that the script `image` has filled."""

    def __init__(self, bed: Bed, image: Path) -> None:
        self.bed = bed
        self.image = image
        self.connect_cable()
        self.configure_ssh()

    def connect_cable(self) -> None:
        steps = [
            "link set lo up",
            "tuntap add pi0 mode tap",
            f"address add {PC}/24 dev pi0",
            "link set pi0 up",
        ]
        for step in steps:
            self.bed.run("ip", *step.split()).check_returncode()

    def configure_ssh(self) -> None:
        """Wraps `ssh`. The first value of an option wins, so `fogfun deploy` gets these timeouts too."""
        keys = f"-i '{self.image}/key' -o 'UserKnownHostsFile={self.image}/known_hosts'"
        options = f"-F none {keys} -o BatchMode=yes -o ConnectTimeout=120 -o ServerAliveInterval=120"
        self.bed.write("ssh", f'#!/bin/sh\nexec {shutil.which("ssh")} {options} "$@"\n').chmod(0o755)
        os.environ["PATH"] = f"{self.bed.directory}:{os.environ['PATH']}"

    def boot(self) -> None:
        self.emulator = self.bed.start(
            "console",
            *("nice", "-n", NICENESS),
            *("qemu-system-aarch64", "-machine", "raspi3b", "-accel", "tcg,thread=single"),
            *("-display", "none", "-serial", "stdio"),
            *("-kernel", self.image / "vmlinuz", "-append", KERNEL_OPTIONS),
            *("-initrd", self.image / "initrd", "-dtb", self.image / "device-tree"),
            *("-drive", f"if=sd,format=raw,file={self.image}/card,aio=io_uring"),
            *("-netdev", "tap,id=cable,ifname=pi0,script=no,downscript=no"),
            *("-device", "usb-net,netdev=cable,port=1"),
            start_new_session=True,
        )

        process = Path(f"/proc/{self.emulator.pid}")
        (process / "timerslack_ns").write_text(str(TIMER_SLACK_NS))
        # A kernel with this file shares the cores among sessions first.
        if (process / "autogroup").exists():
            (process / "autogroup").write_text(str(NICENESS))

        until("the board boots", lambda: self.run("true").returncode == 0, seconds=TIMEOUT_SECONDS, pause=3)

    def cut_power(self) -> None:
        kill(self.emulator)
        self.bed.run("ssh", "-S", "ssh-socket", "-O", "exit", LOGIN)

    def run(self, command: str) -> subprocess.CompletedProcess[str]:
        """All commands of one boot share a connection, because a login takes seconds."""
        assert self.emulator.poll() is None, "QEMU has exited"
        sharing = ["-S", "ssh-socket", "-o", "ControlMaster=auto", "-o", "ControlPersist=yes"]
        return self.bed.run("ssh", "-n", *sharing, LOGIN, command, seconds=TIMEOUT_SECONDS)
