"""The build backend (PEP 517) through which pip, pipx and uv install FogFun from its sources.

It compiles the binary for this machine, and packs it like the wheel of a release.
An editable wheel (PEP 660) has the unoptimised binary of `cargo run`, and uses the clone's Python module.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from datetime import datetime, timezone
from pathlib import Path

from packaging.tags import platform_tags
from packaging.version import Version

from . import memory, wheel
from .files import gzipped, tar
from .project import CRATE, ROOT, STOCK_FEATURES, VERSION, run

# This folder is not in `target`, so that an editable installation survives `cargo clean`.
EDITABLE = ROOT / "cross/.editable"


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: object = None) -> str:
    """Lets the installer resolve the dependencies before the build takes its minutes."""
    info = Path(metadata_directory, wheel.INFO)
    info.mkdir()
    (info / "METADATA").write_bytes(wheel.metadata())
    return info.name


prepare_metadata_for_build_editable = prepare_metadata_for_build_wheel


def build_wheel(
    wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None
) -> str:
    platform = _platform()
    memory.warn_if_small()
    _find_compilers()

    # The stock binary has no embedded functions, so it has no panics to catch.
    os.environ["CARGO_PROFILE_SHIPPED_PANIC"] = "abort"
    binary = _compile("--profile=shipped", *STOCK_FEATURES)
    triple = run("rustc", "-vV").partition("host: ")[2].split()[0]
    return wheel.pack(binary, triple, platform, datetime.now(timezone.utc), Path(wheel_directory)).name


def build_editable(
    wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None
) -> str:
    platform = _platform()
    _find_compilers()

    # Any package, feature or profile that `cargo run -- demo` does not select would compile FogFun again.
    binary = _compile()

    # With `src/python` itself on Python's path, its package `tests` would hide a user's folder of that name.
    EDITABLE.mkdir(exist_ok=True)
    link = EDITABLE / "fogfun"
    if not link.is_symlink():
        link.symlink_to("../../src/python/fogfun")

    time = datetime.now(timezone.utc)
    return wheel.pack_editable(binary, EDITABLE, platform, time, Path(wheel_directory)).name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    if not (ROOT / ".git").exists():
        sys.exit("A source archive is made from a git clone: build only the wheel here, with `--wheel`")
    top = f"fogfun-{VERSION}"
    names = run("git", "ls-files", "-z").split("\0")
    files = {f"{top}/{name}": (ROOT / name).read_bytes() for name in names if (ROOT / name).is_file()}
    files[f"{top}/PKG-INFO"] = wheel.metadata()
    path = Path(sdist_directory, f"{top}.tar.gz")
    path.write_bytes(gzipped(tar(files, datetime.now(timezone.utc))))
    return path.name


def _platform() -> str:
    if sys.platform != "linux":
        sys.exit("FogFun builds only on Linux: use WSL, or the container of .devcontainer/Dockerfile.")
    platform = next(tag for tag in platform_tags() if tag.startswith("linux_"))
    # A 32-bit system on a 64-bit kernel, whose own name Debian 12's pip does not know.
    return platform.replace("armv8l", "armv7l")


def _find_compilers() -> None:
    if not _has_rust():
        # A shell that was open while rustup installed Rust does not have this directory in its PATH yet.
        rustup = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"), "bin")
        os.environ["PATH"] = f"{rustup}:{os.environ.get('PATH', os.defpath)}"
    found = {
        f"Rust {CRATE['rust-version']} or newer (https://rustup.rs)": _has_rust(),
        "a C compiler (apt install gcc)": shutil.which("cc"),
    }
    if missing := [what for what, is_found in found.items() if not is_found]:
        sys.exit(f"FogFun is compiled from its sources: install {' and '.join(missing)}, then try again")


def _has_rust() -> bool:
    """A distribution's Rust is often too old, and rustup may have no toolchain."""
    if not shutil.which("cargo") or not shutil.which("rustc"):
        return False
    said = subprocess.run(["rustc", "-V"], capture_output=True, text=True, check=False).stdout
    version = re.match(r"rustc ([\d.]+)", said)
    return version is not None and Version(CRATE["rust-version"]) <= Version(version[1])


def _compile(*selection: str) -> bytes:
    """Asks cargo for the binary's path, which depends on the user's configuration of cargo."""
    options = ("--locked", "--bin=fogfun", "--message-format=json-render-diagnostics")
    messages = map(json.loads, run("cargo", "build", *options, *selection).splitlines())
    return next(Path(message["executable"]) for message in messages if message.get("executable")).read_bytes()
