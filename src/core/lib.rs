//! What all parts of FogFun share. Applications depend on the crate `fogfun` instead, which exports
//! [`function`] and [`value`].

// Every other crate depends on this crate, so this is the only error that a build on another system shows.
#[cfg(not(target_os = "linux"))]
compile_error!("FogFun builds only on Linux: use WSL, or the container of .devcontainer/Dockerfile.");

tiny_limits_in_tests!();

pub mod function;
pub mod value;

#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod backoff;
#[doc(hidden)]
pub mod compute;
#[doc(hidden)]
pub mod connector;
#[doc(hidden)]
#[cfg(any(test, feature = "testing"))]
pub mod fake;
#[doc(hidden)]
pub mod journal;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod list;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod state;
#[doc(hidden)]
pub mod support;
#[doc(hidden)]
pub mod token_bucket;
#[doc(hidden)]
pub mod watch;
#[doc(hidden)]
pub mod wiring;

// Re-exports the names that the crate `fogfun` has at its top level, so that this crate's doc examples look
// like an application's code.
pub use function::router::{Downstream, Router};
pub use function::{
    Answer, Context, ErrorContext, Expiration, Failed, FunctionError, Handlers, IntoFunction,
    PersistedAppendingBuffer, PersistedTable, PersistedValue, StatefulFunction, Summary, Tick, Window,
    WindowError, Windows,
};
pub use jiff;
pub use value::message::{Headers, IngressRecord};
pub use value::{Address, TypeName, TypedValue, Value};

/// Test tools for applications.
pub mod testing {
    pub use crate::function::testing::Harness;
}

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
