"""Selects the trials by their subjects, and by the option --short."""

import pytest

CHOSEN_SUBJECTS = pytest.StashKey[set[str]]()


def pytest_addoption(parser):
    parser.addini("subjects", "the markers that name what a trial is about", type="linelist")
    parser.addoption("--list", action="store_true", help="describe the subjects")
    parser.addoption("--short", action="store_true", help="cut the trials that take hours to minutes")


def subjects(config) -> dict[str, str]:
    """Returns the description of each subject."""
    return dict(line.split(": ", 1) for line in config.getini("subjects"))


def pytest_cmdline_main(config):
    if not config.option.list:
        return None

    for name, description in subjects(config).items():
        print(f"{name.replace('_', '-'):<18}{description}")
    return pytest.ExitCode.OK


def pytest_configure(config):
    for line in config.getini("subjects"):
        config.addinivalue_line("markers", line)

    # An argument is a subject, or the path of a test as usual.
    paths = [word for word in config.option.file_or_dir if ".py" in word or "/" in word]
    chosen = {word.replace("-", "_") for word in config.option.file_or_dir if word not in paths}
    if unknown := sorted(chosen - subjects(config).keys()):
        raise pytest.UsageError(f"there is no subject {unknown[0].replace('_', '-')}: see --list")
    config.stash[CHOSEN_SUBJECTS] = chosen
    config.args = paths or [str(config.rootpath)]


def pytest_itemcollected(item):
    if not markers_of(item) & subjects(item.config).keys():
        raise pytest.UsageError(f"{item.nodeid} needs the marker of a subject from pytest.ini")
    if "release" in item.fixturenames:
        item.add_marker("release")
    if item.get_closest_marker("hours"):
        item.add_marker(pytest.mark.timeout(24 * 3600, func_only=True))


def pytest_collection_modifyitems(config, items):
    def is_wanted(item) -> bool:
        chosen = config.stash[CHOSEN_SUBJECTS]
        is_too_long = config.option.short and "full" in markers_of(item)
        return not is_too_long and (not chosen or bool(chosen & markers_of(item)))

    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    # The quick trials report first.
    items[:] = sorted(filter(is_wanted, items), key=lambda item: "hours" in markers_of(item))


def markers_of(item) -> set[str]:
    return {marker.name for marker in item.iter_markers()}


def unless_short(*values) -> list:
    """Returns parameters that --short leaves out."""
    return [pytest.param(value, marks=pytest.mark.full) for value in values]


@pytest.fixture(scope="session")
def length(pytestconfig):
    """`length(full, short)` returns the value for this run."""
    return lambda full, short: short if pytestconfig.option.short else full
