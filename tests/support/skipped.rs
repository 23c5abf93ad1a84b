//! Reports tests that cannot run: immediately, and in a summary at the end of `tests/run-slow`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

/// Reports why a test cannot run, once per reason, and notes it for the summary.
pub fn skipped(reason: &str) {
    static SAID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let _ = note(reason);
    if !SAID.lock().unwrap_or_else(PoisonError::into_inner).insert(reason.to_owned()) {
        return;
    }
    // Bypasses the test runner's capture of output.
    let _ = std::io::stderr().write_all(format!("\nSKIPPED: {reason}\n").as_bytes());
}

/// Reports a skip because Mosquitto is missing, or fails with `FOGFUN_REQUIRE_BROKER=1`.
pub fn skipped_without_broker() {
    let required = std::env::var("FOGFUN_REQUIRE_BROKER").is_ok_and(|value| value == "1");
    assert!(!required, "FOGFUN_REQUIRE_BROKER=1, but mosquitto is not installed");
    skipped("mosquitto is not installed (Debian: apt install mosquitto)");
}

/// Appends to the file from which `tests/run-slow` makes its summary.
fn note(reason: &str) -> std::io::Result<()> {
    let Some(log) = std::env::var_os("FOGFUN_SKIP_LOG") else { return Ok(()) };
    let program = std::env::current_exe()?;
    let program = program.file_stem().unwrap_or_default().to_string_lossy();
    let program = program.rsplit_once('-').map_or(&*program, |(name, _hash)| name);
    // The test runner names each thread after its test.
    let thread = std::thread::current();
    let name = thread.name().and_then(|test| test.rsplit_once("::")).map_or(program, |(module, _)| module);
    let mut note = std::fs::File::options().append(true).open(log)?;
    // One write, so that the lines of tests that run side by side do not mix.
    note.write_all(format!("{}\t{name}\n", reason.replace(['\n', '\t'], " ")).as_bytes())
}
