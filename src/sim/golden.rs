//! The expected trace hashes of some runs, for every build on every 64-bit machine.
//!
//! A hash covers every event of a run ([`Simulation::trace`](super::simulation::Simulation::trace)). It
//! changes exactly when the state machines produce other outputs, in order, number or content. So it detects
//! a refactoring that changes behaviour, and a build whose runs differ from those of other builds.
//!
//! Rare events are hashed as their `Debug` text, so renaming one of their types changes the hashes too.
//!
//! After an intended change, `cargo test --test inputs seed` prints the new table: review the commit, then
//! paste the table here. Library tests cannot check it, because they are built with smaller
//! [`limits`](fogfun_core::limits).

use super::workload::{CaseError, SimulationCase, Workload};

/// Workload, seed, hash.
const RUNS: [(Workload, u64, u64); 6] = [
    (Workload::Counting, 1, 0x6a9c_9318_93b4_1fed),
    (Workload::Counting, 2, 0x2673_76e6_e7d3_2eed),
    (Workload::Counting, 3, 0xe8ac_38c9_1b65_e149),
    (Workload::Trees, 1, 0x4faf_697f_bdc8_2c81),
    (Workload::Trees, 2, 0xf08d_8f68_c441_e74d),
    (Workload::Trees, 3, 0x4164_7ba6_ecbb_c24f),
];

/// Repeats the runs.
pub fn check() -> Result<(), GoldenError> {
    let mut lines = String::new();
    let mut is_same = true;
    for (workload, seed, hash) in RUNS {
        let found = SimulationCase::new(workload, seed).run()?.trace;
        is_same &= found == hash;
        lines += &format!("    (Workload::{workload:?}, {seed}, 0x{found:016x}),\n");
    }
    if is_same { Ok(()) } else { Err(GoldenError::OtherHashes { lines }) }
}

/// Why the runs are not the expected ones.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoldenError {
    #[error(transparent)]
    Case(#[from] CaseError),
    /// `lines` holds the new table.
    #[error("runs are not those of src/sim/golden.rs, but\n{lines}")]
    OtherHashes { lines: String },
}
