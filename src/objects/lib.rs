//! Objects: a struct is a function, its fields are states, and its methods are messages.
//!
//! `fogfun::guide` builds an application of objects, and `fogfun::reference` has the details.
//! Begin with `use fogfun::objects::prelude::*`.
//!
//! | to | see |
//! |---|---|
//! | declare an object | [`State`](derive@State), [`function`] |
//! | keep the last readings | [`History`] |
//! | run objects | [`App`] |
//! | send messages, set timers, ask and publish | [`Cx`] |
//! | reach a topic, a web service or blocking work | [`Output`], [`Service`], [`Task`] |
//! | list objects by their fields | [`Object::all`], [`Selection`] |
//! | write to a database | [`Output::to`], [`Delivery`] |
//! | test by topics | [`Harness`] |
//!
//! Objects store what classes in Python store, so either language can continue the other's data. They are a
//! layer over `Context`, and a worker runs them as it runs any function.

// A message goes through these files:
//
//   dispatch ─ finds the method ─► fields: loads the struct ─► arguments ─► the user's method, with a `cx`
//            ◄─ sends the reply ── fields: stores and publishes what has changed ◄─┘
//
// The macros fill a `class`, from which `app` builds the data for `dispatch`, and the node's `wiring` and
// `declarations`.

fogfun_core::tiny_limits_in_tests!();

mod app;
#[doc(hidden)]
mod arguments;
mod asked_functions;
mod built_in;
mod call;
#[doc(hidden)]
mod class;
mod cx;
mod declarations;
mod deliveries;
mod describe;
mod dispatch;
#[doc(hidden)]
pub mod edits;
mod egress;
#[doc(hidden)]
mod encoding;
mod endings;
#[doc(hidden)]
pub mod examples;
mod fields;
mod garbled_keys;
mod harness;
mod history;
mod lenient;
mod message_ids;
mod object;
mod outputs;
mod questions;
mod receivers;
#[doc(hidden)]
pub mod refresh;
mod rejection;
mod served_class;
mod shape;
mod warnings;
mod wiring;

pub use app::App;
pub use call::{Call, Reply, Then};
pub use cx::Cx;
pub use deliveries::Delivery;
pub use fields::State;
use fogfun_core::FunctionError;
pub use fogfun_macros::{State, function};
pub use harness::{Effects, Harness, Sent};
pub use history::History;
pub use object::Object;
pub use outputs::{FilledOutput, Output, Request, Service, Task};
pub use questions::{Answer, Ask, Found, Selection};
pub use rejection::{refuse, reject};

/// What a method or a task returns if it can fail.
pub type Result<T = (), E = FunctionError> = std::result::Result<T, E>;

/// The names that most applications of objects use.
pub mod prelude {
    pub use std::time::Duration;

    pub use fogfun_core::{
        ErrorContext, Failed, PersistedAppendingBuffer, PersistedTable, Tick, Window, Windows,
    };

    pub use crate::{Answer, App, Call, Cx, Harness, Object, Output, Reply, Result, Service, State, Task};
    pub use crate::{Found, History, function, refuse, reject};
}

/// What the code of the macros uses. It may change in any version.
#[doc(hidden)]
pub mod generated {
    pub use inventory;
    pub use serde::Serialize;
    pub use serde_json::json;

    pub use crate::arguments::{Arguments, Called, succeeded};
    pub use crate::call::CallTarget;
    pub use crate::class::{Class, Compiled, Field, Input, InputKind, Method, Parameter, Role};
    pub use crate::encoding::{Slot, slot};
    pub use crate::questions::answer_role;
}
