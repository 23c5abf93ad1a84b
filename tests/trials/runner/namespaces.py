"""Starts a trial with the marker `namespaces` again, under `unshare`."""

import os
import subprocess
import sys

import pytest

from .shell import IN_NAMESPACES, run

# The trial's processes end with it.
OWN_PROCESSES = ("--pid", "--fork", "--kill-child", "--mount-proc")
# The trial may build networks, and mount over /run and /etc/hosts.
isolated = pytest.mark.namespaces("--net", "--mount", *OWN_PROCESSES)


def unshare_command(item) -> list[str] | None:
    """Returns `None` if the trial needs no namespaces, or has them already."""
    marker = item.get_closest_marker("namespaces")
    if marker is None or IN_NAMESPACES in os.environ:
        return None
    return ["unshare", *marker.args]


def pytest_runtest_setup(item):
    if IN_NAMESPACES in os.environ and "--net" in item.get_closest_marker("namespaces").args:
        subprocess.run(["env", "PATH=/usr/sbin:/usr/bin:/sbin", "ip", "link", "set", "lo", "up"], check=True)

    if command := unshare_command(item):
        probe = subprocess.run([*command, "true"], capture_output=True, text=True, check=False)
        if probe.returncode:
            pytest.skip(f"its namespaces cannot be made here: {probe.stderr.strip()}")


def pytest_pyfunc_call(pyfuncitem):
    command = unshare_command(pyfuncitem)
    if command is None:
        return None

    config = pyfuncitem.config
    options = [f"--config-file={config.inipath}", "--verbosity=-2", "--timeout=0"]
    if config.option.short:
        options.append("--short")
    if config.option.fogfun:
        options.append(f"--fogfun={config.option.fogfun}")

    pytest_again = [sys.executable, "-B", "-m", "pytest", *options, f"{config.rootpath}/{pyfuncitem.nodeid}"]
    run("env", f"{IN_NAMESPACES}=1", *command, *pytest_again)
    return True
