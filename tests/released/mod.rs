//! Promise: a program in Rust that follows the last release's manual compiles, and its tests pass.
//!
//! `names` has the names that this manual shows, and `new` has what `fogfun new --rust` wrote, with and
//! without `--app`. The next release replaces the folder.
#![allow(dead_code, unused_imports, reason = "main functions are not called")]
#![allow(clippy::all, reason = "released programs stay as they were")]

#[path = "9552750/new/handler/main.rs"]
mod new_handler;
#[path = "9552750/new/object/main.rs"]
mod new_object;

#[path = "9552750/names"]
mod names {
    mod asked_functions;
    mod conversions;
    mod endings;
    mod functions;
    mod node;
    mod objects;
    mod questions;
    mod queued_records;
    mod requests;
    mod time;
    mod weighted_windows;
}
