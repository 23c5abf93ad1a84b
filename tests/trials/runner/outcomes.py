"""Reports a trial that has left something out as skipped, and records each pass for --resume."""

import hashlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

from .shell import IN_NAMESPACES, ROOT, SKIP_LINE, TARGET

# Each line has a version of the sources, and a trial that has passed with it.
PASSES = TARGET / "trials-passed"
VERSION = pytest.StashKey[str]()
HAS_PASSED = pytest.StashKey[bool]()


def pytest_addoption(parser):
    parser.addoption("--resume", action="store_true", help="skip the trials that have passed")


def pytest_sessionstart(session):
    # A run that is stopped from outside cleans up, as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)

    if IN_NAMESPACES not in os.environ:
        session.config.stash[VERSION] = describe_sources(session.config)


def describe_sources(config) -> str:
    """Returns the commit, and whatever else can change an outcome."""
    words = [git("rev-parse", "HEAD").decode().strip()]

    new_names = git("ls-files", "--others", "--exclude-standard", "-z").split(b"\0")[:-1]
    new_files = [ROOT / os.fsdecode(name) for name in new_names]
    changes = git("diff", "HEAD") + b"".join(file.read_bytes() for file in new_files if file.is_file())
    if changes:
        words.append(f"changed-{digest(changes)}")

    if config.option.fogfun:
        words.append(f"binary-{digest(Path(config.option.fogfun).read_bytes())}")
    if config.option.short:
        words.append("short")
    if os.environ.get("FOGFUN_THOROUGH") == "1":
        words.append("thorough")
    return "+".join(words)


def git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:12]


def line_of(item) -> str:
    return f"{item.config.stash[VERSION]} {item.nodeid}"


def pytest_collection_modifyitems(config, items):
    if not config.option.resume or not PASSES.exists():
        return

    passes = set(PASSES.read_text().splitlines())
    for item in items:
        if line_of(item) in passes:
            item.add_marker(pytest.mark.skip(reason="it has passed with these sources"))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    # The trial's output begins below its name.
    if IN_NAMESPACES not in os.environ:
        print()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if IN_NAMESPACES in os.environ:
        return report

    if report.when == "call" and report.passed:
        if reasons := SKIP_LINE.findall(f"{report.capstdout}\n{report.capstderr}"):
            report.outcome = "skipped"
            report.longrepr = (str(item.path), item.location[1] + 1, "; ".join(dict.fromkeys(reasons)))
        item.stash[HAS_PASSED] = report.passed

    if report.when == "teardown" and report.passed and item.stash.get(HAS_PASSED, False):
        with PASSES.open("a") as passes:
            print(line_of(item), file=passes)
    return report
