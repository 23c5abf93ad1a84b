//! The sockets, files and processes behind the commands that run outside a node.
//!
//! `cli` reads the arguments of these commands and prints their results.

pub mod console;
mod conversion;
pub mod examine;
pub mod flink;
pub mod launch;
pub mod repair;
pub mod replay;
pub mod trial;
pub mod wiring;
