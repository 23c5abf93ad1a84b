//! The settings of an output to a function.

use std::time::Duration;

use fogfun_core::connector::outlasts_late_commit;
use fogfun_core::value::TypeName;

/// The settings of a `fogfun.http.v1/egress` that has `function` in place of `url`.
#[derive(Clone, Debug)]
pub struct FunctionEgressConfig {
    pub name: TypeName,
    /// The name of an operation in Rust, or a function type of the Python program.
    pub function: TypeName,
    /// The most results in one call.
    pub batch: usize,
    /// The time after which a call counts as hung.
    pub timeout: Duration,
    /// The age at which a waiting result becomes a dead letter.
    pub give_up_after: Option<Duration>,
    /// The least time between the starts of two calls; zero without `rate`.
    pub spacing: Duration,
}

impl FunctionEgressConfig {
    /// Whether the values are readings. A `batch` says that the function prefers fewer calls to prompt ones.
    pub(super) fn has_readings(&self) -> bool {
        self.batch > 1 && outlasts_late_commit(self.give_up_after)
    }
}
