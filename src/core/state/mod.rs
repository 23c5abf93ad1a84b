//! Durable data as keys and values, in one format for log entries, the LMDB base and snapshots.
//!
//! - [`key`] defines the layout of keys: key group, kind, id, function type, name.
//! - [`frame`] holds the puts and deletes of one epoch, in sections by key group.
//!
//! Invariants: the limits keep every key within LMDB's 511 bytes; applying a frame is idempotent.

pub mod base;
pub mod epoch;
pub mod frame;
pub mod key;
pub mod migration;
pub mod value;
