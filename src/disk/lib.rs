//! The data directory on disk: the log's segment files, the LMDB base, and the repair of a damaged base.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod base;
pub mod dev_mark;
pub mod files;
mod page;
pub mod salvage;
pub mod survey;

#[cfg(test)]
mod tests;

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
