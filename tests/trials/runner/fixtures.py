"""The programs and servers that the trials share. Each program is built when a trial first needs it."""

import gc
import os
import resource
import sys
import tomllib
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import pytest
from mosquitto_broker import SHIPPED_SETTINGS, Mosquitto
from processes import Bed

from .outcomes import VERSION
from .shell import ROOT, TARGET, prepare

LAST_RELEASE = "9552750"
RELEASE_0_1_2 = "da97ada"


class Version(NamedTuple):
    program: str
    sources: str


class Release(NamedTuple):
    folder: Path
    version: str
    # The options that `cross/release` has had.
    options: str


def pytest_addoption(parser):
    parser.addoption("--fogfun", type=os.path.abspath, help="try this binary instead of building one")


def pytest_configure(config):
    if config.option.fogfun and not os.path.isfile(config.option.fogfun):
        raise pytest.UsageError(f"--fogfun: there is no file {config.option.fogfun}")


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item):
    """Adds the end of each log to the output of a trial that fails."""
    try:
        return (yield)
    except (Exception, pytest.fail.Exception):
        if "bed" in item.funcargs:
            item.funcargs["bed"].print_logs()
        raise


@pytest.fixture
def bed():
    """A directory whose processes end with the trial. Their `python3` has the SDK and this `fogfun`."""
    variables = {
        "PATH": os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"], "/usr/sbin"]),
        "PYTHONPATH": str(ROOT / "src/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)

    with mock.patch.dict(os.environ, variables), Bed() as bed:
        yield bed

    # The next trial runs in the same process, and may need as many sockets as this one has left behind.
    gc.collect()
    resource.setrlimit(resource.RLIMIT_NOFILE, files_max)


@pytest.fixture
def mosquitto(bed):
    """A broker with the shipped settings, which logs its subscriptions."""
    prepare("need mosquitto mosquitto-clients")
    return Mosquitto(bed, f"allow_anonymous true\nlog_type subscribe\n{SHIPPED_SETTINGS}")


@pytest.fixture(scope="session")
def fogfun(pytestconfig) -> str:
    if pytestconfig.option.fogfun:
        return pytestconfig.option.fogfun

    prepare("copy_test_binary >/dev/null")
    return str(TARGET / "with-sim/fogfun")


def example(name: str) -> str:
    prepare(f"build --example {name}")
    return str(TARGET / "trials/examples" / name)


@pytest.fixture(scope="session")
def counting() -> str:
    return example("counting")


@pytest.fixture(scope="session")
def fridge() -> str:
    return example("fridge")


@pytest.fixture(scope="session")
def objects() -> str:
    return example("objects")


@pytest.fixture(scope="session")
def tills() -> str:
    return example("tills")


@pytest.fixture(scope="session")
def static_fridge() -> str:
    prepare("cross/build --install x86_64-musl -- --example fridge")
    return str(TARGET / "x86_64-unknown-linux-musl/shipped/examples/fridge")


def earlier_version(commit: str) -> Version:
    prepare(f"earlier_commit={commit} earlier=; . tests/trials/support/earlier")
    return Version(str(TARGET / commit / "trials/fogfun"), str(TARGET / commit / "sources"))


@pytest.fixture(scope="session")
def last_release() -> Version:
    return earlier_version(LAST_RELEASE)


@pytest.fixture(scope="session")
def release_0_1_2() -> Version:
    return earlier_version(RELEASE_0_1_2)


@pytest.fixture(scope="session")
def release(pytestconfig, length) -> Release:
    """The files of a release of these sources. With --short, they are only for amd64."""
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    options = length("", "--only amd64")
    if given := os.environ.get("FOGFUN_DIST"):
        return Release(Path(given), version, options)

    # A run that is resumed finds the files of the first one.
    stamp = TARGET / "dist-sources"
    is_built = (TARGET / "dist/SHA256SUMS").exists() and stamp.exists()
    if not is_built or stamp.read_text() != pytestconfig.stash[VERSION]:
        stamp.unlink(missing_ok=True)
        prepare("need binutils python3-pip libc6-arm64-cross libc6-armhf-cross")
        prepare(f"cross/release --install {version} {options}")
        stamp.write_text(pytestconfig.stash[VERSION])
    return Release(TARGET / "dist", version, options)


@pytest.fixture
def node_modules(bed) -> Path:
    """Lets Node.js find MQTT.js and the driver of a browser."""
    packages = "mqtt@5.18.1 playwright-core@1.66.1"
    prepare(f'npm install --silent --no-save --no-audit --prefix "$target/listener" {packages}')
    os.environ["NODE_PATH"] = str(TARGET / "listener/node_modules")
    return TARGET / "listener/node_modules"


@pytest.fixture(scope="session")
def kafka_jars() -> None:
    prepare("need_java; . tests/trials/kafka/tools.sh")
