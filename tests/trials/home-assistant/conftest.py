"""Installs the real Home Assistant and Zigbee2MQTT under target/."""

import shutil

import pytest
from neighbours import Installation
from runner.fixtures import example
from runner.shell import TARGET, from_conda, prepare

PIP = "-m pip install --quiet --disable-pip-version-check --root-user-action=ignore"


def install_2024(folder):
    """Installs the newest version for Debian 12's Python."""
    if not shutil.which("python3.11"):
        pytest.skip("Home Assistant 2024 needs python3.11")

    # With a later josepy, the web server answers each request with 500.
    packages = "homeassistant==2024.3.3 paho-mqtt==1.6.1 aiohttp-cors==0.7.0 janus==1.0.0 josepy==1.14.0"
    prepare(f"python3.11 -m venv '{folder}'; '{folder}/bin/python' {PIP} {packages}")


def install_2026(folder):
    python = shutil.which("python3.14") or from_conda("python-3.14", "python=3.14") / "python"
    prepare(f"'{python}' -m venv '{folder}'")

    # Without the package's own constraints, pip backtracks for minutes.
    pip = f"'{folder}/bin/python' {PIP} --no-compile homeassistant==2026.12.2"
    constraints = folder / "lib/python3.14/site-packages/homeassistant/package_constraints.txt"
    packages = "paho-mqtt aiohasupervisor ifaddr cronsim securetar"
    prepare(f"{pip} --no-deps; {pip} --prefer-binary --constraint '{constraints}' {packages}")


@pytest.fixture(scope="session", params=[2024, 2026])
def installation(request) -> Installation:
    folder = TARGET / f"home-assistant-{request.param}"
    if not (folder / "installed").exists():
        {2024: install_2024, 2026: install_2026}[request.param](folder)
        (folder / "installed").touch()

    # Later versions need Node 22. The packages' scripts would compile drivers for the radio.
    zigbee = TARGET / "zigbee2mqtt"
    prepare(
        f"npm install --silent --no-save --no-audit --ignore-scripts --prefix '{zigbee}' zigbee2mqtt@2.2.1"
    )
    return Installation(request.param, folder / "bin/python", zigbee / "node_modules")


@pytest.fixture(scope="session")
def thermostat() -> str:
    return example("thermostat")
