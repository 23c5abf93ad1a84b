//! Kafka → count per key → Kafka, exactly once, beside Flink StateFun 3.3 with the same remote function.
//!
//! `compare.py` does the work, so that the client that measures is not FogFun's. It needs Java and Maven.

use std::process::{Command, ExitCode};

fn main() -> std::io::Result<ExitCode> {
    let run = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/kafka/run");
    let status = Command::new(run).arg(env!("CARGO_BIN_EXE_fogfun")).status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
