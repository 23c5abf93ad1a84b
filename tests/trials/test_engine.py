"""Cargo's tests and the simulator, at the lengths that the gate has no time for."""

import re
import shutil
import subprocess

import pytest
from runner.shell import bash

SYSTEM_AT_ONCE = "cargo test --locked --profile trials --test system --"
# Long runs load the machine, so they take turns.
SYSTEM = f"{SYSTEM_AT_ONCE} --nocapture --test-threads=1"
ALL_TESTS = "cargo test --locked --profile trials; tests/run-slow"
READERS = [
    "epoch_log",
    "mqtt_session",
    "mqtt_listener",
    "web_socket",
    "kafka_batch",
    "flink_request",
    "module_yaml",
    "admin",
    "remote_reply",
    "program_replies",
    "state",
    "board",
    "snapshot",
    "journal",
]


def cargo_tests(line: str) -> None:
    """Runs some of cargo's tests. Cargo itself succeeds if its filter matches none, as after a rename."""
    __tracebackhide__ = True
    assert re.search(r"^test result: ok\. [1-9]", bash(line), re.MULTILINE), "no test has that name"


@pytest.fixture
def library_tests(length) -> str:
    """The command for the long forms of unit tests."""
    cargo = length("FOGFUN_NIGHTLY=1 cargo test --profile simulator", "cargo test --profile trials")
    return f"{cargo} --locked --lib -- --nocapture"


@pytest.mark.thorough
@pytest.mark.hours
def test_all_tests_with_their_full_numbers():
    bash(f"export FOGFUN_HOSTILE_FACTOR=500 FOGFUN_CUTS_SECONDS=60; {ALL_TESTS}")


@pytest.mark.seed
@pytest.mark.hours
def test_all_tests_with_the_commits_time_as_their_seed():
    bash(f'SEED=$(git log -1 --format=%ct); export SEED; echo "SEED=$SEED"; {ALL_TESTS}')


@pytest.mark.simulator
@pytest.mark.hours
@pytest.mark.parametrize(
    ("options", "seeds", "short_seeds"),
    [
        ("--boards 1", 50_000, 200),
        ("--boards 3", 30_000, 100),
        ("--boards 5", 20_000, 50),
        *(
            (f"--boards {count} --compute {mode}", 2_000, 10)
            for count in (1, 3, 5)
            for mode in ("all", "auto")
        ),
    ],
)
def test_the_simulator_finds_no_fault(length, options, seeds, short_seeds):
    simulator = "cargo run --profile simulator --locked --features sim --bin fogfun -- sim"
    bash(f"{simulator} --seeds {length(seeds, short_seeds)} {options}")


@pytest.mark.kill
@pytest.mark.parametrize("name", ["crashes::kill::", "whichever_board_dies"])
def test_kills_at_full_length(name):
    cargo_tests(f"FOGFUN_NIGHTLY=1 {SYSTEM} {name}")


@pytest.mark.cuts
@pytest.mark.hours
def test_three_boards_with_deaths_cut_cables_and_stalling_disks(length):
    cargo_tests(f"FOGFUN_CUTS_SECONDS={length(1800, 90)} {SYSTEM} boards::cuts::")


@pytest.mark.power
@pytest.mark.hours
def test_power_cuts(length):
    cargo_tests(f"FOGFUN_NIGHTLY={length(1, 0)} {SYSTEM} crashes::power::")


@pytest.mark.damage
@pytest.mark.hours
def test_damaged_files(length):
    cargo_tests(f"FOGFUN_DAMAGE_CASES={length(5000, 100)} {SYSTEM} crashes::damage::")


@pytest.mark.damage
def test_damaged_pages_that_are_being_read(library_tests):
    cargo_tests(f"{library_tests} base::damage_tests::")


@pytest.mark.clocks
def test_a_clock_that_is_synchronised_late():
    cargo_tests(f"{SYSTEM} --include-ignored functions::clocks::")


