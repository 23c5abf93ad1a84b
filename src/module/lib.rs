//! The user's configuration: a `module.yaml`, a board file, and the bindings of a Rust application.
//!
//! ```text
//! module.yaml ─ yaml ─ kinds (one file each) ─ Specification ─ with_board ─ with_files ─┬─ Application
//! board file ── BoardProfile ──────────────────────────────────────┘                    │
//! fn main() ─── Module (functions, routers) ────────────────────────────────────────────┘
//! ```
//!
//! - All mistakes are found at startup and reported together as [`LoadErrors`], each with its position and a
//!   remedy.
//! - This module reads no file, environment variable or clock. The caller passes them in.
//! - Input is bounded in size, depth and number of values ([`limits`](fogfun_core::limits)).
//!
//! Source: the document form of StateFun 3.x; every key is in `docs/reference/module-yaml.md`.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

mod application;
mod board;
mod broker_url;
mod compared;
mod endpoint;
mod hardware;
mod kinds;
mod plug_in;
mod programs;
mod protocols;
mod renew;
mod restore_impact;
mod specification;
mod translate;
pub mod users;

pub use application::{Application, CodeEdits, EmbeddedModuleYaml, Module, RustObjectsDescription};
pub use board::{AUTO_BOARD, BOARD_NAMES, BoardProfile};
pub use compared::compared_text;
pub use endpoint::EndpointSecrets;
pub use error::{LoadError, LoadErrors};
pub use fields::parse_duration;
use fogfun_core::value::suggest;
use fogfun_document::{error, fields, keys, origin, settings, yaml};
pub use hardware::{Disk, Hardware};
pub use kinds::*;
pub use origin::without_origins;
pub use renew::renew;
pub use restore_impact::RestoreImpact;
pub use settings::DeclaredSettings;
pub use translate::translate;

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
#[cfg(test)]
mod tests;
