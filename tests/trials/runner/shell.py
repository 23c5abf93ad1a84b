"""Runs the commands of a trial in the repository's root, and shows their output as it arrives."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")

# This variable is set if the trial has started itself again in namespaces.
IN_NAMESPACES = "FOGFUN_TRIAL_IN_NAMESPACES"
# Scripts, Rust tests and pytest print such a line for what they cannot run, and then end without an error.
SKIP_LINE = re.compile(r"^(?:!!! )?SKIPPED(?: \[1\] \S+)?: (.*)", re.MULTILINE)
# How long an interrupted command may take to remove what it has made.
CLEANUP_SECONDS = 120


def run(*command: str) -> str:
    """Returns the command's output. The trial fails if the command does."""
    __tracebackhide__ = True
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, cwd=ROOT, errors="replace", start_new_session=True, **streams) as process:
        lines = []
        try:
            for line in process.stdout:
                print(line, end="", flush=True)
                lines.append(line)
        except BaseException:
            # A time limit or Ctrl-C has ended the trial.
            stop(process)
            raise

    if process.returncode:
        cause = lines[-1].strip() if lines else ""
        pytest.fail(f"{cause} (exit code {process.returncode})\n\n{''.join(lines[-30:])}")
    return "".join(lines)


def stop(process: subprocess.Popen) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)
        try:
            process.communicate(timeout=CLEANUP_SECONDS)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)


def bash(line: str) -> str:
    """Runs a line of Bash, which can use the functions of .ci/tools."""
    __tracebackhide__ = True
    return run("bash", "-euo", "pipefail", "-c", f". .ci/tools; {line}", "trial")


def prepare(line: str) -> None:
    """Builds or installs something with a line of Bash, or skips the trial if that is impossible here."""
    __tracebackhide__ = True
    # The outer run has done it already, and the namespaces have no network.
    if IN_NAMESPACES in os.environ:
        return

    if reasons := SKIP_LINE.findall(bash(line)):
        pytest.skip("; ".join(reasons))


def from_conda(name: str, package: str) -> Path:
    """Installs a package from conda-forge under `name`, and returns the folder of its programs."""
    if not (TARGET / name / "bin").exists():
        if not shutil.which("micromamba"):
            pytest.skip(f"{package} comes from conda-forge, and micromamba is not installed")
        prepare(f'micromamba create --quiet --yes --prefix "$target/{name}" --channel conda-forge {package}')
    return TARGET / name / "bin"
