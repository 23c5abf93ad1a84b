//! Stateful Functions on small boards: functions that keep a state for each id and message each other,
//! exactly once, in one binary. Records arrive and results leave over MQTT, Kafka or HTTP.
//!
//! # An application of objects
//!
//! A struct is a function, its fields are states, and its methods are messages. In this program, each door
//! counts its openings, and raises an alert if it stays open. The count and the timer survive any crash.
//!
//! ```
//! use fogfun::objects::prelude::*;
//!
//! #[derive(Default, State)]
//! struct Door {
//!     count: u32,
//! }
//!
//! #[function("home/door")]
//! impl Door {
//!     const ALERT: Output<String> = Output::new("alert/{id}").retain();
//!
//!     #[on("door/{id}")]
//!     fn moved(&mut self, cx: &mut Cx<Self>, event: String) {
//!         if event == "open" {
//!             self.count += 1;
//!             cx.after(Duration::from_secs(10), cx.me().still_open());
//!         } else {
//!             cx.cancel(cx.me().still_open());
//!         }
//!     }
//!
//!     fn still_open(&self, cx: &mut Cx<Self>) {
//!         cx.publish(Self::ALERT, format!("still open (opening {})", self.count));
//!     }
//! }
//!
//! # mod program { use super::*;
//! fn main() -> std::process::ExitCode {
//!     fogfun::run(App::new("home").with::<Door>().into())
//! }
//! # }
//!
//! # /*
//! #[test]
//! # */
//! fn an_open_door_raises_an_alert() -> Result {
//!     let mut harness = Harness::new(App::new("home").with::<Door>())?;
//!     harness.publish("door/front", "open")?;
//!     let effects = harness.advance(Duration::from_secs(10))?;
//!     assert_eq!(effects.published, [("alert/front", "still open (opening 1)")]);
//!     Ok(())
//! }
//! # fn main() { an_open_door_raises_an_alert().unwrap() }
//! ```
//!
//! [`run`] gives the program its command line. With a Mosquitto on this machine, `cargo run -- run` starts
//! the node, and `cargo run -- status` says how it is doing.
//!
//! # Where to look
//!
//! | to | see |
//! |---|---|
//! | build an application step by step | [the guide](guide) |
//! | look up fields, inputs, outputs and questions | [the reference](mod@reference), [`objects`] |
//! | send messages and results, set timers, ask, read the time | [`Cx`](objects::Cx) |
//! | add up readings by the hour or the day | [`Windows`] |
//! | test an application, also under crashes | [`objects::Harness`], [`testing::Run`] |
//! | leave out Kafka, the live page or other parts | [the features](mod@reference#features) |
//! | run a node inside a program with its own command line | [`Node`] |
//! | use StateFun's own model | [its guide](guide_to_handlers), [its reference](reference_of_handlers) |
//!
//! The kinds of `module.yaml` are in the crate's file `docs/reference/module-yaml.md`, which links to their
//! keys.

// The demo includes the functions of an example, which refer to this crate by its name.
extern crate self as fogfun;

fogfun_core::tiny_limits_in_tests!();

mod cli;
mod loading;
mod node;

pub use cli::{run, run_stock};
#[doc(inline)]
pub use fogfun_core::{function, json_value, value};
#[cfg(feature = "flink")]
#[doc(hidden)]
pub use fogfun_flink as flink;
#[cfg(feature = "kafka")]
#[doc(hidden)]
pub use fogfun_kafka as kafka;
#[doc(inline)]
pub use fogfun_objects as objects;
pub use function::router::{Downstream, Router};
pub use function::{
    Answer, Context, ErrorContext, Expiration, Failed, FunctionError, Handlers, IntoFunction,
    PersistedAppendingBuffer, PersistedTable, PersistedValue, StatefulFunction, Summary, Tick, Window,
    WindowError, Windows,
};
/// The library of dates and times whose types [`Context::now`] and [`Context::send_at`] use.
pub use jiff;
pub use module::{LoadErrors, Module};
pub use mqtt::config::Qos;
pub use mqtt::record::{MqttRecord, MqttRecordError};
pub use node::{Node, NodeBuilder, NodeError};
pub use value::message::{Headers, IngressRecord};
pub use value::{Address, HttpRequest, TypeName, TypedValue, Value};
// Internals. These modules are public only for this crate's tests, benchmarks and fuzzers. They may change in
// any version.
#[doc(hidden)]
pub use {
    fogfun_advice as advice, fogfun_cluster as cluster,
    fogfun_core::{admin, compute, connector, journal, limits, remote, state, wiring},
    fogfun_engine as engine, fogfun_host as host, fogfun_http as http, fogfun_journal as journal_files,
    fogfun_module as module, fogfun_mqtt as mqtt, fogfun_store as store, fogfun_worker as worker,
};
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use {fogfun_core::fake, fogfun_sim as sim};

/// Test tools for applications: [`Harness`](testing::Harness) tests one function, and [`Run`](testing::Run)
/// tests the whole module in a simulation with injected faults. `Run` needs the feature `testing`.
pub mod testing {
    pub use fogfun_core::function::testing::Harness;
    #[cfg(feature = "testing")]
    pub use fogfun_sim::{Outcome, Run, RunFailure, swarm::Trouble};
}

#[doc = include_str!("../docs/guide/rust.md")]
#[cfg(any(doc, doctest))]
pub mod guide {}

#[doc = include_str!("../docs/reference/rust.md")]
#[cfg(any(doc, doctest))]
pub mod reference {}

#[doc = include_str!("../docs/guide/rust-handlers.md")]
#[cfg(any(doc, doctest))]
pub mod guide_to_handlers {}

#[doc = include_str!("../docs/reference/rust-handlers.md")]
#[cfg(any(doc, doctest))]
pub mod reference_of_handlers {}

/// Checks that the program in README.md compiles.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(test)]
#[path = "../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../tests/support/properties.rs"]
mod properties;
