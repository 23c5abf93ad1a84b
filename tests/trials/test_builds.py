"""FogFun builds and installs from its sources, in each way that the manual names."""

import re
import shutil

import pytest
from runner.shell import ROOT, TARGET, bash, from_conda, prepare, run

FEATURES = ["flink", "http", "kafka", "page", "stock", "testing", "tools", "sim", "failpoints"]
ONLY_FOGFUN = "--locked --package=fogfun --no-default-features"


@pytest.fixture(scope="session")
def stock_binary():
    """The binary as pip and the packages have it."""
    build = f"cargo build --quiet --profile shipped --bin fogfun {ONLY_FOGFUN} --features=stock"
    prepare(f"CARGO_PROFILE_SHIPPED_PANIC=abort {build}")
    return TARGET / "shipped/fogfun"


@pytest.mark.readme
def test_the_readmes_commands_work_in_a_fresh_clone():
    # Its tests are the quick ones, as for a reader.
    bash("FOGFUN_THOROUGH=0 tests/trials/builds/readme")


@pytest.mark.size
def test_the_stock_binary_stays_within_its_bound(stock_binary):
    source = (ROOT / "cross/artefacts/binary.py").read_text()
    bytes_max = int(re.search(r"^BINARY_BYTES_MAX = (\S+)", source, re.MULTILINE)[1])
    size = stock_binary.stat().st_size

    print(f"fogfun: {size} bytes, at most {bytes_max}")
    assert size <= bytes_max, "docs/internals/decisions/0001-dependencies.md says what costs what"


@pytest.mark.pip
def test_the_stock_binary_runs_the_demo_and_pip_installs_it(stock_binary):
    run(str(stock_binary), "demo")
    bash("tests/trials/install/sources pip")


@pytest.mark.install
def test_pip_pipx_uv_and_cargo_install_from_the_sources():
    bash("tests/trials/install/sources")


@pytest.mark.features
def test_a_program_names_the_features_that_it_lacks(counting):
    bash(f'cargo build --quiet --target-dir "$target/lean" --example counting {ONLY_FOGFUN}')
    run("tests/trials/builds/features", counting, f"{TARGET}/lean/debug/examples/counting")


@pytest.mark.each_feature
@pytest.mark.parametrize("feature", FEATURES)
def test_clippy_accepts_a_feature_alone(feature):
    bash(f"cargo clippy {ONLY_FOGFUN} --features {feature} -- -D warnings")


@pytest.mark.small
def test_an_application_with_only_mqtt_is_smaller():
    bash("tests/trials/builds/small")


@pytest.mark.crate
def test_the_crate_can_be_published_and_used_from_git():
    bash("tests/trials/builds/crate")


@pytest.mark.compile_errors
def test_each_mistake_in_an_object_is_a_compile_error():
    shutil.copy(ROOT / "Cargo.lock", ROOT / "tests/compile_errors")
    bash("CARGO_TARGET_DIR=$target/compile-errors cargo test --manifest-path tests/compile_errors/Cargo.toml")


@pytest.mark.fuzzers
@pytest.mark.needs("g++")
def test_the_fuzz_targets_build_with_the_stable_compiler():
    bash('cargo build --locked --manifest-path tests/fuzz/Cargo.toml --target-dir "$target/fuzzers"')


@pytest.mark.static
@pytest.mark.full
def test_a_static_binary_builds_for_aarch64():
    bash("cross/build --install aarch64-musl")


@pytest.mark.cross
@pytest.mark.root
@pytest.mark.needs("debootstrap", "docker.io", "qemu-user-static")
def test_cross_builds_for_aarch64():
    bash("tests/trials/builds/cross")


@pytest.mark.workflows
def test_actionlint_accepts_the_workflows():
    run(str(from_conda("actionlint", "actionlint") / "actionlint"))
