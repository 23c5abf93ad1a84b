//! Keeps the variables of the developer's shell away from the programs under test.
//!
//! Nodes, examples and Python read dozens of variables, such as `BROKER`, `SUDO_UID`, `http_proxy` and
//! `AWS_ENDPOINT_URL_S3`. So a test program removes all but a few before its first test. Only the tools that
//! build or fetch something get the others back, because they need the machine's compilers and registries.

use std::env;
use std::ffi::{OsStr, OsString};
use std::process::Command;
use std::sync::OnceLock;

/// The variables that stay: those that find programs, those of the test runner, and the tests' settings.
const KEPT: [&str; 19] = [
    "CARGO",
    "HOME",
    "LD_LIBRARY_PATH",
    "PATH",
    "RUST_BACKTRACE",
    "RUST_TEST_NOCAPTURE",
    "RUST_TEST_THREADS",
    "TERM",
    "TMPDIR",
    "FOGFUN_CUTS_SECONDS",
    "FOGFUN_DAMAGE_CASES",
    "FOGFUN_EXAMPLES",
    "FOGFUN_FRAMES",
    "FOGFUN_NIGHTLY",
    "FOGFUN_REQUIRE_BROKER",
    "FOGFUN_REQUIRE_SDKS",
    "FOGFUN_SKIP_LOG",
    "FOGFUN_THOROUGH",
    "SEED",
];

/// The variables that are the same on every machine.
const FIXED: [(&str, &str); 4] = [
    ("LANG", "C.UTF-8"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
    // `check` refuses TLS without any certificate authority, and a bare system has none.
    ("SSL_CERT_FILE", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/authority.pem")),
    ("TZ", "UTC"),
];

/// The path of a UNIX socket has at most 107 bytes, and the tests need up to 80 of them below `TMPDIR`.
const TMPDIR_BYTES_MAX: usize = 24;

/// Removes the variables that the tests do not name, and sets the fixed ones.
///
/// # Safety
///
/// The process must have only one thread. A test program lists this function in `.init_array`.
#[expect(unsafe_code, reason = "only this way reaches every child process of every test")]
pub unsafe extern "C" fn clean() {
    for (name, value) in inherited() {
        let is_too_long = name == "TMPDIR" && value.len() > TMPDIR_BYTES_MAX;
        if is_too_long || !KEPT.iter().any(|kept| name == kept) {
            // SAFETY: no other thread exists.
            unsafe { env::remove_var(name) };
        }
    }
    for (name, value) in FIXED {
        // SAFETY: no other thread exists.
        unsafe { env::set_var(name, value) };
    }
}

/// Returns a command for a tool that builds or fetches, with all variables that this process has inherited.
pub fn tool(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear();
    command.envs(inherited().iter().cloned());
    command
}

fn inherited() -> &'static [(OsString, OsString)] {
    static INHERITED: OnceLock<Vec<(OsString, OsString)>> = OnceLock::new();
    INHERITED.get_or_init(|| env::vars_os().collect())
}
