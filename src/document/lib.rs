//! The documents of a `module.yaml`: their YAML, their keys, and the errors that name a line.
//!
//! The crate of a protocol reads its own documents with these tools, and `module` joins the results. This
//! crate reads no file, environment variable or clock.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

mod environment;
pub mod error;
pub mod fields;
pub mod keys;
mod lookalikes;
pub mod missing_feature;
pub mod origin;
pub mod protocol;
pub mod settings;
pub mod yaml;

use fogfun_core::value::suggest;
