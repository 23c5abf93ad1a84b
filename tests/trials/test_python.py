"""The Python package with other Pythons and libraries, and the guide's pages that need further packages."""

import sys

import pytest
from runner.shell import bash, from_conda, run


def python_with(name: str, packages: str) -> str:
    return bash(f"python_with {name} {packages}").splitlines()[-1]


def python_with_newest(name: str, packages: str) -> str:
    return bash(f"python_with_newest {name} {packages}").splitlines()[-1]


@pytest.mark.pythons
def test_the_oldest_and_the_newest_python(fogfun):
    run(".ci/pythons", fogfun)


@pytest.mark.pydantic
def test_models_with_the_oldest_pydantic():
    # That release has no build for newer Pythons.
    oldest_python = from_conda("pythons/3.11", "python=3.11 pip")
    bash(f"PATH='{oldest_python}':$PATH test_models 2.0.3")


@pytest.mark.pydantic
def test_models_with_a_current_pydantic():
    bash("test_models $PYDANTIC_CURRENT")


@pytest.mark.mutants
@pytest.mark.hours
def test_the_mutants_of_the_package_are_found(fogfun):
    run("env", f"FOGFUN={fogfun}", python_with("mutmut", "mutmut==3.10.0"), "tests/mutants/run")


@pytest.mark.guide_kafka
@pytest.mark.needs("kcat")
@pytest.mark.usefixtures("kafka_jars")
def test_the_page_on_kafka(fogfun):
    run(sys.executable, "-B", "tests/guide/run", "--kafka", fogfun, "docs/guide/kafka.md")


@pytest.mark.guide_serverless
def test_the_stand_in_for_a_serverless_platform():
    run("python3", "-B", "tests/guide/serverless.py")


@pytest.mark.guide_serverless
def test_the_page_on_serverless_functions(fogfun):
    pinned = python_with("serverless", "functions-framework==3.10.3")
    for python in [pinned, python_with_newest("serverless", "functions-framework")]:
        run(python, "tests/guide/run", fogfun, "docs/guide/serverless.md")


@pytest.mark.guide_pins
def test_the_page_on_pins(fogfun):
    run(python_with_newest("pins", "gpiozero pyserial"), "-B", "tests/guide/pins.py", fogfun)


@pytest.mark.guide_machines
def test_the_page_on_machines(fogfun):
    pinned = python_with("machines", "pymodbus==3.17.0 asyncua==2.2.0")
    for python in [pinned, python_with_newest("machines", "pymodbus asyncua")]:
        run(python, "-B", "tests/guide/machines.py", fogfun)
