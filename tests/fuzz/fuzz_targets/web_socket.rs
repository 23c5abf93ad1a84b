//! The target `web_socket` of tests/inputs/hostile/targets.rs, with libFuzzer.

#![no_main]
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, clippy::panic, reason = "it is a test")]

#[path = "../../inputs/hostile/targets.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|data: &[u8]| targets::web_socket(data));
