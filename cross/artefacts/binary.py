"""The binary of one architecture, and what each channel calls that architecture."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path

from .project import ROOT, TARGET, VERSION, fail, run

# A loose bound, which only catches an accident such as debug information in the binary.
BINARY_BYTES_MAX = 16_000_000


@dataclass(frozen=True)
class Architecture:
    debian: str
    target: str
    triple: str
    wheel: str
    oci: dict[str, str]
    glibc: Path | None
    """Where Debian's libc6-*-cross installs the C library; `None` if the binary is static."""


ARCHITECTURES = {
    "amd64": Architecture(
        debian="amd64",
        target="x86_64-musl",
        triple="x86_64-unknown-linux-musl",
        wheel="manylinux_2_17_x86_64.musllinux_1_1_x86_64",
        oci={"architecture": "amd64"},
        glibc=None,
    ),
    "arm64": Architecture(
        debian="arm64",
        target="aarch64-gnu",
        triple="aarch64-unknown-linux-gnu",
        wheel="manylinux_2_31_aarch64",
        oci={"architecture": "arm64"},
        glibc=Path("/usr/aarch64-linux-gnu/lib"),
    ),
    "armhf": Architecture(
        debian="armhf",
        target="armv7-gnu",
        triple="armv7-unknown-linux-gnueabihf",
        wheel="manylinux_2_31_armv7l",
        oci={"architecture": "arm", "variant": "v7"},
        glibc=Path("/usr/arm-linux-gnueabihf/lib"),
    ),
}


class Binary:
    """A checked binary. Its version is read from its bytes, so a package cannot claim another one."""

    def __init__(self, architecture: Architecture, build_options: list[str]) -> None:
        run(ROOT / "cross/build", *build_options, architecture.target)
        self.architecture = architecture
        self.path = TARGET / architecture.triple / "shipped/fogfun"
        self.content = self.path.read_bytes()
        self._check_size()
        self._check_paths()
        pattern = re.escape(VERSION) + r"\+(\d{8}\.\d{6})\.g[0-9a-f]{7}(\.modified)?"
        stamp = re.search(pattern, self.content.decode("latin-1"))
        if not stamp:
            fail(f"{self.path} is not {VERSION} with date and commit: run cross/build in a git clone")
        self.version = stamp[0]
        self.time = datetime.strptime(stamp[1], "%Y%m%d.%H%M%S").replace(tzinfo=timezone.utc)

    def _check_size(self) -> None:
        size = len(self.content)
        print(f"{size:>11,} of {BINARY_BYTES_MAX:,} bytes  the binary for {self.architecture.debian}", flush=True)
        if size > BINARY_BYTES_MAX:
            fail(f"{self.path} is too large; docs/internals/decisions/0001-dependencies.md lists what takes the space")

    def _check_paths(self) -> None:
        cargo_home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
        sysroot = Path(run("rustc", "--print", "sysroot").strip())
        for directory in (ROOT / "src", ROOT / "target", TARGET, cargo_home, sysroot):
            if bytes(directory) + b"/" in self.content:
                fail(f"{self.path} names the builder's {directory}: remap it in cross/remap-paths")
