"""The repository's paths and metadata, and how the scripts run tools and fail."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any, NoReturn

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")


def toml(name: str) -> dict[str, Any]:
    return tomllib.loads((ROOT / name).read_text("utf-8"))


MANIFEST = toml("Cargo.toml")
CRATE = MANIFEST["package"] | MANIFEST["workspace"]["package"]
VERSION: str = CRATE["version"]
# Without `--package`, the simulator's crate would turn on the fakes in the others.
STOCK_FEATURES = ("--package=fogfun", "--no-default-features", "--features=stock")


def fail(text: str) -> NoReturn:
    sys.exit(f"fogfun: {text}")


def run(*command: str | Path, **variables: str) -> str:
    """Runs a tool in the repository's root and returns its stdout."""
    try:
        return subprocess.check_output(command, cwd=ROOT, env=os.environ | variables, encoding="utf-8")
    except FileNotFoundError:
        fail(f"{command[0]} is not installed; cross/README.md lists the tools")
    except subprocess.CalledProcessError as error:
        fail(f"`{' '.join(map(str, command))}` failed with exit code {error.returncode}")