@pytest.mark.s3
def test_snapshots_in_an_s3_store():
    cargo_tests(f"{SYSTEM} --ignored an_s3_store_keeps_snapshots")


@pytest.mark.elections
@pytest.mark.hours
def test_two_elections_in_every_order(library_tests):
    cargo_tests(f"{library_tests} in_every_order")


@pytest.mark.growth
@pytest.mark.hours
@pytest.mark.parametrize("name", ["a_year_ends", "large_tables"])
def test_a_simulated_year_and_large_tables(library_tests, name):
    cargo_tests(f"{library_tests} {name}")


@pytest.mark.growth
def test_the_memory_with_50_000_ids():
    cargo_tests(f"FOGFUN_NIGHTLY=1 {SYSTEM} limits::bounds::")


@pytest.mark.brokers
@pytest.mark.needs("rabbitmq-server")
def test_brokers_of_other_makers():
    cargo_tests(f"need_java; FOGFUN_NIGHTLY=1 {SYSTEM} --ignored brokers::makers::")


@pytest.mark.sdks
def test_all_four_sdks():
    bash("need_java" if shutil.which("go") else "need_java; need golang")
    cargo_tests(f"FOGFUN_NIGHTLY=1 FOGFUN_REQUIRE_SDKS=1 {SYSTEM} --include-ignored functions::sdks::")


@pytest.mark.without_frames
def test_functions_without_frames():
    cargo_tests(f"FOGFUN_FRAMES=off {SYSTEM_AT_ONCE} functions::")


@pytest.mark.rides
def test_rides_on_three_boards_that_all_compute():
    bash("build --example rides")
    bash('BOARDS=3 FOGFUN_EXAMPLES="$target/trials/examples" examples/rides/run 40 10 20')


@pytest.mark.hostile
@pytest.mark.hours
def test_hostile_input(length):
    tests = "cargo test --locked --profile trials --test inputs -- --nocapture hostile::"
    cargo_tests(f"FOGFUN_HOSTILE_FACTOR={length(10000, 100)} {tests}")


@pytest.mark.hostile
@pytest.mark.hours
@pytest.mark.parametrize("reader", READERS)
def test_hostile_input_with_coverage(length, tmp_path, reader):
    if subprocess.run(
        ["cargo", "+nightly", "fuzz", "--version"], capture_output=True, check=False
    ).returncode:
        pytest.skip("cargo-fuzz and a nightly compiler are not installed")

    fuzzer = f"cargo +nightly fuzz run --fuzz-dir tests/fuzz {reader} '{tmp_path}' tests/fuzz/corpus/{reader}"
    bash(f"{fuzzer} -- -max_total_time={length(600, 5)} -rss_limit_mb=512")


@pytest.mark.hours
@pytest.mark.parametrize(
    "processor",
    [pytest.param("aarch64", marks=pytest.mark.aarch64), pytest.param("armv7", marks=pytest.mark.armv7)],
)
def test_the_engine_under_emulation(length, processor):
    bash(f".ci/arm {length('full', 'short')} {processor}")


@pytest.mark.mistakes
@pytest.mark.hours
def test_each_planted_mistake_of_the_listener_is_found():
    bash("tests/mistakes/run")


@pytest.mark.rust_mutants
@pytest.mark.hours
def test_most_mutants_of_the_engine_are_found(length):
    bash('cargo install --quiet --locked --debug --root "$target/cargo-mutants" cargo-mutants@27.1.0')
    bash(f"PATH=$target/cargo-mutants/bin:$PATH tests/mutants/rust {length(80, 2)}")


@pytest.mark.benchmarks
@pytest.mark.hours
@pytest.mark.needs("iproute2", "strace")
def test_the_benchmarks_run(length):
    benchmarks = f"cargo bench --locked --profile {length('bench', 'trials')} --bench '*'"
    bash(f"need_java; FOGFUN_BENCH_RUNS={length(5, 1)} {benchmarks}")
